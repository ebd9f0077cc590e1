"""Inductive proofs about the streams and consumers of the core and the reference (docs/internals/proofs.md).

``theorems`` and ``invariant`` say what is proved, in the terms of ``state`` and ``operations``. ``scopes`` says for
which configurations. All other modules are machinery. Only ``paths`` and its importers need ``z3-solver``.
"""
