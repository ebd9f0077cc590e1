"""Message schedules: both servers reject and store the same messages, and interpret patterns identically."""

import json
import re
import time
import zoneinfo
from base64 import b64decode
from importlib import resources
from pathlib import Path
from typing import Final

import pytest

from refjs.core.stream.cron import parse_cron
from refjs.core.types.time_text import parse_time
from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from refjs.server.machine.zones import KnownZones
from refjs.testing.peer import RealServer
from tests.differential.layouts.pool import Servers, connected
from tests.support.requester import Json, Requester
from tests.support.waiting import until

pytestmark = pytest.mark.peer

Headers = dict[str, str]

STREAMS: Final[list[dict[str, Json]]] = [
    {"name": "S", "subjects": ["s.>", "t.>", "src.>"], "allow_msg_schedules": True, "allow_msg_ttl": True},
    {"name": "N", "subjects": ["n.>"], "allow_msg_schedules": True},
    {"name": "O", "subjects": ["o.>"]},
]
CONFIGS: Final[dict[str, Json]] = {str(each["name"]): {**each, "storage": "memory"} for each in STREAMS}
HOURLY: Final = {"Nats-Schedule": "@every 1h", "Nats-Schedule-Target": "t.x"}
PATTERNS: Final = (
    *(
        "@at 2100-01-01T00:00:00Z",
        "@at 2100-01-01T00:00:00+02:00",
        "@at x",
        "@at",
        "@at  2100-01-01T00:00:00Z",
        "@AT x",
    ),
    *("@at 2100-01-01T00:00:00Z ", "@every 1h ", "@every 1s", "@every 999ms", "@every 1.5s", "@every 0", "@every -1s"),
    *(
        "@every  2s",
        "@yearly",
        "@annually",
        "@monthly",
        "@weekly",
        "@daily",
        "@midnight",
        "@hourly",
        "@Hourly",
        "@reboot",
    ),
    *("0 0 0 1 1 ?", "0 0 0 31 2 *", "0 0 0 29 2 *", "0 0 0 31 4,6,9,11 *", "* * * * *", "0 0 0 * * * 2030", "", "@"),
    *("60 0 0 1 1 *", "0 60 0 1 1 *", "0 0 24 1 1 *", "0 0 0 0 1 *", "0 0 0 32 1 *", "0 0 0 1 0 *", "0 0 0 1 13 *"),
    *("0 0 0 * * 7", "0 0 0 * JAN-mar SUN,sat", "0 0 0 1 january *", "0 0 0 * * fri-mon", "0 0 0 1 jan-1 *"),
    *("5-1 0 0 1 1 *", "1-5/2 0 0 1 1 *", "1/10 0 0 1 1 *", "*/0 0 0 1 1 *", "*/99 0 0 1 1 *", "1,,3 0 0 1 1 *"),
    *("1-2-3 0 0 1 1 *", "1/2/3 0 0 1 1 *", "a 0 0 1 1 *", "-1 0 0 1 1 *", "+1 0 0 1 1 *", "01 0 0 1 1 *"),
    *(
        "?/5 0 0 1 1 *",
        " 0  0 0 1 1 * ",
        "0\t0 0 1 1 *",
        "0 0 0 L 1 *",
        "0 0 0 * * 5#3",
        "*-5 0 0 1 1 *",
        "1-* 0 0 1 1 *",
    ),
)
OTHERS: Final[list[tuple[str, Headers]]] = [
    *(
        ("s.a", {"Nats-Schedule": "@every 1h", "Nats-Schedule-Target": target})
        for target in ("", "t.*", "s.a", "zz", "t x")
    ),
    *(("s.a", {**HOURLY, "Nats-Schedule-TTL": ttl}) for ttl in ("x", "5m", "never", "0", "")),
    *(("s.a", {**HOURLY, "Nats-Schedule-Source": source}) for source in ("src.*", "src.a", "t.x", "s.a", "zz", "")),
    *(
        ("s.a", {"Nats-Schedule": "@every 1h", "Nats-Schedule-Target": target, "Nats-Schedule-Source": source})
        for target in ("", "s.a", "t.*", "t..x", "zz", "t.x")
        for source in ("s.a", "src.*", "src..a", "zz", "yy", "t.x", "src.a")
    ),
    *(("s.a", {**HOURLY, "Nats-Schedule-Rollup": rollup}) for rollup in ("sub", "all", "SUB", "")),
    *(("s.a", {**HOURLY, "Nats-Rollup": rollup}) for rollup in ("sub", "all", "x", "Sub")),
    *(
        ("s.a", {"Nats-Schedule": pattern, "Nats-Schedule-Target": "t.x", "Nats-Schedule-Time-Zone": zone})
        for pattern in ("@daily", "@every 1h", "@at 2100-01-01T00:00:00Z", "bad")
        for zone in ("UTC", "Europe/Berlin", "europe/berlin", "", "Nope", "+02:00")
    ),
    ("s.a", {"Nats-Schedule": "@every 1h", "Nats-Schedule-Target": "zz", "Nats-Schedule-Rollup": "x"}),
    ("s.a", {"Nats-Schedule": "@every 1h", "Nats-Schedule-Target": "zz", "Nats-Rollup": "all"}),
    ("s.a", {"Nats-Schedule": "@every 1h", "Nats-Schedule-Target": "zz", "Nats-Schedule-Source": "zz"}),
    ("s.a", {"Nats-Schedule": "@every 1h", "Nats-Schedule-Target": "zz", "Nats-Schedule-TTL": "x"}),
    ("s.a", {"Nats-Schedule": "bad", "Nats-Schedule-Target": "zz", "Nats-Expected-Last-Sequence": "99"}),
    ("s.a", {**HOURLY, "Nats-Schedule-Next": "purge"}),
    ("s.a", {**HOURLY, "Nats-TTL": "x"}),
    ("s.a", {"Nats-Schedule-Target": "t.x"}),
    ("s.a", {"Nats-Schedule-Time-Zone": "x"}),
    *(
        (subject, {"Nats-Schedule-Next": following, "Nats-Scheduler": scheduler})
        for subject in ("s.a", "o.a")
        for following in ("purge", "x", "2100-01-01T00:00:00Z", "")
        for scheduler in ("", "s.a", "t.*", "t.x", "zz")
    ),
    ("n.a", {"Nats-Schedule": "@every 1h", "Nats-Schedule-Target": "n.x", "Nats-Schedule-TTL": "5"}),
    ("n.a", {"Nats-Schedule": "@every 1h", "Nats-Schedule-Target": "n.x", "Nats-Schedule-TTL": "x"}),
    (
        "n.a",
        {
            "Nats-Schedule": "@every 1h",
            "Nats-Schedule-Target": "zz",
            "Nats-Schedule-TTL": "5",
            "Nats-Schedule-Rollup": "all",
        },
    ),
    ("o.a", {"Nats-Schedule": "bad"}),
    ("o.a", {"Nats-Schedule": ""}),
    *(("o.a", {"Nats-Schedule-Time-Zone": zone}) for zone in ("x", "UTC", "")),
    ("o.a", {"Nats-Schedule-Time-Zone": "UTC", "Nats-Schedule": ""}),
]
PUBLISHES: Final = [("s.a", {"Nats-Schedule": text, "Nats-Schedule-Target": "t.x"}) for text in PATTERNS] + OTHERS


