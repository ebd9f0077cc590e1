"""The acks of a fast batch with missing, duplicate or rejected messages, in virtual time."""

import json
import re
from typing import Final

import pytest

from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.testing.virtual import VirtualClient, VirtualServer

_CONNECT: Final = wire.connect(b'{"verbose":false,"pedantic":false,"headers":true}')
_KNOWN: Final = headers.build(b"", [(b"Nats-Msg-Id", b"known")])
_REFUSED: Final = headers.build(b"", [(b"Nats-Expected-Last-Sequence", b"9")])
_TOO_NEW: Final = headers.build(b"", [(b"Nats-Required-Api-Level", b"99")])
_KINDS: Final = {"": b"", "m": _KNOWN, "!": _REFUSED, "^": _TOO_NEW}
_ANSWERS: Final = (
    (re.compile(r'\{"type":"ack","seq":(\d+),"msgs":(\d+)\}'), r"ack \1+\2"),
    (re.compile(r'\{"type":"gap","last_seq":(\d+),"seq":(\d+)\}'), r"gap \1<\2"),
    (re.compile(r'\{"type":"err","seq":(\d+),.*\}'), r"err \1"),
    (re.compile(r'\{"stream":"B","seq":(\d+),"duplicate": true,"batch":"b","count":(\d+)\}'), r"known \1 of \2"),
    (re.compile(r'\{"stream":"B","seq":(\d+),"batch":"b","count":(\d+)\}'), r"end \1 of \2"),
    (re.compile(r'\{"error":.*"err_code":(\d+),.*\}'), r"refused \1"),
)


def _client() -> VirtualClient:
    """Return a client of a stream that has one message, whose ID is known."""
    client = VirtualServer().connect()
    client.send(_CONNECT)
    config = {"name": "B", "subjects": ["b"], "storage": "memory", "allow_batched": True}
    client.send(wire.pub(b"$JS.API.STREAM.CREATE.B", json.dumps(config).encode()))
    client.send(wire.hpub(b"b", _KNOWN, b"x") + wire.sub(b"R.>", b"1"))
    client.receive()
    return client


def _play(flow: int, mode: str, steps: str) -> str:
    """Return the responses to ``steps``.

    A step is a sequence, an operation and an optional flag: ``m`` for a known ID, ``!`` for a message that is rejected,
    and ``^`` for a message that needs a newer server.
    """
    client = _client()
    for step in steps.split():
        position = step.rstrip("m!^")
        reply = f"R.b.{flow}.{mode}.{position}.$FI".encode()
        block = _KINDS[step[len(position) :]]
        client.send(wire.hpub(b"b", block, b"x", reply) if block else wire.pub(b"b", b"x", reply))
    answers = client.receive().decode().split("\r\n")[1::2]
    for pattern, short in _ANSWERS:
        answers = [pattern.sub(short, each) for each in answers]
    return ", ".join(answers)


@pytest.mark.req("STR-FST-006", "STR-FST-008")
@pytest.mark.parametrize(
    ("flow", "steps", "answers"),
    [
        (1, "1.0 2.4 2.4 3.1", "ack 0+1, ack 1+1, gap 2<3, ack 2+1, ack 2+1, ack 3+1"),
        (1, "1.0 2.4 2.1", "ack 0+1, ack 1+1, gap 2<3, ack 2+1, gap 3<2, end 2 of 2"),
        (10, "1.0 9.4 10.1", "ack 0+10, gap 2<10, ack 0+10, ack 10+10"),
        (10, "1.0 35.4 36.1 37.3", "ack 0+10, gap 2<36, ack 30+10, end 3 of 36"),
    ],
)
def test_ping_with_a_later_sequence_reports_the_gap_once(flow: int, steps: str, answers: str) -> None:
    """A gap that a ping reveals is reported once, and is acknowledged like a gap that a message reveals."""
    assert _play(flow, "ok", steps) == answers


@pytest.mark.req("STR-FST-004")
@pytest.mark.parametrize(
    ("flow", "mode", "steps", "answers"),
    [
        (1, "fail", "1.2m", "ack 1+1, known 1 of 1"),
        (1, "ok", "1.2m", "ack 1+1, end 0 of 1"),
        (9, "fail", "1.2m", "known 1 of 1"),
        (9, "ok", "1.2m", "end 0 of 1"),
        (9, "fail", "1.0 2.2m", "ack 0+9, end 2 of 2"),
        (2, "fail", "1.0 2.2m", "ack 0+2, ack 2+2, end 2 of 2"),
        (2, "ok", "1.0 2.2m", "ack 0+2, ack 2+2, end 2 of 2"),
        (2, "ok", "1.0 2.2", "ack 0+2, end 3 of 2"),
    ],
)
def test_duplicate_as_the_last_message_still_commits_the_batch(flow: int, mode: str, steps: str, answers: str) -> None:
    """A final duplicate gets a flow ack if one is due, then the batch ack. Alone, it is reported as a duplicate."""
    assert _play(flow, mode, steps) == answers


@pytest.mark.req("STR-FST-006", "STR-FST-007")
def test_earlier_sequence_after_a_rejected_message_ends_the_batch() -> None:
    """The publisher learns what was stored, even if the last message was rejected (docs/lists/differences.md)."""
    assert _play(9, "ok", "1.0 2.1! 1.0") == "ack 0+9, err 2, gap 3<1, end 2 of 2"


@pytest.mark.req("STR-FST-012")
@pytest.mark.parametrize("mode", ["ok", "fail"])
def test_a_message_that_needs_a_newer_server_ends_its_batch(mode: str) -> None:
    """Stored messages remain, and the batch is unknown afterwards."""
    assert _play(10, mode, "1.0^ 2.1") == "refused 10185, refused 10208"
    assert _play(10, mode, "1.0 2.1^ 3.2") == "ack 0+10, refused 10185, refused 10208"
