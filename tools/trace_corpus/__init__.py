"""Renews the corpus of traces that ``refjs conform`` plays."""
