"""Mutation testing: inject bugs into the core and measure which of them the checkers, tests and traces detect."""
