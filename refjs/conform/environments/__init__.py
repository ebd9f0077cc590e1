"""Rewrites a trace so that it runs in another environment, such as small storage blocks, a restart or a cluster.

Any rewriting gives a valid test, because refjs computes the expected replies. A rewriting must only keep the replies of
a correct server deterministic.

- The ``environment`` module defines the environments, and rewrites a trace for one. ``choices`` draws them for a hunt.
- The ``settings`` module changes single steps, and ``replaying`` plays the changed steps on refjs.
- The ``clusters`` module adds operator actions and server faults, and ``ending`` adds the steps that read everything.
"""
