"""Plans describe a simulated run as data: ``actions`` defines the workload, and ``nemesis`` injects the faults."""
