"""A simulated hub cluster with leaf nodes, whose clients use core NATS, and the checker for their deliveries."""
