"""Direct gets of single messages, batches and the last message of many subjects return the same bytes."""

import json
import re
from collections.abc import Mapping
from itertools import product
from typing import Final

import pytest

from refjs.core.types.time_text import format_time, parse_time
from refjs.core.wire import headers
from tests.differential.layouts.pool import Servers, connected
from tests.support.requester import Requester

pytestmark = pytest.mark.peer

Body = Mapping[str, object]

_STATUS: Final = re.compile(rb"NATS/1\.0 \d")
_TIMESTAMP: Final = re.compile(rb"Nats-Time-Stamp: [^\r]*")

SINGLE: Final[list[Body]] = [
    {"seq": 4},
    {"seq": 3},
    {"seq": 99},
    {"last_by_subj": "d.1"},
    {"last_by_subj": "d.*"},
    {"last_by_subj": "nope"},
    {"next_by_subj": "d.2"},
    {"next_by_subj": "d.2", "seq": 6},
    {"next_by_subj": "d.2", "seq": 40},
    {"seq": 4, "no_hdr": True},
    {"start_time": "T5"},
    {"start_time": "T5+"},
    {"start_time": "2099-01-01T00:00:00Z"},
    {"start_time": "2000-01-01T00:00:00Z", "next_by_subj": "d.1"},
]
CONFLICTS: Final[list[Body]] = [
    {"seq": 1, "last_by_subj": "d.1"},
    {"seq": 1, "start_time": "T5"},
    {"start_time": "T5", "last_by_subj": "d.1"},
    {"last_by_subj": "d.1", "next_by_subj": "d.1"},
    {"last_by_subj": "d.1", "batch": 2},
    {"last_by_subj": "d.1", "multi_last": ["d.1"]},
    {"next_by_subj": "d.1", "multi_last": ["d.1"]},
    {"multi_last": ["d.1"], "up_to_seq": 4, "up_to_time": "T5"},
    {"batch": 5},
    {"max_bytes": 5},
    {"seq": 1, "max_bytes": 5},
    {"seq": 1, "batch": -1},
    {"seq": 1, "up_to_seq": 5},
]
BATCHES: Final[list[Body]] = [
    *({"seq": seq, "batch": batch} for seq, batch in product((1, 3, 11, 12, 13, 50), (1, 3, 100))),
    *({"next_by_subj": subject, "batch": 3} for subject in ("d.1", "d.*", ">", "nope")),
    *({"next_by_subj": "d.1", "seq": seq, "batch": 2} for seq in (2, 9, 12, 50)),
    *({"seq": 1, "batch": 100, "max_bytes": size} for size in (1, 9, 10, 30, 60, 1_000)),
    *({"start_time": start, "batch": 2} for start in ("T5", "T5+", "2000-01-01T00:00:00Z", "2099-01-01T00:00:00Z")),
    {"seq": 1, "batch": 2, "no_hdr": True},
]
MANY: Final[list[Body]] = [
    *(
        {"multi_last": patterns}
        for patterns in (["d.*"], ["d.1", "d.2"], ["d.1", "d.*"], [">"], ["nope"], ["nope", "d.0"])
    ),
    *({"multi_last": ["d.*"], "up_to_seq": seq} for seq in (1, 2, 3, 5, 12)),
    *({"multi_last": ["d.*"], "up_to_time": time} for time in ("T1", "T1+", "T5", "T5+", "2000-01-01T00:00:00Z")),
    *({"multi_last": ["d.*"], "batch": batch} for batch in (1, 2, 50)),
    *({"multi_last": ["d.*"], "seq": seq} for seq in (9, 11, 12, 50)),
    *({"multi_last": ["d.*"], "max_bytes": size} for size in (1, 20, 1_000)),
    {"multi_last": ["d.*"], "seq": 11, "batch": 1, "up_to_seq": 12},
    {"multi_last": ["d.*"], "up_to_time": "2099-01-01T00:00:00Z"},
    {"multi_last": ["d.*"], "no_hdr": True},
]


