"""The rules that explain a server's decisions (docs/diagnose-a-server/README.md).

A ``Recorder`` observes one server or the servers of one cluster, and keeps a bounded record of what they do.
``explain`` answers a ``Question`` from that record and from the servers' current state. The rules read
only ``facts.Facts``, so ``refjs.explain.live`` applies them to any other server.
"""

from refjs.explain_rules.answer import Explanation, Question, QuestionError, explain
from refjs.explain_rules.failed_test import suspicious
from refjs.explain_rules.overview import overview
from refjs.explain_rules.record import Decision
from refjs.explain_rules.recorder import Recorder

__all__ = ["Decision", "Explanation", "Question", "QuestionError", "Recorder", "explain", "overview", "suspicious"]
