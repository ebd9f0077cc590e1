"""The machinery of one server turn, which handles an event: events, routing, timers and effects."""
