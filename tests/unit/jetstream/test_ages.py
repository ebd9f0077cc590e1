"""When the messages of a stream with max_age go, watched in virtual time."""

from __future__ import annotations

from typing import Final

import pytest

from refjs.storage.memory import MemoryDisk
from refjs.testing.virtual import EPOCH, VirtualClient, VirtualServer
from refjs.types.units import MILLISECOND, SECOND
from refjs.wire import client as wire
from tests.support.virtual_api import ask, connect, received

_CONFIG: Final = {"name": "S", "subjects": ["s"], "storage": "memory", "max_age": 700 * MILLISECOND}


def _store(client: VirtualClient) -> None:
    client.send(wire.pub(b"s", b"", b"answer"))
    (answer,) = received(client)
    assert b'"seq":' in answer.payload


def _messages(client: VirtualClient) -> object:
    state = ask(client, "STREAM.INFO.S")["state"]
    assert isinstance(state, dict)
    return state["messages"]


def _gone_after(removal: str, request: object) -> int:
    """Return in which ms a message of the 100th goes, when the first one left so before it came."""
    server = VirtualServer()
    client = connect(server)
    ask(client, "STREAM.CREATE.S", _CONFIG)
    _store(client)
    server.advance(100 * MILLISECOND)
    if removal:
        ask(client, f"STREAM.{removal}.S", request)
    _store(client)
    for now in range(100, 2_000):
        if _messages(client) == 0:
            return now
        server.advance(MILLISECOND)
    pytest.fail("the message is there for ever")


@pytest.mark.req("STR-LIM-010")
@pytest.mark.parametrize(
    ("removal", "request_body", "gone"),
    [
        ("", None, 950),
        ("MSG.DELETE", {"seq": 1}, 950),
        ("PURGE", None, 950),
        ("UPDATE", {**_CONFIG, "max_age": 850 * MILLISECOND}, 1100),
    ],
)
def test_ages_are_looked_at_when_it_was_planned(removal: str, request_body: object, gone: int) -> None:
    """The first message's time is kept though it left, and 250 ms lie between two looks; an update plans anew."""
    assert _gone_after(removal, request_body) == gone


@pytest.mark.req("STR-LIM-010")
def test_an_update_looks_at_ages_whatever_it_changes() -> None:
    """What is due less than 250 ms after an update stays until then, also where nothing was changed."""
    server = VirtualServer()
    client = connect(server)
    ask(client, "STREAM.CREATE.S", _CONFIG)
    _store(client)
    server.advance(600 * MILLISECOND)
    ask(client, "STREAM.UPDATE.S", _CONFIG)
    server.advance(249 * MILLISECOND)
    assert _messages(client) == 1
    server.advance(MILLISECOND)
    assert _messages(client) == 0


@pytest.mark.req("STR-SEQ-006")
def test_a_start_time_finds_its_message_while_the_clock_is_behind() -> None:
    """Messages have different times also when a server's clock is behind that of the last message."""
    disk = MemoryDisk()
    client = connect(VirtualServer(disk=disk))
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    _store(client)
    after = VirtualServer(disk=disk, now=EPOCH - SECOND)
    client = connect(after)
    for _ in range(3):
        _store(client)
        after.advance(MILLISECOND)
    message = ask(client, "STREAM.MSG.GET.S", {"seq": 3})["message"]
    assert isinstance(message, dict)
    config = {"name": "C", "deliver_policy": "by_start_time", "opt_start_time": message["time"]}

    assert ask(client, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": config})["num_pending"] == 2
