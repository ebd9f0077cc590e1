"""One complete NATS server: clients, authentication, leaf nodes, account imports and monitoring."""
