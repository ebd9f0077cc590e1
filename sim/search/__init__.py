"""The searches in the simulator. ``refjs.search`` has their loop, their shrinker and their verdicts.

- ``campaigns`` runs one scenario with many seeds.
- ``exploration`` generates plans, and mutates the plans that add coverage.
- ``applications`` finds the first seed with which a user's application fails.
- ``shrinking`` says how a failing plan can be made smaller, and ``workers`` chooses where the runs take place.
"""
