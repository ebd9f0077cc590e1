"""The connections between servers: their handshake, their messages, and what each server knows of the others."""
