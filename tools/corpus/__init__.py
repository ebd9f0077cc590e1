"""Regenerates the corpus of plans from which an exploration starts."""
