"""A deployment of real servers, on which the simulator's faults and clients act.

- ``fleet`` is what the deployment needs of its servers. ``simulated_fleet`` runs nats-server in simulated time, and
  ``sim.real`` runs any server in real time.
- ``cluster`` is the deployment, and ``configuration`` writes each server's configuration.
- ``monitoring`` samples leaders and counters, and ``final_state`` reads every replica at the end.
- ``route_cues`` and ``nats_routes`` find Raft events in the route traffic.
"""
