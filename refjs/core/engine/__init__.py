"""The components that a server uses to handle an event: message routing, timers, and the event and effect types."""
