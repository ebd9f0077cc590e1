"""Message schedules in virtual time: firing times, missed firings and restarts."""

import json
from base64 import b64decode
from typing import Final, final

import pytest

from refjs.core.account.external_services import ExternalServices
from refjs.core.storage.memory import MemoryDisk
from refjs.core.stream.cron import parse_cron, utc_offset
from refjs.core.types.time_text import format_time, parse_time
from refjs.core.types.units import HOUR, MILLISECOND, SECOND, Nanos
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.testing.virtual import EPOCH, VirtualClient, VirtualServer

START: Final = EPOCH // SECOND * SECOND
"""A whole second."""


@final
class Springtime:
    """Provides UTC and one zone whose clocks go from 1:00 to 2:00 at 2024-03-31T01:00:00Z, and back in October."""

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
    """Return the timestamp and the announced next firing time of each message on the target subject."""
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
def test_schedule_evicted_by_max_bytes_never_fires() -> None:
    """A schedule that exceeds the stream's size is stored and removed immediately by an imitated release."""
    server = VirtualServer(now=START, release="2.15.4")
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
def test_one_time_schedule_fires_on_time_and_is_removed() -> None:
    """A future schedule fires at its time. An overdue schedule fires 250 ms after it is published."""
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
def test_missed_schedule_fires_once_after_a_restart() -> None:
    """After downtime, each schedule fires once and continues from that time. A restart repeats no firing."""
    server = VirtualServer(now=START, disk=MemoryDisk())
    client = _client(server)
    _schedule(client, "@every 10s")
    server.advance(25 * SECOND)
    assert _fired(client) == [(_at(10), _at(20)), (_at(20), _at(30))]
    server.restart()
    client = _client(server)
    server.advance(4 * SECOND)
    assert len(_fired(client)) == 2
    server.now += 37 * SECOND  # The server is down.
    server.restart()
    client = _client(server)
    server.advance(9 * SECOND)
    assert _fired(client)[2:] == [(_at(66.25), _at(76))]


@pytest.mark.req("STR-SCH-001", "STR-SCH-005")
def test_cron_schedule_follows_daylight_saving_changes() -> None:
    """A schedule for 1:30 does not fire in the night that skips that hour, and fires twice in autumn."""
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


@pytest.mark.req("STR-SCH-005")
def test_schedule_waits_while_its_leader_does_not_know_its_time_zone() -> None:
    """It does not fire at the same hour in UTC. The server logs an error, and a server that knows the zone goes on."""
    disk, known = MemoryDisk(), ExternalServices(zones=Springtime())
    _schedule(_client(VirtualServer(now=START, disk=disk, outside=known)), "@daily", "Here")
    server = VirtualServer(now=START, disk=disk)
    server.advance(25 * HOUR)
    assert _fired(_client(server)) == []
    assert [line for line in server.log if 'does not know the time zone "Here"' in line.text]

    server = VirtualServer(now=server.now, disk=disk, outside=known)
    server.advance(SECOND)
    assert len(_fired(_client(server))) == 1


@pytest.mark.req("STR-SCH-002")
def test_unknown_time_zone_is_rejected() -> None:
    """The leader looks up the time zone, and rejects an unknown one as nats-server does."""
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
def test_cron_pattern_yields_its_next_time(pattern: str, expected: str) -> None:
    """The next time of a pattern is found even if it is far in the future."""
    cron = parse_cron(pattern)
    assert cron is not None
    found = cron.next_after(parse_time("2024-02-08T12:00:00Z"), utc_offset)
    assert found is not None
    assert format_time(found) == expected


@pytest.mark.req("STR-SCH-001")
def test_impossible_cron_date_has_no_next_time() -> None:
    """A pattern without a match within five years has no next time."""
    cron = parse_cron("0 0 0 30 2 *")
    assert cron is not None
    assert cron.next_after(START, utc_offset) is None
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
    """A message on the schedule's subject ends it, even across a restart, unless a schedule stored that message."""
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
def test_scheduler_header_with_an_invalid_subject_is_rejected(scheduler: bytes) -> None:
    """``Nats-Scheduler`` must be a valid subject, although a header can hold any text."""
    client = _client(VirtualServer(now=START))
    block = headers.build(b"", [(b"Nats-Scheduler", scheduler), (b"Nats-Schedule-Next", b"purge")])
    client.send(wire.hpub(b"s.1", block, b"x", b"answer"))
    assert b'"err_code":10212' in client.receive()


@pytest.mark.req("STR-SCH-005", "STR-SEQ-006")
def test_scheduled_messages_get_increasing_times_if_clock_is_behind() -> None:
    """Each message is one nanosecond later than the previous one, as it would be for a client's publish."""
    disk = MemoryDisk()
    client = _client(VirtualServer(now=START + 100 * SECOND, disk=disk))
    for subject in (b"s.1", b"s.2"):
        _schedule(client, f"@at {_at(1)}", subject=subject)
    after = VirtualServer(now=START, disk=disk)
    client = _client(after)
    after.advance(2 * SECOND)

    assert [parse_time(time) - START - 100 * SECOND for time, _ in _fired(client)] == [2, 3]
