"""Message schedules in virtual time: when they fire, what was missed, and what a restart does not change."""

from __future__ import annotations

import json
from base64 import b64decode
from typing import Final, final

import pytest

from refjs.account.external_services import ExternalServices
from refjs.storage.memory import MemoryDisk
from refjs.stream.cron import parse_cron, utc
from refjs.testing.virtual import EPOCH, VirtualClient, VirtualServer
from refjs.types.time_text import format_time, parse_time
from refjs.types.units import HOUR, MILLISECOND, SECOND, Nanos
from refjs.wire import client as wire
from refjs.wire import headers
from refjs.wire.client import ClientParser, MsgReceived

START: Final = EPOCH // SECOND * SECOND
"""A whole second."""


@final
class Springtime:
    """Knows one zone besides UTC, whose clocks go from 1 to 2 o'clock at 2024-03-31T01:00:00Z, and back in October."""

    def offset(self, zone: str, now: Nanos) -> int | None:
        if zone == "":
            return 0
        summer = parse_time("2024-03-31T01:00:00Z") <= now < parse_time("2024-10-27T01:00:00Z")
        return (3600 if summer else 0) if zone == "Here" else None


def _client(server: VirtualServer) -> VirtualClient:
    client = server.connect()
    client.send(wire.connect(b'{"verbose":false,"pedantic":false,"headers":true}') + wire.sub(b"answer", b"1"))
    config = {"name": "S", "subjects": ["s.*", "t.*"], "allow_msg_schedules": True}
    client.send(wire.pub(b"$JS.API.STREAM.CREATE.S", json.dumps(config).encode()))
    client.send(wire.sub(b"t.>", b"2"))
    client.receive()
    return client


def _schedule(client: VirtualClient, pattern: str, zone: str = "", subject: bytes = b"s.1") -> bytes:
    pairs = [(b"Nats-Schedule", pattern.encode()), (b"Nats-Schedule-Target", b"t.1")]
    if zone:
        pairs.append((b"Nats-Schedule-Time-Zone", zone.encode()))
    client.send(wire.hpub(subject, headers.build(b"", pairs), b"x", b"answer"))
    (answer,) = [event for event in ClientParser().feed(client.receive()) if isinstance(event, MsgReceived)]
    return answer.payload


def _fired(client: VirtualClient) -> list[tuple[str, str]]:
    """Return when messages were stored on the target so far, and when they said that the next one comes."""
    found: list[tuple[str, str]] = []
    seq = 1
    while True:
        request = json.dumps({"seq": seq, "next_by_subj": "t.1"}).encode()
        client.send(wire.pub(b"$JS.API.STREAM.MSG.GET.S", request, b"answer"))
        (answer,) = [event for event in ClientParser().feed(client.receive()) if isinstance(event, MsgReceived)]
        message = json.loads(answer.payload).get("message")
        if message is None:
            return found
        block = b64decode(message["hdrs"])
        found.append((message["time"], (headers.get(block, b"Nats-Schedule-Next") or b"").decode()))
        seq = message["seq"] + 1


def _at(seconds: float) -> str:
    return format_time(START + int(seconds * SECOND))


@pytest.mark.req("STR-SCH-006", "STR-LIM-002")
def test_a_schedule_for_which_there_is_no_room_never_fires() -> None:
    """One that is larger than its stream is stored and goes at once; the server goes on without it."""
    server = VirtualServer(now=START)
    client = _client(server)
    client.send(
        wire.pub(
            b"$JS.API.STREAM.UPDATE.S",
            b'{"name":"S","subjects":["s.*","t.*"],"allow_msg_schedules":true,"max_bytes":9}',
        )
    )
    assert _schedule(client, f"@at {_at(1)}") == b'{"stream":"S","seq":1}'
    server.advance(2 * SECOND)
    assert _fired(client) == []


@pytest.mark.req("STR-SCH-005", "STR-SCH-006")
def test_a_single_shot_fires_at_its_time_and_is_gone() -> None:
    """What is due in the future comes then; what is due already comes 250 ms after it was asked for."""
    server = VirtualServer(now=START)
    client = _client(server)
    _schedule(client, f"@at {_at(100)}")
    _schedule(client, "@at 2020-01-01T00:00:00Z", subject=b"s.2")
    server.advance(250 * MILLISECOND - 1)
    assert _fired(client) == []
    server.advance(1)
    assert _fired(client) == [(_at(0.25), "purge")]
    server.advance(100 * SECOND)
    assert _fired(client) == [(_at(0.25), "purge"), (_at(100), "purge")]
    client.send(wire.pub(b"$JS.API.STREAM.INFO.S", b'{"subjects_filter":"s.*"}', b"answer"))
    assert b'"subjects"' not in client.receive().partition(b'"state"')[2]


@pytest.mark.req("STR-SCH-005", "STR-SCH-007")
def test_what_was_missed_comes_once() -> None:
    """A server that was away lets each schedule fire once, and goes on from then; a fired one is not fired again."""
    server = VirtualServer(now=START, disk=MemoryDisk())
    client = _client(server)
    _schedule(client, "@every 10s")
    server.advance(25 * SECOND)
    assert _fired(client) == [(_at(10), _at(20)), (_at(20), _at(30))]
    server.restart()
    client = _client(server)
    server.advance(4 * SECOND)
    assert len(_fired(client)) == 2
    server.now += 37 * SECOND  # nothing runs
    server.restart()
    client = _client(server)
    server.advance(9 * SECOND)
    assert _fired(client)[2:] == [(_at(66.25), _at(76))]


