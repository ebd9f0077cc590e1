"""Tests of what befalls simulated servers."""
