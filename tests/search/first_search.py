"""Traces of a filtered consumer that has delivered nothing."""

from itertools import product
from typing import Final

from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Trace

_EVENTS: Final = ("reset", "resume", "end of pause", "filter update", "publish")
_PULLS: Final[dict[str, dict[str, Json]]] = {
    "no limit": {"batch": 2},
    "room for one": {"batch": 2, "max_bytes": 300},
    "no room": {"batch": 2, "max_bytes": 10},
    "no_wait": {"batch": 2, "no_wait": True},
}


def _start_search(event: str, pull: dict[str, Json]) -> Trace:
    """Return a trace in which the second message is the first match, and ``event`` follows the pull request."""
    builder = TraceBuilder()
    builder.create(storage="memory")
    config: dict[str, Json] = {"durable_name": "C", "ack_policy": "explicit", "filter_subject": "%.a"}
    at_first: dict[str, dict[str, Json]] = {
        "resume": {"pause_until": "{@3600000}"},
        "end of pause": {"pause_until": "{@400}"},
        "filter update": {"filter_subject": "%.c"},
    }
    builder.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config | at_first.get(event, {})})
    for subject in ("%.b",) if event == "publish" else ("%.b", "%.a"):
        builder.publish(subject, "x" * 100)
    builder.ask("CONSUMER.MSG.NEXT.%S.C", pull, "pull")
    if event == "reset":
        builder.ask("CONSUMER.RESET.%S.C", {}, "reset")
    elif event == "resume":
        builder.ask("CONSUMER.PAUSE.%S.C", {})
    elif event == "filter update":
        builder.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config})
    elif event == "publish":
        builder.publish("%.b")
        builder.publish("%.a", "x" * 100)
    builder.wait(600)
    builder.ask("CONSUMER.INFO.%S.C")
    return builder.trace()


TRACES: Final = {f"{event}, {name}": _start_search(event, _PULLS[name]) for event, name in product(_EVENTS, _PULLS)}
