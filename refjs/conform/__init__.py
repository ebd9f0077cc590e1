"""The conformance suite, which tests any NATS server with test vectors and random traces.

A *vector* is a JSON test script that lists the specification rules that it checks. A *trace* is a timed sequence of
client operations that is played on both refjs and the server under test.

- The ``vector`` module parses a vector file, and the ``corpus`` module selects from the built-in vectors.
- The ``interpreter`` module runs one vector, and the ``matching`` module compares responses with expected patterns.
- The ``link`` module provides the connections to the server under test.
- The ``run`` module runs many vectors, and the ``report`` module formats the results.
- The ``check_server`` module is the entry point for Python programs.
- The ``inprocess`` module connects the tests to a refjs broker in the same process, which runs in virtual time.
- The ``catalogue`` module parses the specification rules in ``docs/spec``.
- The ``traces`` package generates and plays random traces.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from refjs.conform.check_server import run_vectors
    from refjs.conform.hunting.reproduction import reproduce
    from refjs.conform.link import TargetError
    from refjs.conform.owned.server import OwnedServer
    from refjs.conform.run import Outcome, Report, Verdict
    from refjs.conform.vector import VectorError
else:
    from refjs.support.lazy_names import lazy_names

    __getattr__, __dir__ = lazy_names(
        __name__,
        "conform",
        {
            "refjs.conform.check_server": ("run_vectors",),
            "refjs.conform.link": ("TargetError",),
            "refjs.conform.owned.server": ("OwnedServer",),
            "refjs.conform.hunting.reproduction": ("reproduce",),
            "refjs.conform.run": ("Outcome", "Report", "Verdict"),
            "refjs.conform.vector": ("VectorError",),
        },
    )

__all__ = ["Outcome", "OwnedServer", "Report", "TargetError", "VectorError", "Verdict", "reproduce", "run_vectors"]
