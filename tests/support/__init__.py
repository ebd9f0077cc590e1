"""Shared test support: servers, networks, disks and clients that a test controls."""
