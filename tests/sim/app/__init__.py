"""Tests of ``refjs sim app``."""
