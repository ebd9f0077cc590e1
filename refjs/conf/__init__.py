"""Parses configuration files into values that record their source location (docs/spec/config-cli, section 2)."""
