"""Serves a client whose request or delivery involves another server, also while a leader changes."""
