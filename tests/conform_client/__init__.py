"""The conformance suite for client libraries."""
