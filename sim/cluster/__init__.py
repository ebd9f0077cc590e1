"""What is simulated: ``raft_group`` is Raft alone, ``jetstream_cluster`` whole servers, ``standalone`` one of them.

``profiles`` gives servers the rules of a release, where ``faulty_replicas`` and ``faulty_logs`` lose data as it did.
``raft_observer`` looks into the Raft groups after every step.
"""
