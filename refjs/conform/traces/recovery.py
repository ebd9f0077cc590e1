"""Masks the responses that nats-server 2.15.1 gets wrong after a restart, by substituting the values of refjs.

docs/reference/divergences.md lists each nats-server restart bug that this module masks. Responses and fields that no
known bug affects are still compared with refjs.
"""

from __future__ import annotations

from typing import Final

from refjs.conform.matching import Json
from refjs.conform.traces.compare import Observations, json_body_of, without_prefixed_fields
from refjs.conform.traces.trace import Restart, Trace, setups_of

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


def has_encryption_change(trace: Trace) -> bool:
    """Return whether a trace changes the key or the cipher. nats-server then rebuilds its state, as after a kill."""
    return len({(setup.key, setup.cipher) for setup in setups_of(trace)}) > 1


def after_conversion(trace: Trace, lanes: Observations) -> Observations:
    """Remove the values that cannot be compared if a server opens a store of other settings or another program.

    These values are the responses of the earlier program, the metadata in which a server records its release, and the
    creation times, which nats-server loses when it re-encrypts a store.
    """
    if has_encryption_change(trace):
        lanes = without_prefixed_fields(lanes, "created")
    is_earlier = False
    earlier: set[str] = set()
    for step in trace.steps:
        if isinstance(step, Restart):
            is_earlier = is_earlier if step.setup is None else step.setup.earlier
        elif is_earlier:
            earlier.add(step.lane)
    if not earlier:
        return lanes
    return without_prefixed_fields({lane: heard for lane, heard in lanes.items() if lane not in earlier}, "_nats.")


def _mask_restart_differences(mine: Json, described: Json, tolerance: int, *, killed: bool) -> Json:
    created, said = _creation_time(mine), _creation_time(described)
    if created is not None and said is not None and said > created + tolerance:
        return mine
    described = _mask_unconnected_sources(mine, described)
    return _mask_state_after_kill(mine, described) if killed else described


def _mask_unconnected_sources(mine: Json, described: Json) -> Json:
    """Accept a mirror or source that has not contacted its origin yet. The stream's state shows if it never does."""
    known, value = json_body_of(mine), json_body_of(described)
    for name in ("mirror", "sources"):
        status = value.get(name)
        origins = status if isinstance(status, list) else [status]
        is_idle = any(isinstance(each, dict) and each.get("active") == -1 for each in origins)
        if is_idle and name in known and isinstance(described, dict):
            described = {**described, "json": {**value, name: known[name]}}
    return described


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
