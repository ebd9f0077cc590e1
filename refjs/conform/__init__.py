"""The conformance suite, which tests any NATS server with test vectors and random traces.

A *vector* is a JSON test script that lists the specification rules that it checks. A *trace* is a timed sequence of
client operations that is played on both refjs and the server under test.

- ``language`` parses vector files and matches replies, and ``corpus`` selects from the built-in vectors.
- ``connections`` reaches the server under test, or a refjs broker in the same process. ``owned`` starts servers.
- ``running`` runs vectors, and ``check_server`` is its entry point for Python programs.
- ``traces`` stores and plays traces, which ``generator`` draws and ``environments`` rewrites.
- ``clusters`` plays requests on degraded clusters.
- ``hunting`` searches for bugs with all of these, and ``reports`` formats the results.
- ``client`` tests client libraries instead of servers.
- ``catalogue`` parses the specification rules in ``docs/spec``.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from refjs.conform.check_server import run_vectors
    from refjs.conform.connections.link import TargetError
    from refjs.conform.hunting.reproduction import reproduce
    from refjs.conform.language.vector import VectorError
    from refjs.conform.owned.server import OwnedServer
    from refjs.conform.running.run import Outcome, Report, Verdict
else:
    from refjs.support.lazy_names import lazy_names

    __getattr__, __dir__ = lazy_names(
        __name__,
        "conform",
        {
            "refjs.conform.check_server": ("run_vectors",),
            "refjs.conform.connections.link": ("TargetError",),
            "refjs.conform.owned.server": ("OwnedServer",),
            "refjs.conform.hunting.reproduction": ("reproduce",),
            "refjs.conform.running.run": ("Outcome", "Report", "Verdict"),
            "refjs.conform.language.vector": ("VectorError",),
        },
    )

__all__ = ["Outcome", "OwnedServer", "Report", "TargetError", "VectorError", "Verdict", "reproduce", "run_vectors"]
