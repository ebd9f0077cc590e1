"""Mutation testing, which injects bugs into the core and measures how many the checkers, tests and traces detect."""
