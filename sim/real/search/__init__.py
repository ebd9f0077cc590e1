"""Searches real clusters for bugs (``refjs sim explore --start``).

- ``plans`` generates the plans, and ``trials`` plays them in worker processes.
- ``findings`` confirms, shrinks and groups the failures.
- ``scheduler`` decides what runs next, and ``load`` says whether the machine has room for it.
"""
