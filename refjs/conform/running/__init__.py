"""Runs vectors on a server, after finding out which of them apply to it."""
