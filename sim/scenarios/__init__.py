"""The simulator's scenarios. Each scenario defines a cluster and a workload, and generates faults from a seed."""
