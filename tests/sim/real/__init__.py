"""Tests of runs against real server processes."""
