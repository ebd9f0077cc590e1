"""A reload gives the same server as a restart. ``python -m tests.server.reloads`` checks many generated pairs."""
