"""The simulated NATS clients that generate a run's workload.

- ``session`` implements the client protocol.
- ``applications`` contains publishers and pull workers, and ``writers`` contains concurrent writers.
- ``workload`` assigns each action of a plan to a client.
- ``trace_player`` plays the conformance traces of ``sim.traces``.
- ``real_time`` lets the same clients connect to real servers, and ``recorder`` records the resulting history.
- ``replica_reader`` reads one real server's copy of a stream.
"""
