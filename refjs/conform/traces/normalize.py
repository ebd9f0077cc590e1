"""Removes the parts of a server's replies that depend on its internal scheduling (docs/internals/testing.md)."""

import re
from collections.abc import Sequence
from itertools import zip_longest
from typing import Final

from refjs.conform.language.matching import Json
from refjs.conform.traces.ack_floors import round_down_ack_floors
from refjs.conform.traces.compare import Observations, arrival_time_ms, json_body_of

_HEARTBEAT: Final = "100 Idle Heartbeat"
_LOOKED: Final = re.compile(r"Nats-Last-Stream: \d+\r\n")
_IDENTITY: Final = re.compile(r"(?<=Nats-Stream-Identity: )\w+")
"""Matches the value of the ``Nats-Stream-Identity`` header, which is unique to each stream (CON-SRC-003)."""
_TIE_MS: Final = 10
_PINNED: Final = "io.nats.jetstream.advisory.v1.consumer_group_pinned"
_DELETED: Final = "Unacknowledged message was deleted"


def said(observations: Observations, *, restarts: bool = False) -> Observations:
    """Return the recorded messages without the details that differ from run to run on a correct server.

    - If a consumer has delivered no message, its ``delivered.stream_seq`` is dropped, because the value depends on the
      server's internal scheduling (CON-POS-014).
    - Identical consecutive heartbeats are merged into one, because the number of heartbeats depends on timer delays.
    - An advisory about a pinned client is dropped if no delivered message carries its pin ID. nats-server pins a client
      without delivering anything if the first message is too large for the client's pull request.
    - Repeated advisories about the deletion of the same unacknowledged message are merged into one (CON-PRG-004).
    - If ``restarts`` is set, heartbeats and ``last_active`` are dropped. nats-server loses ``last_active`` and resets
      its heartbeat timers when it restarts.
    """
    observations = round_down_ack_floors(observations)
    return {
        lane: _dedupe_heartbeats(
            [
                _normalize_message(each, restarts=restarts)
                for each in _dedupe_deletion_advisories(heard)
                if not _is_unused_pin_advisory(each) and not (restarts and _is_heartbeat(each))
            ]
        )
        for lane, heard in observations.items()
    }


def drop_heartbeats_before_messages(observations: Observations) -> Observations:
    """Drop each heartbeat that is immediately followed by another message.

    If a heartbeat and a redelivery are due at the same moment, a correct server may or may not send the heartbeat.
    """

    def is_tied(message: Json, following: Json) -> bool:
        first, second = arrival_time_ms(message), arrival_time_ms(following)
        return _is_heartbeat(message) and first is not None and second is not None and second - first < _TIE_MS

    return {
        lane: [each for each, following in zip_longest(heard, heard[1:]) if not is_tied(each, following)]
        for lane, heard in observations.items()
    }


def _dedupe_deletion_advisories(heard: Sequence[Json]) -> list[Json]:
    """Remove duplicate advisories about the deletion of a consumer's pending message."""
    described: set[tuple[str, str]] = set()
    left: list[Json] = []
    for each in heard:
        value = json_body_of(each)
        if value.get("reason") == _DELETED:
            message = str(value.get("consumer")), str(value.get("stream_seq"))
            if message in described:
                continue
            described.add(message)
        left.append(each)
    return left


def _is_unused_pin_advisory(described: Json) -> bool:
    value = json_body_of(described)
    return value.get("type") == _PINNED and not str(value.get("pinned_id")).startswith("{")


def _dedupe_heartbeats(heard: Sequence[Json]) -> list[Json]:
    return [
        each for index, each in enumerate(heard) if not index or each != heard[index - 1] or not _is_heartbeat(each)
    ]


def _is_heartbeat(described: Json) -> bool:
    return isinstance(described, dict) and _HEARTBEAT in str(described.get("headers"))


def _normalize_message(described: Json, *, restarts: bool) -> Json:
    if not isinstance(described, dict):
        return described
    if "headers" in described:
        described = {**described, "headers": _IDENTITY.sub("", str(described["headers"]))}
    value = described.get("json")
    if isinstance(value, dict):
        for key in ("delivered", "ack_floor") if restarts else ():
            if isinstance(value.get(key), dict):
                value = {**value, key: {name: part for name, part in value[key].items() if name != "last_active"}}
        delivered = value.get("delivered")
        if isinstance(delivered, dict) and not delivered.get("consumer_seq"):
            value = {**value, "delivered": {"consumer_seq": 0}}
        return {**described, "json": value}
    if _is_heartbeat(described):
        return {"headers": _LOOKED.sub("", str(described["headers"]))}
    return described
