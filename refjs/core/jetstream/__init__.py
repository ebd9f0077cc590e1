"""The JetStream subsystem of one server."""
