"""Tests of nats-server in simulated time."""
