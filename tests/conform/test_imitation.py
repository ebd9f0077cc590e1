"""Differences that no official client acts on fail a vector only in strict mode, and never hide a real failure."""

from collections.abc import Iterator

import pytest

from refjs.conform import corpus, run_vectors
from refjs.conform.connections.inprocess import in_process
from refjs.conform.corpus import Entry
from refjs.conform.language.differences import diff_message_parts, exact_pattern
from refjs.conform.language.imitation import classify_error_line
from refjs.conform.language.matching import Json
from refjs.conform.language.vector import Vector
from refjs.conform.running.interpreter import VectorRun
from refjs.conform.running.run import BROKEN, Verdict, run, with_deviations_as_failures
from refjs.conform.traces.compare import ANY_TIME, compare_observations
from tests.conform.foreign import HARMFUL, HARMLESS
from tests.conform.helpers import disguised

_ACK = {"stream": "S", "seq": 1}
_ERROR = {"code": 404, "err_code": 10059, "description": "stream not found"}
_INFO = "io.nats.jetstream.api.v1.stream_info_response"


@pytest.mark.parametrize(
    ("change", "vector"),
    [
        ("another INFO", "PRO-INF-001/1"),
        ("lower-case errors", "PRO-OPS-011/1"),
        ("wording", "CON-API-004/1"),
        ("explicit defaults", "STR-DUP-001/1"),
    ],
)
def test_a_harmless_change_fails_only_in_strict_mode(change: str, vector: str) -> None:
    """The verdict is ``deviates`` by default and ``failed`` in strict mode."""
    report = disguised([vector], HARMLESS[change])
    assert [each.verdict for each in report.outcomes] == [Verdict.DEVIATES]
    assert [each.verdict for each in with_deviations_as_failures(report).outcomes] == [Verdict.FAILED]
    assert [each.verdict for each in with_deviations_as_failures(report, {vector: "known"}).outcomes] == [
        Verdict.EXPECTED
    ]


def test_harmless_difference_does_not_hide_a_harmful_one_in_one_step() -> None:
    """INFO without ``go`` still fails if it also lacks ``max_payload``."""
    [outcome] = disguised(["PRO-INF-001/1"], HARMLESS["another INFO"], HARMFUL["no max_payload"]).outcomes
    assert outcome.verdict is Verdict.FAILED
    assert outcome.failure is not None
    assert [each.expected for each in outcome.failure.differences if not each.imitation] == [
        {"max_payload": "at least 1"}
    ]


@pytest.mark.parametrize(
    ("expected", "actual", "harmless"),
    [
        (_ACK, {"duplicate": False, **_ACK}, True),
        (_ACK, {**_ACK, "served_by": "x"}, True),
        (_ACK, {**_ACK, "duplicate": True}, False),
        (_ACK, {"stream": "S"}, False),
        ({"error": _ERROR}, {"error": {**_ERROR, "description": "no such stream"}}, True),
        ({"error": _ERROR}, {"error": {**_ERROR, "code": 500}}, False),
        ({"error": _ERROR}, {"error": {**_ERROR, "hint": "x"}}, False),
        ({"type": _INFO, "config": {"sealed": False}}, {"type": _INFO, "config": {}}, True),
        ({"type": _INFO, "config": {"max_msgs": -1}}, {"type": _INFO, "config": {}}, False),
        ({"type": _INFO, "state": {"messages": 0}}, {"type": _INFO, "state": {}}, False),
        ({"type": _INFO, "state": {"subjects": {}}}, {"type": _INFO, "state": {"subjects": {"a": 1}}}, False),
        ({"type": _INFO, "streams": [{"ts": 1}]}, {"type": _INFO, "streams": [{"ts": 1, "node": "x"}]}, True),
    ],
)
def test_vectors_and_traces_agree_on_harmless_differences(expected: Json, actual: Json, *, harmless: bool) -> None:
    """A difference in a response is harmless only if every official client decodes the same values."""
    found = diff_message_parts({"json": exact_pattern(expected)}, {"json": actual}, {})
    assert found
    assert all(each.imitation for each in found) == harmless
    ours, theirs = {"a": [{"json": expected}]}, {"a": [{"json": actual}]}
    assert (compare_observations(ours, theirs, ANY_TIME, strict=False) is None) == harmless
    assert compare_observations(ours, theirs, ANY_TIME) is not None


def test_spacing_is_harmless_in_an_ack_but_not_in_a_payload() -> None:
    """A delivered payload must arrive byte for byte, even if it looks like an API response."""
    wanted, spaced = {"text": '{"stream":"S","seq":1}'}, '{"stream":"S", "seq":1}'
    assert [bool(each.imitation) for each in diff_message_parts(wanted, {"text": spaced}, {})] == [True]
    assert [
        bool(each.imitation) for each in diff_message_parts(wanted, {"text": spaced, "reply": "$JS.ACK.x"}, {})
    ] == [False]
    assert compare_observations(
        {"a": [{"json": {"a": 1, "b": 2}}]}, {"a": [{"json": {"b": 2, "a": 1}}]}, 0, strict=False
    )


@pytest.mark.parametrize(
    ("expected", "actual", "harmless"),
    [
        ("400 Bad Request", "400 cannot parse this", True),
        ("409 Consumer Deleted", "409 consumer deleted", True),
        ("409 Consumer Deleted", "409 Gone", False),
        ("100 Idle Heartbeat", "100 idle heartbeat", False),
        ("404 No Messages", "408 No Messages", False),
    ],
)
def test_status_descriptions_matter_if_clients_read_them(expected: str, actual: str, *, harmless: bool) -> None:
    """Clients tell several statuses with the same code apart by their description."""
    ours, theirs = ({"a": [{"headers": f"NATS/1.0 {each}\r\n\r\n"}]} for each in (expected, actual))
    assert (compare_observations(ours, theirs, 0, strict=False) is None) == harmless


def test_protocol_errors_matter_if_clients_read_them() -> None:
    """Clients decide from the text of some errors whether to reconnect."""
    assert classify_error_line("-ERR 'Stale Connection'", "-ERR 'stale connection'")
    assert not classify_error_line("-ERR 'Stale Connection'", "-ERR 'no PONG'")
    assert not classify_error_line("-ERR 'Invalid Subject'", "-ERR 'Authorization Violation'")
    assert not classify_error_line("-ERR 'Invalid Subject'", "+OK")


def test_internal_error_skips_only_the_affected_vector(monkeypatch: pytest.MonkeyPatch) -> None:
    """The other vectors keep their verdicts, and the report lists each error."""
    original = VectorRun.run

    def broken(self: VectorRun, vector: Vector) -> object:
        return {}["x"] if vector.id == "PRO-INF-001/1" else original(self, vector)

    def more() -> Iterator[Entry]:
        yield from corpus.choose(corpus.load_vectors(), ["PRO-INF-001/1", "PRO-OPS-011/1"], [])
        raise ValueError("no more")

    monkeypatch.setattr(VectorRun, "run", broken)
    report = run("it", in_process(), [], salt="", more=more())
    assert [(each.verdict, each.reason) for each in report.outcomes] == [
        (Verdict.SKIPPED, BROKEN),
        (Verdict.PASSED, ""),
    ]
    assert [each.error for each in report.errors] == ["KeyError: 'x'", "ValueError: no more"]
    assert run_vectors("in-process", vectors=["PRO-OPS-011/1"], strict=True).count(Verdict.PASSED) == 1
