"""The deterministic core: all of JetStream as a state machine without a clock, randomness, I/O or threads.

Each package imports only from those that are listed on earlier lines:

1. ``types``: configurations, units and release profiles.
2. ``subject``, ``errors``: subject syntax and indexes, and the table of API errors.
3. ``wire``, ``storage``: the protocols, and logs on a disk.
4. ``stream``, ``consumer``, ``raft``, ``account``, ``api_json``: the state machines, and the JSON of the API.
5. ``replica``: a stream with its consumers, as a fold over log entries.
6. ``engine``: the routing, timers and effects of one turn.
7. ``jetstream``: the leader's side of streams and consumers, and the API.
8. ``broker``: one complete server. ``broker.broker.Broker.step`` is the entry point.
9. ``cluster``: Raft groups, placement and recovery.

All of them define their records with ``lazy_dataclass``, which shortens startup.
"""
