"""``refjs explain``: finds the cause of a problem on any JetStream server (docs/diagnose-a-server/README.md).

- ``live`` reads facts from a running server, and ``refjs.diagnosis`` turns them into explanations.
- ``command`` implements the command.
"""

from refjs.diagnosis import Decision, Explanation, Question, QuestionError, Recorder, explain, overview, suspicious

__all__ = ["Decision", "Explanation", "Question", "QuestionError", "Recorder", "explain", "overview", "suspicious"]
