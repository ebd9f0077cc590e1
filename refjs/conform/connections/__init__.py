"""Reaches the server under test: its addresses, its logins, and the connections of one test."""
