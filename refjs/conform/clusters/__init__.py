"""Plays traces of operator actions and requests on a cluster.

A hunt writes such traces for degraded clusters.

- The ``actions`` module defines the format.
- The ``virtual`` module runs cores in virtual time. The ``servers`` module gives cores and processes one interface.
- The ``operator`` module performs actions and sends requests, and the ``views`` module names what can be compared.
- The ``rounds`` module plays many traces together, for a comparison with a control.
"""
