"""Plays traces of operator actions and requests on a cluster.

A hunt writes such traces for degraded clusters. Those of refjs 0.4.0 are compared with a cluster of refjs cores.

- The ``actions`` module defines the format.
- The ``virtual`` module runs cores in virtual time. The ``servers`` module gives cores and processes one interface.
- The ``operator`` module performs actions and sends requests, and the ``views`` module decides what is compared.
- The ``lanes`` module plays many traces together, for a comparison with a control.
- The ``comparison`` module plays each action on both clusters, and waits until they agree.
"""
