"""Tests of the Python API for experiments, and of its figures."""
