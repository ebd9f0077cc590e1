"""Tests of the test utilities in ``refjs.testing``."""
