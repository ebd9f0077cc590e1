"""Tests of ``refjs sim whatif``."""