def _publish(requester: Requester, subject: str, pairs: Headers, body: bytes = b"x") -> bytes:
    block = headers.build(b"", [(name.encode(), value.encode()) for name, value in pairs.items()])
    return requester.request(subject, body, block)


@pytest.mark.req(
    "STR-SCH-001", "STR-SCH-002", "STR-SCH-003", "STR-SCH-004", "STR-SCH-008", "STR-CFG-034", "ERR-10188", "ERR-10189",
    "ERR-10190", "ERR-10191", "ERR-10192", "ERR-10203", "ERR-10212", "ERR-10223",
)  # fmt: skip
def test_schedule_headers_are_validated_like_nats_server(servers: Servers) -> None:
    """Both servers accept or reject each schedule header, and store an accepted message identically."""
    reported: list[list[tuple[bytes, Json]]] = []
    with servers.pair(reuse=True) as pair, connected(pair) as both:
        for requester in both:
            for name in CONFIGS:
                requester.ask(f"STREAM.CREATE.{name}", CONFIGS[name])
            answers: list[tuple[bytes, Json]] = []
            for subject, pairs in PUBLISHES:
                answer = _publish(requester, subject, pairs)
                name = subject[0].upper()
                message = requester.ask(f"STREAM.MSG.GET.{name}", {"last_by_subj": subject}).get("message")
                answers.append((answer, message["hdrs"] if isinstance(message, dict) else None))
                if message is not None:  # A schedule can fire at any time, and a purge would keep its sequence.
                    requester.ask(f"STREAM.DELETE.{name}")
                    requester.ask(f"STREAM.CREATE.{name}", CONFIGS[name])
            reported.append(answers)
    assert [pair for pair in zip(PUBLISHES, *reported, strict=True) if pair[1] != pair[2]] == []


