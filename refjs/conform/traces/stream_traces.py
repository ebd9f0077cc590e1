"""Generates random traces that test the stream API and every header that a publisher can send."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from refjs.conform.traces import publish_requests as requests
from refjs.conform.traces.draft import Draft
from refjs.conform.traces.source_traces import write_copies
from refjs.conform.traces.trace import Trace

_TIMED: Final = 0.15
"""The fraction of traces in which messages or message IDs may expire.

Traces that wait for expiry take the longest to play.
"""
_SETTLE_TIMED: Final = 400
_COPYING: Final = 0.12
"""The fraction of traces that test a mirror or a stream with sources."""
_WEIGHTS: Final[dict[Callable[[Draft], None], int]] = {
    requests.publish: 22,
    requests.publish_batch: 2,
    requests.get_message: 4,
    requests.direct_get: 3,
    requests.delete_message: 4,
    requests.purge: 3,
    requests.ask_info: 3,
    requests.list_streams: 1,
    requests.create_stream: 2,
    requests.update_stream: 4,
    requests.delete_stream: 1,
    requests.pass_time: 3,
}


def stream_trace(seed: int, number: int) -> Trace:
    """Generate the random trace with this seed and number, which operates on up to three streams."""
    draft = Draft(seed, number, pace=12, settle=60)
    draft.timed = draft.happens(_TIMED)
    draft.subscribe("r%.>", lane="republished")
    if draft.happens(_COPYING):
        write_copies(draft)
    else:
        requests.create_stream(draft)
        for action in draft.actions(_WEIGHTS, 4, 24):
            action(draft)
        for name in ("%S", "%T"):
            draft.look(name, "info")
    if draft.timed:
        draft.settle = _SETTLE_TIMED
    return draft.trace()
