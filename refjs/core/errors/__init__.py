"""The table of JetStream API errors."""
