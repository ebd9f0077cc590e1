"""``refjs sim app --exec``: runs a command in real time against test clusters, with faults tied to its messages."""
