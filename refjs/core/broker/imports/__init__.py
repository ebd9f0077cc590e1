"""Exports and imports of streams and services between accounts."""
