"""Converts parsed configuration blocks into typed options, and reports each error with its location (CFG-TOP)."""
