"""The generator of random traces draws everything that the server accepts, and its traces can be replayed."""

import pkgutil
import re
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from random import Random
from typing import Final

import pytest

import refjs
from refjs.conform.generator.draft import Draft, Option
from refjs.conform.generator.generate import ANY_SERVER, OPERATIONS, WITH_RESTARTS, generate_trace, random_trace
from refjs.conform.generator.streams import get_message
from refjs.conform.hunting.symptoms import short_step_name
from refjs.conform.language.endpoint import api_endpoint_of_subject
from refjs.conform.traces import trace
from refjs.conform.traces.compare import MEMBER, compare_observations, json_body_of, normalize_recording
from refjs.conform.traces.run import normalized_refjs_replies
from refjs.conform.traces.trace import Request, Restart, Step
from refjs.core import api_json
from refjs.core.api_json.cluster_requests import STEP_DOWN
from refjs.core.api_json.fields import Record, Struct
from refjs.core.jetstream.api import api_service
from refjs.core.types.json_syntax import Json
from refjs.core.types.release_behaviour import DEFAULT

_NOT_FROM_CLIENTS: Final = re.compile(
    r"JSApiMeta|StreamState|StreamInfo|SequencePair|Pending|Consumer(State|Backup|Info)|SnapshotConsumer|Lost|^$"
)
"""The tables of system account requests, of responses and of the contents of backups."""
_ONLY_SENT: Final = {
    *("Consumer-Stalled", "Last-Sequence", "Msg-Size", "Num-Pending", "Pending-Bytes", "Pending-Messages", "Pin-Id"),
    *("Sequence", "Stream", "Stream-Identity", "Subject", "Time-Stamp", "UpTo-Sequence"),
}
"""The headers that the server writes, and never reads from a client."""


def _tables() -> Iterator[Struct]:
    for module in pkgutil.iter_modules(api_json.__path__):
        members = vars(import_module(f"{api_json.__name__}.{module.name}")).values()
        yield from (each for each in members if isinstance(each, Struct) and not _NOT_FROM_CLIENTS.search(each.go_type))


def _accepted() -> set[str]:
    """Return the endpoints, the fields and the headers that a standalone server accepts from an ordinary client."""
    endpoints = {*api_service._FOR_META, *api_service._FOR_STREAM} - {*api_service._OF_OPERATORS}
    found = {".".join(each.words) for each in endpoints} | {"CONSUMER.MSG.NEXT", "DIRECT.GET"}
    found |= {f"{table.go_type} {name}" for table in _tables() for name in table.fields}
    root = Path(refjs.__file__).parent / "core"
    source = "".join(path.read_text() for folder in ("stream", "jetstream") for path in (root / folder).rglob("*.py"))
    headers = re.findall(r'b"Nats-([\w-]*\w)"|name == b"([A-Z][\w-]+)"', source)
    return found | {f"Nats-{name}" for name in map("".join, headers) if name not in _ONLY_SENT}


def _drawn(step: Step) -> set[str]:
    """Return a step's endpoint and headers, and the fields that a standalone server refuses without decoding."""
    if not isinstance(step, Request):
        return set(getattr(step, "headers", ()))
    endpoint = re.match(r"\$JS\.API\.([A-Z_]{3,}(?:\.[A-Z_]{3,})*)", step.subject)
    undecoded = step.json if "STEPDOWN" in step.subject and isinstance(step.json, dict) else {}
    return {*step.headers, *(endpoint.groups() if endpoint else ()), *(f"{STEP_DOWN.go_type} {n}" for n in undecoded)}


