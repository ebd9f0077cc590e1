"""Plays the cluster traces that refjs 0.4.0 has stored, and compares the cluster with a cluster of refjs cores.

A hunt no longer writes this format. Its traces for clusters are those of ``refjs.conform.traces``.

- The ``actions`` module defines the format.
- The ``virtual`` module runs cores in virtual time. The ``servers`` module gives cores and processes one interface.
- The ``operator`` module performs actions and sends requests, and the ``views`` module decides what is compared.
- The ``comparison`` module plays each action on both clusters, and waits until they agree.
"""
