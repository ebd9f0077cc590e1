"""A server's Raft groups: their logs, their members, their stored messages and their health."""
