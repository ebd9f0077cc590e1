"""Explanations of a test server's decisions (docs/test-an-application/test-servers.md).

A ``Recorder`` observes one server or the servers of one cluster, and keeps a bounded record of what they do.
``explain`` answers a ``Question`` from that record and from the servers' current state.
"""

from refjs.explain.answer import Explanation, Question, QuestionError, explain
from refjs.explain.overview import overview, suspicious
from refjs.explain.record import Decision
from refjs.explain.recorder import Recorder

__all__ = ["Decision", "Explanation", "Question", "QuestionError", "Recorder", "explain", "overview", "suspicious"]
