"""The wide benchmark: every feature through the official clients, beside nats-server at equal durability."""
