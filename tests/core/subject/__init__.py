"""Example-based tests of the subject package."""
