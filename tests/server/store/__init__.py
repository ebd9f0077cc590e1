"""The checks and repairs of a store directory."""
