"""The programs for developing refjs. They are not part of the installed package (docs/internals/testing.md)."""
