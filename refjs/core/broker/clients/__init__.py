"""Client connections, including logins, permissions and protocol operations."""
