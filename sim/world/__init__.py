"""The simulated environment: time, randomness, network, disks, clocks and server processes.

- ``world`` is the SimPy environment, with seeded randomness.
- ``topology`` describes the links between endpoints.
- ``network`` carries packets, and ``tcp`` carries connections.
- ``disk`` simulates a disk that loses unsynced writes when the power fails.
- ``clock`` simulates clock offset and drift.
- ``server`` simulates a machine that runs one node of the core.
- ``setup`` holds the initial parameters of a run.
"""
