"""The deployments that the simulator can run.

- ``raft_group`` simulates only Raft, ``jetstream_cluster`` simulates a cluster of complete servers, and
  ``standalone_server`` simulates a single server. ``leafnodes`` connects two clusters without JetStream.
- ``profiles`` makes servers behave like a given nats-server release. ``faulty_replicas`` and ``faulty_logs`` reproduce
  the data-loss bugs of those releases.
- ``raft_observer`` inspects the Raft groups after every step.
"""
