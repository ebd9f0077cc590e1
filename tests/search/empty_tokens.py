"""Traces of a stream whose subjects have empty tokens."""

from typing import Final

from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Trace

ANY_REST: Final = (">", "d%.>")
"""The patterns for which all searches of nats-server agree, in both types of storage."""
TRANSFORM: Final = {"src": "%.*.*", "dest": "d%.{{split(1,x)}}.{{split(2,x)}}"}
"""Replaces each token ``x`` with an empty token."""


def search_empty_tokens(pattern: str, storage: str) -> Trace:
    """Return a trace that stores ``d..a``, ``d.b.a``, ``d.b.`` and ``d..a``, and then searches for ``pattern``."""
    builder = TraceBuilder()
    builder.create(subjects=["%.*.*"], subject_transform=TRANSFORM, storage=storage, allow_direct=True)
    for subject in ("%.x.a", "%.b.a", "%.b.x", "%.x.a"):
        builder.publish(subject)
    for seq in range(6):
        builder.ask("STREAM.MSG.GET.%S", {"next_by_subj": pattern, "seq": seq})
        builder.ask("DIRECT.GET.%S", {"next_by_subj": pattern, "seq": seq})
        builder.ask("DIRECT.GET.%S", {"next_by_subj": pattern, "seq": seq, "batch": 3})
    builder.ask("STREAM.MSG.GET.%S", {"last_by_subj": pattern})
    builder.ask("DIRECT.GET.%S", {"multi_last": [pattern]})
    return builder.trace()