def _stored(requester: Requester, first: int, last: int) -> list[tuple[str, str, str]]:
    """Return the subject, the headers without times, and the data of each stored message."""
    found: list[tuple[str, str, str]] = []
    for seq in range(first, last + 1):
        message = requester.ask("STREAM.MSG.GET.S", {"seq": seq}).get("message")
        if isinstance(message, dict):
            block = b64decode(str(message.get("hdrs", ""))).decode()
            shown = re.sub(r"Nats-Schedule-Next: [0-9][^\r]*", "Nats-Schedule-Next: TIME", block)
            found.append((str(message["subject"]), shown, str(message.get("data"))))
    return found


@pytest.mark.req("STR-SCH-005", "STR-SCH-006", "STR-SCH-008")
def test_messages_fired_by_schedules_match_nats_server(servers: Servers) -> None:
    """Fired messages have the same payloads, sources, headers, TTLs and rollups. One-time schedules are removed."""
    kept: list[list[tuple[str, str, str]]] = []
    with servers.pair(reuse=True) as pair, connected(pair) as both:
        for deployment, requester in zip(pair, both, strict=True):
            requester.ask("STREAM.CREATE.S", CONFIGS["S"])
            _publish(requester, "src.q", {"A": "b", "Nats-Msg-Id": "7", "Nats-TTL": "5m"}, b"source")
            schedules: list[tuple[str, Headers]] = [
                ("s.1", {"X": "y", "Nats-Msg-Id": "5", "Nats-TTL": "1h", "Nats-Expected-Stream": "S", "nats-ttl": "q"}),
                ("s.2", {"Nats-Schedule-TTL": "90s", "Nats-Schedule-Rollup": "sub"}),
                ("s.3", {"Nats-Schedule-Source": "src.q", "Z": "z"}),
                ("s.4", {"Nats-Schedule-Source": "src.none", "Z": "z"}),
            ]
            for subject, pairs in schedules:
                pattern = {"Nats-Schedule": "@at 2020-01-01T00:00:00Z", "Nats-Schedule-Target": f"t.{subject[2]}"}
                _publish(requester, subject, {**pattern, **pairs}, subject.encode())
            often = {"Nats-Schedule": "* * * * * *", "Nats-Schedule-Target": "t.5", "Nats-Schedule-Rollup": "sub"}
            _publish(requester, "s.5", often)
            for number in range(1, 6):
                _wait_for(requester, f"t.{number}")
            _publish(requester, "t.6", {"Nats-Schedule-Next": "purge", "Nats-Scheduler": "s.5"}, b"enough")
            deployment.await_idle()  # A firing that began before the cancellation still replaces the message on t.5.
            kept.append(sorted(_stored(requester, 1, 60)))
    assert kept[1] == kept[0]
    assert [subject for subject, _, _ in kept[0]] == ["src.q", "t.1", "t.2", "t.3", "t.4", "t.5", "t.6"]


def _wait_for(requester: Requester, subject: str) -> None:
    until(lambda: _get_first(requester, subject), subject, 20)


