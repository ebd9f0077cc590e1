"""``refjs explain``: finds the cause of a problem on any JetStream server (docs/diagnose-a-server/README.md).

- ``rules`` turns facts into explanations. Test servers use it too, with the facts that they record themselves.
- ``live`` reads those facts from a running server.
- ``command`` implements the command.
"""

from refjs.explain.rules import Decision, Explanation, Question, QuestionError, Recorder, explain, overview, suspicious

__all__ = ["Decision", "Explanation", "Question", "QuestionError", "Recorder", "explain", "overview", "suspicious"]