@pytest.mark.req("STR-SCH-001", "STR-SCH-005")
def test_clocks_of_a_zone_are_followed_over_their_change() -> None:
    """At half past one in the night when clocks leave that hour out nothing fires; in autumn it comes twice."""
    server = VirtualServer(now=parse_time("2024-03-30T00:00:00Z"), outside=ExternalServices(zones=Springtime()))
    client = _client(server)
    _schedule(client, "0 30 1 * * *", "Here")
    server.advance(72 * HOUR)
    assert _fired(_client(server)) == [
        ("2024-03-30T01:30:00Z", "2024-04-01T01:30:00+01:00"),
        ("2024-04-01T00:30:00Z", "2024-04-02T01:30:00+01:00"),
    ]
    cron = parse_cron("0 30 1 * * *")
    assert cron is not None
    at, nights = parse_time("2024-10-26T12:00:00Z"), []
    for _ in range(3):
        at = cron.next_after(at, lambda time: Springtime().offset("Here", time) or 0) or 0
        nights.append(format_time(at))
    assert nights == ["2024-10-27T00:30:00Z", "2024-10-27T01:30:00Z", "2024-10-28T01:30:00Z"]


@pytest.mark.req("STR-SCH-002")
def test_a_zone_that_nobody_knows_is_refused() -> None:
    """The leader knows the zones of the world; what it does not know is refused as nats-server does it."""
    client = _client(VirtualServer(now=START, outside=ExternalServices(zones=Springtime())))
    assert b'"err_code":10223' in _schedule(client, "@daily", "There")
    assert b'"err_code":10223' in _schedule(client, "nonsense", "There")
    assert b'"seq":1' in _schedule(client, "@daily", "Here")


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        ("@yearly", "2025-01-01T00:00:00Z"),
        ("@monthly", "2024-03-01T00:00:00Z"),
        ("@weekly", "2024-02-11T00:00:00Z"),
        ("0 0 0 29 2 *", "2024-02-29T00:00:00Z"),
        ("0 0 0 13 * fri", "2024-02-09T00:00:00Z"),
        ("0 0 0 */2 * fri", "2024-02-09T00:00:00Z"),
        ("0 0 0 ? 4 fri", "2024-04-05T00:00:00Z"),
        ("59 59 23 31 12 *", "2024-12-31T23:59:59Z"),
    ],
)
@pytest.mark.req("STR-SCH-001")
def test_patterns(pattern: str, expected: str) -> None:
    """A pattern finds its next time, however far it is."""
    cron = parse_cron(pattern)
    assert cron is not None
    found = cron.next_after(parse_time("2024-02-08T12:00:00Z"), utc)
    assert found is not None
    assert format_time(found) == expected


@pytest.mark.req("STR-SCH-001")
def test_a_day_that_never_comes_is_not_waited_for() -> None:
    """Where nothing matches within five years there is no next time."""
    cron = parse_cron("0 0 0 30 2 *")
    assert cron is not None
    assert cron.next_after(START, utc) is None
    assert parse_cron(", * * * * *") is None


@pytest.mark.req("STR-SCH-009")
@pytest.mark.parametrize(
    ("pairs", "is_over"),
    [
        ([], True),
        ([(b"Nats-Schedule", b"")], True),
        ([(b"Nats-Scheduler", b"s.2"), (b"Nats-Schedule-Next", b"purge")], False),
    ],
)
def test_a_message_on_its_subject_ends_a_schedule(pairs: list[tuple[bytes, bytes]], *, is_over: bool) -> None:
    """A schedule ends by what is stored on its subject, through a restart too, but for what schedules store there."""
    server = VirtualServer(now=START)
    client = _client(server)
    assert b'"seq":1' in _schedule(client, f"@at {_at(2)}")
    block = headers.build(b"", pairs) if pairs else b""
    client.send(wire.hpub(b"s.1", block, b"y") if block else wire.pub(b"s.1", b"y"))
    client.send(wire.pub(b"$JS.API.STREAM.MSG.DELETE.S", b'{"seq":2}'))
    server.restart()
    client = _client(server)
    server.advance(4 * SECOND)
    assert bool(_fired(client)) != is_over


@pytest.mark.req("STR-SCH-008")
@pytest.mark.parametrize("scheduler", [b"bad subject with spaces", b"s\t1", b"s.*", b"s..1"])
def test_only_a_schedule_can_be_ended(scheduler: bytes) -> None:
    """A header that names no subject is refused, though a header may say anything."""
    client = _client(VirtualServer(now=START))
    block = headers.build(b"", [(b"Nats-Scheduler", scheduler), (b"Nats-Schedule-Next", b"purge")])
    client.send(wire.hpub(b"s.1", block, b"x", b"answer"))
    assert b'"err_code":10212' in client.receive()


@pytest.mark.req("STR-SCH-005", "STR-SEQ-006")
def test_what_fires_while_the_clock_is_behind_has_a_time_of_its_own() -> None:
    """Each message is a nanosecond younger than the one before it, as those are that clients publish then."""
    disk = MemoryDisk()
    client = _client(VirtualServer(now=START + 100 * SECOND, disk=disk))
    for subject in (b"s.1", b"s.2"):
        _schedule(client, f"@at {_at(1)}", subject=subject)
    after = VirtualServer(now=START, disk=disk)
    client = _client(after)
    after.advance(2 * SECOND)

    assert [parse_time(time) - START - 100 * SECOND for time, _ in _fired(client)] == [1, 2]
