"""Normalises the ack floor of a consumer that skips messages, by rounding it down to a delivered message.

If a consumer skips messages, its ack floor and its ``reset_seq`` can be any sequence between two delivered messages.
The exact ack floor depends on how far nats-server has scanned the stream, which depends on the server's internal
scheduling (CON-POS-014). A consumer skips messages if it has a subject filter. A consumer also skips deleted messages,
which affects the reported sequences after the consumer is reset.
"""

from bisect import bisect_right
from collections.abc import Container, Iterator, Sequence
from typing import Final

from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import Observations, json_body_of

_ACK: Final = "$JS.ACK."
_FILTERS: Final = ("filter_subject", "filter_subjects")
_RESET: Final = "reset_seq"
_SEQ_AT: Final = 5
"""The index of the stream sequence token in an ack subject (CON-DLV-001)."""


def round_down_ack_floors(observations: Observations) -> Observations:
    """Round each ack floor and ``reset_seq`` in the recorded responses down to the nearest delivered message."""
    delivered: dict[str, list[int]] = {}
    for consumer, seq in _find_deliveries(observations):
        delivered.setdefault(consumer, []).append(seq)
    known = {consumer: sorted(seqs) for consumer, seqs in delivered.items()}
    bodies = (json_body_of(each) for heard in observations.values() for each in heard)
    reset = {_consumer_key(body) for body in bodies if _RESET in body}
    return {lane: [_round_down_ack_floor(each, known, reset) for each in heard] for lane, heard in observations.items()}


def _consumer_key(value: dict[str, Json]) -> str:
    return f"{value.get('stream_name')}.{value.get('name')}"


def _find_deliveries(observations: Observations) -> Iterator[tuple[str, int]]:
    for heard in observations.values():
        for each in heard:
            reply = str(each.get("reply", "")) if isinstance(each, dict) else ""
            if reply.startswith(_ACK):
                tokens = reply.split(".")
                yield ".".join(tokens[2:4]), int(tokens[_SEQ_AT])


def _round_down_ack_floor(described: Json, delivered: dict[str, list[int]], reset: Container[str]) -> Json:
    value = json_body_of(described)
    config, floor = value.get("config"), value.get("ack_floor")
    if not isinstance(described, dict) or not isinstance(floor, dict) or not isinstance(config, dict):
        return described
    name = _consumer_key(value)
    if name not in reset and not any(key in config for key in _FILTERS):
        return described
    seqs = delivered.get(name, [])
    value = {**value, "ack_floor": {**floor, "stream_seq": _largest_seq_up_to(seqs, floor.get("stream_seq"))}}
    begin = value.get(_RESET)
    if isinstance(begin, int) and begin:
        value[_RESET] = _largest_seq_up_to(seqs, begin - 1) + 1
    return {**described, "json": value}


def _largest_seq_up_to(seqs: Sequence[int], location: Json) -> int:
    """Return the largest element of ``seqs`` that does not exceed ``location``, or 0 if there is none."""
    at = bisect_right(seqs, location) if isinstance(location, int) else 0
    return seqs[at - 1] if at else 0
