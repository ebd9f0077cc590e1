"""Compares a whole cluster with a cluster of refjs cores, while an operator stops, scales, moves and removes things.

- The ``actions`` module defines the trace of a cluster. Random actions come from ``refjs.conform.generator.operators``.
- The ``virtual`` module runs cores in virtual time. The ``servers`` module gives cores and processes one interface.
- The ``operator`` module performs actions and sends requests, and the ``views`` module decides what is compared.
- The ``comparison`` module plays each action on both clusters, and waits until they agree.
"""
