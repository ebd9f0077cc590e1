"""Runs one differential test on clusters and leaf nodes as well as on a standalone server.

See docs/internals/testing.md.
"""
