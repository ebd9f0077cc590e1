"""The model checker, with its models and their invariants."""