@pytest.mark.long
def test_generator_covers_every_endpoint_field_and_header(monkeypatch: pytest.MonkeyPatch) -> None:
    """The server's decoder reports the fields. Rare choices are made more often, so that fewer traces are needed."""
    missing, read_into, happens = _accepted(), Struct.read_into, Draft.happens
    assert {"STREAM.PURGE", "server.StreamConfig max_age", "Nats-Expected-Stream", "Nats-Batch-Id"} <= missing

    def spy(table: Struct, record: Record, node: Json, path: str, *, strict: bool) -> None:
        missing.difference_update(f"{table.go_type} {name}" for name in node.keys)
        read_into(table, record, node, path, strict=strict)

    monkeypatch.setattr(Struct, "read_into", spy)
    monkeypatch.setattr(Draft, "happens", lambda draft, odds: happens(draft, odds and max(odds, 0.3)))
    likelier = [each._replace(weight=each.weight and max(each.weight, 8)) for each in OPERATIONS]
    monkeypatch.setattr("refjs.conform.generator.generate.OPERATIONS", likelier)
    # The configuration in a restore request has a table of its own, and each of its fields needs a backup.
    rare = {**ANY_SERVER, **dict.fromkeys((Option.JETSTREAM, Option.BOUNDARIES, Option.COPIES, Option.BACKUP), True)}
    for number in range(4000):
        missing.difference_update(*map(_drawn, random_trace(1, number, rare if number % 2 else {}).steps))
        if not missing:
            break
    assert missing == set()


def test_saved_trace_replays_with_the_same_replies() -> None:
    """A hunt reuses the replies from generation without replaying the trace. The same seeds give the same trace."""
    for number in range(25):
        drawn = generate_trace(2, number)
        saved = trace.decode(trace.encode(drawn.trace))
        assert saved == random_trace(2, number) != random_trace(3, number)
        assert compare_observations(normalize_recording(drawn.recording), normalized_refjs_replies(saved), 1) is None, (
            number
        )


def test_choice_of_queue_group_member_is_not_a_difference() -> None:
    """A server may give each message to any member, even if the group receives equal messages at different times."""
    moved = 0
    for number in range(40):
        recording = generate_trace(5, number, {**ANY_SERVER, Option.JETSTREAM: False, Option.LONG: True}).recording
        expected, chance = normalize_recording(recording), Random(number)
        for group in sorted({lane.partition(MEMBER)[0] for lane in recording.lanes if MEMBER in lane}):
            lanes = [f"{group}{MEMBER}{member}" for member in range(2)]
            messages = [each for lane in lanes for each in recording.lanes.pop(lane, [])]
            for each in sorted(messages, key=lambda heard: heard.at):
                recording.lanes.setdefault(chance.choice(lanes), []).append(each)
            moved += len(messages)
        assert compare_observations(expected, normalize_recording(recording), 1) is None, number
    assert moved > 100


def test_most_requests_are_valid() -> None:
    """Steps come from the server's state, so they name streams, consumers and sequences that exist."""
    replies = [
        json_body_of(heard[0])
        for number in range(30)
        for heard in normalize_recording(generate_trace(4, number, ANY_SERVER).recording).values()
        if heard and json_body_of(heard[0])
    ]
    assert 0.02 < sum("error" in each for each in replies) / len(replies) < 0.3


def test_a_trace_without_jetstream_uses_only_the_core_protocol() -> None:
    """A server that has only core NATS can run such a trace."""
    steps = [step for n in range(20) for step in random_trace(5, n, {**ANY_SERVER, Option.JETSTREAM: False}).steps]
    assert {api_endpoint_of_subject(step.subject) for step in steps if isinstance(step, Request)} == {"publish"}
    assert {"connect", "subscribe", "unsubscribe", "send"} <= set(map(short_step_name, steps))


@pytest.mark.parametrize("kill", [False, True])
def test_a_trace_restarts_the_server_in_the_requested_way(*, kill: bool) -> None:
    """Traces that run together share their restarts."""
    for number in range(5):
        steps = random_trace(6, number, {**WITH_RESTARTS, Option.KILL: kill, Option.SECOND_KILL: kill}).steps
        assert [step.kill for step in steps if isinstance(step, Restart)] in ([kill], [kill, kill])


@pytest.mark.parametrize(("copies", "is_used"), [(1, True), (3, False)])
def test_only_a_unique_timestamp_of_a_message_is_used_as_a_start_time(copies: int, *, is_used: bool) -> None:
    """A burst takes nanoseconds in virtual time, so a correct real server could select another of its messages."""
    draft = Draft(0, 0, DEFAULT, {**ANY_SERVER, Option.BOUNDARIES: False})
    draft.create()
    draft.add(Request(at=draft.now, subject="%.a", copies=copies))
    for _ in range(20):
        get_message(draft)
    assert any("message" in draft.reply(step.lane) for step in draft.steps if step.lane)
    assert bool(draft.notes_of_kind("read messages %S")) is is_used
