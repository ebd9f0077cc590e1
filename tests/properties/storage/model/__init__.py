"""A model-based test of storage: random traces run on real cores with simulated disks, and a dictionary is the judge.

``python -m tests.properties.storage.model --minutes 30`` searches with new seeds, and ``--seed N`` replays one trace.
"""
