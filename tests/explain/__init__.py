"""Tests of ``refjs.explain_rules``."""
