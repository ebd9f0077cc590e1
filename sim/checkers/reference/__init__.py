"""Judges each stream of a simulated run with ``refjs.reference``, entry by entry.

- ``model`` adapts the reference's stream and consumers to a server's log.
- ``conversion`` translates settings, messages and a replica's state into the reference's terms.
- ``replay`` applies one log entry to the model, and returns what the replica should have done.
  ``consumer_replay`` does so for the entries of a consumer.
- ``judge`` compares the two during a run, and ``findings`` reports the differences afterwards.
"""
