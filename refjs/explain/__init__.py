"""``refjs explain``: finds the cause of a problem on any JetStream server (docs/diagnose-a-server/README.md).

- ``live`` reads facts from a running server, and ``refjs.explain_rules`` turns them into explanations.
- ``command`` implements the command.
"""

from refjs.explain_rules import Decision, Explanation, Question, QuestionError, Recorder, explain, overview, suspicious

__all__ = ["Decision", "Explanation", "Question", "QuestionError", "Recorder", "explain", "overview", "suspicious"]
