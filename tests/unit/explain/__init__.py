"""Tests of ``refjs.explain``."""
