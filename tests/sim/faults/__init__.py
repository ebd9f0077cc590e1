"""Tests of the faults that the simulator injects."""
