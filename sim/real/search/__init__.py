"""Searches real clusters for bugs (``refjs sim explore --start``).

- ``trials`` plays plans in worker processes.
- ``findings`` confirms the failures or compares them with a control, and then shrinks and groups them.
- ``scheduler`` decides what runs next, and ``load`` says whether the machine has room for it.
"""
