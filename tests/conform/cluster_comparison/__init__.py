"""Plays a cluster trace on two clusters and compares their views, to keep what earlier hunts found."""
