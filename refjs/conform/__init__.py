"""The conformance oracle, which tests any NATS server with test vectors and random traces.

A *vector* is a JSON test script that lists the rules it checks.
- ``vector`` parses a vector file, and ``corpus`` selects from the built-in vectors.
- ``interpreter`` runs one vector over a ``link``, and ``matching`` compares responses with patterns.
- ``run`` runs many vectors, and ``report`` formats the verdicts.
- ``check_server`` is the entry point for Python programs.
- ``inprocess`` provides a link to refjs itself, in virtual time.
- ``catalogue`` parses the rules in ``docs/spec``.
- The ``traces`` package generates and plays random traces.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from refjs.conform.check_server import run_vectors
    from refjs.conform.link import TargetError
    from refjs.conform.owned.server import OwnedServer
    from refjs.conform.run import Outcome, Report, Verdict
    from refjs.conform.vector import VectorError
else:
    from refjs.lazy_names import lazy_names

    __getattr__, __dir__ = lazy_names(
        __name__,
        "conform",
        {
            "refjs.conform.check_server": ("run_vectors",),
            "refjs.conform.link": ("TargetError",),
            "refjs.conform.owned.server": ("OwnedServer",),
            "refjs.conform.run": ("Outcome", "Report", "Verdict"),
            "refjs.conform.vector": ("VectorError",),
        },
    )

__all__ = ["Outcome", "OwnedServer", "Report", "TargetError", "VectorError", "Verdict", "run_vectors"]
