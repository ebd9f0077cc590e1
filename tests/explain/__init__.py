"""Tests of ``refjs.explain.rules``."""
