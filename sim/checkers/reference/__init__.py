"""Judges each stream of a simulated run with ``refjs.reference``, entry by entry and response by response.

- ``judge`` follows a server during a run, and ``findings`` reports the differences afterwards.
- ``model`` adapts the reference's stream and consumers to a server's log.
- ``conversion`` translates settings, messages and a replica's state into the reference's terms.
- ``replay`` applies one log entry to the model, and ``consumer_replay`` does so for the entries of a consumer.
  ``applied_entries`` compares the result with the replica's.
- ``requests`` pairs each response with its request. ``responses`` compares the responses to reads with the model, and
  ``refusals`` asks the reference whether a refused request should have succeeded.
- ``serial_order`` demands that no client sees a part of a removal.
"""
