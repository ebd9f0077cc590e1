"""History checkers: one linear-time checker per property, each with a test that shows it can fail."""
