"""The protocol layers between a socket and a connection."""
