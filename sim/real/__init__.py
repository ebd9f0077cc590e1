"""Plays the simulator's plans against the processes of any server, in real time (docs/study-failures/real-cluster.md).

The event queue, the network model, the faults, the clients and the checkers are those of the simulator, and the
deployment is ``sim.deployments.real``. Every route and client connection passes through the simulated network.

- ``runner`` plays one plan.
- ``fleet`` connects the servers through a proxy, and ``processes`` starts and signals them.
"""
