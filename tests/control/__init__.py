"""Tests of the test servers in ``refjs.control``."""
