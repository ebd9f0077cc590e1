"""Tests of ``refjs.diagnosis``."""
