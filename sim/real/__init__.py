"""Plays the simulator's plans against real server processes (docs/study-failures/real-cluster.md).

The event queue, the network model, the faults, the clients and the checkers are those of the simulator. The queue runs
in real time, and every route and client connection passes through the simulated network.

- ``runner`` plays one plan, and ``playable`` first reduces the plan to the steps that real processes allow.
- ``configuration`` writes each server's configuration file.
- ``processes`` starts and signals the servers.
- ``cluster`` is the deployment on which the faults act.
- ``monitoring`` samples leaders and counters, and ``final_state`` reads every replica at the end.
- ``route_cues`` and ``nats_routes`` find Raft events in the route traffic, and ``settling`` ends a run early.
- ``harms``, ``causes``, ``report`` and ``script`` turn a failed run into a bug report.
- ``search`` plays many generated plans at once.
"""
