"""The oracle: it judges any NATS server by vectors, and compares servers by random traces.

A *vector* is a script in plain JSON that names the rules which it checks: ``vector`` reads one, ``corpus`` chooses
among those that come with refjs, ``interpreter`` plays it over a ``link``, ``matching`` holds answers against patterns,
``run`` plays many, and ``report`` writes the verdicts; ``check_server`` does all that for a program.  ``inprocess`` is
the link to refjs itself, in virtual time.  ``catalogue`` reads the rules of ``docs/spec``.  Random traces have a
package of their own: ``traces``.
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
