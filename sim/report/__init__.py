"""Builds the report of a run as one self-contained HTML page that works offline.

The ``content`` module prepares the data, and the ``page`` module combines the data with the scripts and stylesheet.
"""
