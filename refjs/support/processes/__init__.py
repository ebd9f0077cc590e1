"""Child processes on the local machine, for the test fixtures, the conformance suite and the simulator.

- ``supervisor`` starts, signals and kills servers, and ``watchdog`` kills them if this process dies.
- ``ports`` finds ports for them.
"""