def _get_first(requester: Requester, subject: str) -> dict[str, Json]:
    """Return the oldest message on ``subject``, or an empty dict."""
    message = requester.ask("STREAM.MSG.GET.S", {"seq": 1, "next_by_subj": subject}).get("message")
    return message if isinstance(message, dict) else {}


_LEAD_SECONDS: Final = 5
ZONES: Final = ("UTC", "Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Asia/Kolkata", "Africa/Casablanca")
FIELDS: Final = (
    *("* * * * * *", "*/7,{s} * * * * *", "{s} {m} {h} * * *", "{s} {m} {h} {d} {n} *", "{s} {m} {h} {d} {n},3 ?"),
    *("{s} {m} {h},2 {d},28 {n},3 *", "{s} {m} {h},1 {d},14,7 {n},3,11 *", "{s} {m} {h},2 {d},1-7 {n},4 {w},0"),
    *("{s} {m} {h} {d} * {w}", "{s} {m} {h} */2,{d} * {w}", "{s} {m} {h} ? * {w}", "{s} {m}-59/20 * {d}-31 * 0-6/2"),
)


@pytest.mark.req("STR-SCH-001", "STR-SCH-005")
@pytest.mark.long
def test_next_cron_time_matches_nats_server_in_every_zone(monkeypatch: pytest.MonkeyPatch) -> None:
    """refjs computes the next firing time that nats-server reports, in every zone and across clock changes."""
    monkeypatch.setenv("ZONEINFO", _find_zone_database())  # Go's default can be of another version than Python's.
    zones = KnownZones()
    asked: list[tuple[str, str]] = []
    with RealServer() as server, Requester((server.host, server.port)) as requester:
        requester.ask("STREAM.CREATE.S", CONFIGS["S"])
        moment = int(time.time()) + _LEAD_SECONDS
        for zone in ZONES:
            ahead = zones.offset(zone, moment * SECOND)
            assert ahead is not None
            local = time.gmtime(moment + ahead)
            now = {"s": local.tm_sec, "m": local.tm_min, "h": local.tm_hour, "d": local.tm_mday, "n": local.tm_mon}
            for fields in FIELDS:
                pattern = fields.format(**now, w=(local.tm_wday + 1) % 7)
                target = f"t.{len(asked)}"
                pairs = {"Nats-Schedule": pattern, "Nats-Schedule-Target": target, "Nats-Schedule-Time-Zone": zone}
                _publish(requester, f"s.{len(asked)}", pairs)
                asked.append((pattern, zone))
        compared = sum(_check_next(requester, number, *each, zones) for number, each in enumerate(asked))
    assert compared >= len(ZONES)


def _find_zone_database() -> str:
    """Return the folder from which ``zoneinfo`` reads."""
    installed = [folder for folder in zoneinfo.TZPATH if Path(folder, "Europe").is_dir()]
    return installed[0] if installed else str(resources.files("tzdata") / "zoneinfo")


def _check_next(requester: Requester, number: int, pattern: str, zone: str, zones: KnownZones) -> bool:
    """If a schedule is due soon, wait for its first message and check the next time in it. Return whether it was."""
    cron = parse_cron(pattern)
    assert cron is not None

    def find_next(after: int) -> int:
        found = cron.next_after(after, lambda at: zones.offset(zone, at) or 0)
        assert found is not None
        return found

    stored = parse_time(str(_get_first(requester, f"s.{number}")["time"]))
    due = find_next(stored)
    if due > stored + _LEAD_SECONDS * SECOND:
        return False
    _wait_for(requester, f"t.{number}")
    message = _get_first(requester, f"t.{number}")
    reported = headers.get(b64decode(str(message["hdrs"])), b"Nats-Schedule-Next")
    assert reported is not None
    fired, expected = parse_time(str(message["time"])), {find_next(due)}
    if find_next(due) < fired:  # nats-server has missed a firing, so it may have continued from its clock, rounded.
        expected |= {find_next(second) for second in range(due, fired + SECOND // 2 + 1, SECOND)}
    assert parse_time(reported.decode()) in expected, (pattern, zone, json.dumps(message))
    return True
