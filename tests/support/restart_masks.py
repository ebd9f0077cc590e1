"""Masks the responses that nats-server gets wrong after a restart, for the tests that compare it with refjs.

docs/lists/nats-server-bugs.md lists each of these bugs. The conformance suite itself reports them.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final
from unittest.mock import patch

from refjs.conform.language.matching import Json
from refjs.conform.traces import replay
from refjs.conform.traces.compare import Mismatch, Observations, json_body_of, without_prefixed_fields
from refjs.conform.traces.differences import first_mismatch_per_lane
from refjs.conform.traces.run import TOLERANCE
from refjs.conform.traces.trace import Restart, Trace, has_restarts, setups_of
from refjs.core.types.release_behaviour import ReleaseBehaviour

_CREATED: Final = "io.nats.jetstream.api.v1.consumer_create_response"
_NEVER: Final = "0001-01-01T00:00:00Z"


def corrected(ours: Observations, theirs: Observations, tolerance: int, *, killed: bool) -> Observations:
    """Return a restarted server's responses, with values from refjs in place of those that nats-server gets wrong.

    After a restart, nats-server answers the first CONSUMER.CREATE request for an existing consumer with the state that
    the consumer had at startup. nats-server also reports its startup time as the consumer's creation time. If the
    server was ``killed``, parts of the reported stream state are also replaced with values from refjs. ``tolerance`` is
    the largest allowed difference between two timestamps, in ms.
    """
    return {
        lane: [
            _mask_restart_differences(*pair, tolerance, killed=killed) for pair in zip(ours[lane], heard, strict=True)
        ]
        if lane in ours and len(ours[lane]) == len(heard)
        else heard
        for lane, heard in theirs.items()
    }


@contextmanager
def mask_restart_bugs() -> Iterator[None]:
    """Apply the masks to every timed trace that this process compares meanwhile."""
    with patch.object(replay, "first_mismatch_per_lane", _compare_masked):
        yield


def _compare_masked(
    trace: Trace,
    profile: ReleaseBehaviour,
    ours: Observations,
    theirs: Observations,
    leeway: int,
    **options: Any,  # noqa: ANN401
) -> list[Mismatch]:
    if has_restarts(trace):
        # If the key or the cipher changes, nats-server rebuilds its state as after a kill, and loses creation times.
        is_converted = len({(setup.key, setup.cipher) for setup in setups_of(trace)}) > 1
        is_killed = is_converted or any(step.kill for step in trace.steps if isinstance(step, Restart))
        theirs = corrected(ours, theirs, leeway - 2 * TOLERANCE, killed=is_killed)
        if is_converted:
            ours, theirs = without_prefixed_fields(ours, "created"), without_prefixed_fields(theirs, "created")
    return first_mismatch_per_lane(trace, profile, ours, theirs, leeway, **options)


def _mask_restart_differences(mine: Json, described: Json, tolerance: int, *, killed: bool) -> Json:
    created, said = _creation_time(mine), _creation_time(described)
    if created is not None and said is not None and said > created + tolerance:
        return mine
    return _mask_state_after_kill(mine, described) if killed else described


def _creation_time(described: Json) -> int | None:
    value = json_body_of(described)
    return int(str(value["created"])[1:]) if value.get("type") == _CREATED and "created" in value else None


def _mask_state_after_kill(mine: Json, described: Json) -> Json:
    """Correct the stream state that nats-server reports wrongly after it was killed.

    After a kill, nats-server reports consumed or deleted messages as lost. A killed nats-server also forgets that an
    empty stream was purged, and loses the stream's ``last_ts`` if the last message was deleted.
    """
    value = json_body_of(described)
    known, state = json_body_of(mine).get("state"), value.get("state")
    if not isinstance(described, dict) or not isinstance(known, dict) or not isinstance(state, dict):
        return described
    state = {key: part for key, part in state.items() if key != "lost"}
    forgotten = "last_ts" if state["last_seq"] else "first_seq"
    if state[forgotten] in {_NEVER, 0}:
        state[forgotten] = known[forgotten]
    return {**described, "json": {**value, "state": state}}