def _fill(requester: Requester, storage: str) -> dict[str, str]:
    """Store twelve messages on three subjects, delete two, and return when each was stored."""
    requester.ask("STREAM.CREATE.D", {"name": "D", "subjects": ["d.*"], "storage": storage, "allow_direct": True})
    for number in range(12):
        block = headers.build(b"", [(b"A", b"b")]) if number % 4 == 1 else b""
        requester.request(f"d.{number % 3}", b"%d" % number * (number % 5), block)
    times: dict[str, str] = {}
    for seq in (1, 5):
        message = requester.ask("STREAM.MSG.GET.D", {"seq": seq})["message"]
        assert isinstance(message, dict)
        times[f"T{seq}"] = str(message["time"])
        times[f"T{seq}+"] = format_time(parse_time(str(message["time"])) + 1)
    for seq in (3, 10):
        requester.ask("STREAM.MSG.DELETE.D", {"seq": seq})
    return times


def _read(requester: Requester, body: Body, times: dict[str, str]) -> list[bytes]:
    """Return all responses to a request: one message, or all messages up to a status."""
    asked = {name: times.get(value, value) if isinstance(value, str) else value for name, value in body.items()}
    requester.publish("$JS.API.DIRECT.GET.D", b"_R.direct", json.dumps(asked).encode())
    answers: list[bytes] = []
    while True:
        subject, answer = requester.receive()
        if not subject:
            continue
        assert subject == b"_R.direct"
        answers.append(_TIMESTAMP.sub(b"Nats-Time-Stamp: TIME", answer))
        if _STATUS.match(answer) or ("multi_last" not in body and "batch" not in body):
            return answers


@pytest.mark.parametrize("storage", ["memory", "file"])
@pytest.mark.req(
    "STR-DIR-002", "STR-DIR-003", "STR-DIR-004", "STR-DIR-005", "STR-DIR-006", "STR-DIR-007", "STR-DIR-008",
    "STR-DIR-009", "STR-DIR-010", "STR-DIR-011", "STR-DIR-012", "STR-SEQ-006",
)  # fmt: skip
def test_direct_get_responses_match_nats_server(servers: Servers, storage: str) -> None:
    """Every form of direct get gives the same messages, headers and final status."""
    requests = SINGLE + CONFLICTS + BATCHES + MANY
    read: list[list[list[bytes]]] = []
    with servers.pair(reuse=True) as pair, connected(pair) as both:
        for requester in both:
            times = _fill(requester, storage)
            read.append([_read(requester, body, times) for body in requests])
    different = [(body, real, own) for body, real, own in zip(requests, *read, strict=True) if real != own]
    assert different == []


@pytest.mark.req("STR-DIR-003")
def test_a_direct_get_by_subject_accepts_only_fields_that_select_nothing(servers: Servers) -> None:
    """``max_bytes`` has no effect on a single message."""
    bodies, answers = ({"max_bytes": 1}, {"no_hdr": True}, {"batch": 1}, {"seq": 1}), []
    with servers.pair(reuse=True) as pair, connected(pair) as both:
        for requester in both:
            _fill(requester, "memory")
            replies = (requester.request("$JS.API.DIRECT.GET.D.d.1", json.dumps(body).encode()) for body in bodies)
            answers.append([_TIMESTAMP.sub(b"", each) for each in replies])
    assert answers[1] == answers[0]
    assert [each.startswith(b"NATS/1.0 408") for each in answers[0]] == [False, False, True, True]


@pytest.mark.req("STR-DIR-010")
def test_too_many_subjects_are_refused_alike(servers: Servers) -> None:
    """One request can read the last messages of 1024 subjects, but not of 1025."""
    ends: list[list[bytes]] = []
    with servers.pair(reuse=True) as pair, connected(pair) as both:
        for requester in both:
            requester.ask(
                "STREAM.CREATE.D", {"name": "D", "subjects": ["d.*"], "storage": "memory", "allow_direct": True}
            )
            for number in range(1_025):
                requester.request(f"d.{number}")
            ends.append([_read(requester, {"multi_last": ["d.*"], "up_to_seq": seq}, {})[-1] for seq in (1_024, 1_025)])
    assert ends[1] == ends[0]
    assert ends[0][1].startswith(b"NATS/1.0 413 ")
