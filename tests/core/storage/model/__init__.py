"""A model-based test of storage: traces run on real cores with simulated disks, and are checked against a dictionary.

The requests come from the shared generator. A ``Schedule`` adds the servers and the faults. ``python -m tests.search
--judge storage --minutes 30`` searches with new seeds.
"""
