"""Generated outages and misconfigurations on nats-server processes, and the judge of what ``refjs explain`` says."""
