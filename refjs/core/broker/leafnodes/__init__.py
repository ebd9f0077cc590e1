"""The leaf node connections of a server."""
