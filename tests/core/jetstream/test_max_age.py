"""Timestamps of messages and their expiry by max_age, in virtual time."""

from typing import Final

import pytest

from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import client as wire
from refjs.testing.virtual import EPOCH, VirtualClient, VirtualServer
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
    """Return the millisecond at which a message stored at 100 ms expires, after ``removal`` of the first message."""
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
def test_max_age_timer_keeps_its_schedule_until_an_update(removal: str, request_body: object, gone: int) -> None:
    """The timer outlives the first message, and checks are 250 ms apart. An update sets the timer again."""
    assert _gone_after(removal, request_body) == gone


@pytest.mark.req("STR-LIM-010")
def test_any_stream_update_delays_max_age_expiry_by_250_ms() -> None:
    """A message that is due within 250 ms of an update stays for those 250 ms, even if the update changes nothing."""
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
def test_start_time_finds_its_message_after_the_clock_goes_back() -> None:
    """Messages get distinct timestamps even if the server's clock is behind the last message's timestamp."""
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
