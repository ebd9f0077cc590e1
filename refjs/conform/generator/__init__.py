"""The generator of random traces, which the conformance suite, the simulator and the property tests share.

The generator plays each step on refjs as soon as it has drawn it, and draws the next step from the resulting state.
Each trace enables a random subset of the options, operations, fields and headers, which is known as swarm testing.

- The ``generate`` module lists the operations, and builds a trace from a seed and a trace number.
- The ``draft`` module holds an unfinished trace, and the ``rehearsal`` module plays it on refjs.
- The ``values`` module draws request fields from the tables with which the server decodes them.
- The modules ``streams``, ``publishes``, ``consumers``, ``clients`` and ``servers`` implement the operations.
"""
