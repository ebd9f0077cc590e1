"""Reports a run as a story in text, and as one self-contained HTML page that works offline.

The ``content`` module prepares the data, and the ``page`` module combines the data with the scripts and stylesheet.
"""
