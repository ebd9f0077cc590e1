"""``refjs conform client``: the conformance suite for client libraries (docs/test-an-implementation/clients.md).

- ``scenarios`` reads the workloads and the faults, which are data.
- ``driver`` talks to the small program around the library.
- ``servers`` starts a server for each scenario, and ``proxy`` injects faults between that server and the library.
- ``session`` plays one scenario, and ``judge`` decides whether what the application saw is acceptable.
- ``suite`` plays many scenarios at a time, ``findings`` groups the failures, and ``reports`` writes the results.
"""
