"""Clustering: interest propagation between servers, the meta group and replicated streams."""
