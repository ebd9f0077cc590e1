"""The stream state machine, whose state is the result of applying log entries in order."""
