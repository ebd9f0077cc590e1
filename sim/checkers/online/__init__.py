"""Checkers that inspect the servers during a run and record what they find in the history."""
