"""A difference that many traces show must not hide the other differences of those traces."""

from collections.abc import Collection
from typing import Final

import pytest

from refjs.conform.hunting.causes import Causes
from refjs.conform.hunting.symptoms import difference_signature, drop_replies
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.compare import ANY_TIME, Mismatch, Observations, compare_observations
from refjs.conform.traces.differences import first_mismatch_per_lane
from refjs.conform.traces.normalize import drop_heartbeats_before_messages
from refjs.conform.traces.player import Player
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import Trace
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import SECOND


def _consumer_info(floor: int, pending: int) -> Observations:
    return {"info": [{"at": "@0", "json": {"ack_floor": {"stream_seq": floor}, "num_pending": pending}}]}


_FLOOR: Final = "ack_floor.stream_seq"


def _find_places(ours: Observations, theirs: Observations, passed: Collection[str]) -> list[str]:
    found = first_mismatch_per_lane(Trace(steps=[], end=0), DEFAULT, ours, theirs, ANY_TIME, strict=True, passed=passed)
    return [f"{each.lane}{each.place}" for each in found]


@pytest.mark.parametrize(
    ("passed", "pending", "place"), [((), 9, _FLOOR), ((_FLOOR,), 9, "num_pending"), ((_FLOOR,), 1, _FLOOR)]
)
def test_ignored_field_is_reported_only_if_nothing_else_differs(
    passed: tuple[str, ...], pending: int, place: str
) -> None:
    """The ack floor differs in all three cases."""
    assert _find_places(_consumer_info(4, 1), _consumer_info(0, pending), passed) == [f"info[0].json.{place}"]


def test_ignored_setting_hides_no_other_setting() -> None:
    """Some releases omit a consumer's name from each configuration, and also forget its updates."""
    ours: Observations = {"info": [{"json": {"config": {"name": "C", "max_deliver": 2}}}]}
    theirs: Observations = {"info": [{"json": {"config": {"max_deliver": 1}}}]}
    first = compare_observations(ours, theirs, ANY_TIME)
    assert first is not None
    assert _find_places(ours, theirs, first.details) == ["info[0].json.config.max_deliver"]


@pytest.mark.parametrize(
    ("second", "places"),
    [
        ("404 No Messages", ["first[0].headers"]),
        ("408 Request Timeout", ["first[0].headers", "second[0].headers"]),
        ("409 Exceeded MaxWaiting", ["second[0].headers"]),
        ("404 No Messages\r\nNats-Pending-Messages: 1", ["second[0].headers"]),
    ],
)
def test_ignored_status_hides_no_other_status(second: str, places: list[str]) -> None:
    """The first pull request of each case ends with the status 408 instead of 404."""

    def end_pulls(*statuses: str) -> Observations:
        pairs = zip(("first", "second"), statuses, strict=True)
        return {lane: [{"at": "@0", "headers": f"NATS/1.0 {status}\r\n\r\n"}] for lane, status in pairs}

    ours, theirs = end_pulls("404 No Messages", "404 No Messages"), end_pulls("408 Request Timeout", second)
    first = compare_observations(ours, theirs, ANY_TIME)
    assert first is not None
    assert _find_places(ours, theirs, first.details) == places


@pytest.mark.parametrize(("place", "passed"), [(_FLOOR, {_FLOOR}), ("delivered.stream_seq", set())])
def test_common_difference_is_ignored_unless_later_replies_depend_on_it(place: str, passed: set[str]) -> None:
    """One repetition does not make a difference common."""
    builder, causes = TraceBuilder(), Causes()
    lane = builder.ask("CONSUMER.INFO.%S.C")
    finding = TraceDeviation(builder.trace(), Mismatch(lane, f"[0].json.{place}", 4, 0), {}, {})
    causes.add_if_new(finding, minimal=True)
    causes.match_and_count_cause(finding)
    assert not causes.passed
    for _ in range(10):
        causes.match_and_count_cause(finding)
    assert causes.passed == passed


@pytest.mark.parametrize(("repetitions", "is_known"), [(1, False), (10, True)])
def test_common_difference_explains_itself_after_other_steps(repetitions: int, *, is_known: bool) -> None:
    """Each way to create a consumer would otherwise be shrunk to a finding of its own."""

    def differ_after(endpoint: str) -> TraceDeviation:
        builder = TraceBuilder()
        builder.ask(endpoint)
        mismatch = Mismatch(builder.ask("CONSUMER.INFO.%S.C"), f"[0].json.{_FLOOR}", 4, 0)
        return TraceDeviation(builder.trace(), mismatch, {}, {})

    causes = Causes()
    for _ in range(repetitions):
        causes.add_if_new(differ_after("CONSUMER.CREATE.%S.C"), minimal=True)
    assert (causes.find_matching_cause(differ_after("CONSUMER.DURABLE.CREATE.%S.C")) is not None) == is_known


def _find_change(ours: Json, theirs: Json) -> str:
    mismatch = compare_observations({"ask": [ours]}, {"ask": [theirs]}, ANY_TIME)
    assert mismatch is not None
    deviation = TraceDeviation(Trace(steps=[], end=0), mismatch, {"ask": [ours]}, {"ask": [theirs]})
    assert difference_signature(drop_replies(deviation)) == difference_signature(deviation)
    return difference_signature(deviation).change


def test_each_wrong_error_is_a_symptom_of_its_own() -> None:
    """The differences with one symptom are examined one at a time, so a frequent one would hide the others."""
    errors: list[Json] = [{"json": {"error": {"code": 400, "err_code": code}}} for code in (10071, 10164, 10177)]
    changes = [_find_change(errors[ours], errors[theirs]) for ours, theirs in ((0, 1), (0, 2), (1, 2))]
    assert changes == ["code 10164", "code 10177", "code 10177"]


@pytest.mark.parametrize(
    ("numbers", "change"),
    [("2.5.6.@0.3", "deliveries more"), ("1.4.6.@0.3", "stream_seq less"), ("1.5.6.@0.4", "pending more")],
)
def test_each_wrong_number_of_an_ack_subject_is_a_symptom_of_its_own(numbers: str, change: str) -> None:
    """The numbers come from different parts of a consumer's state."""
    assert _find_change({"reply": "$JS.ACK.%S.C.1.5.6.@0.3"}, {"reply": f"$JS.ACK.%S.C.{numbers}"}) == change


@pytest.mark.parametrize(("hour", "strict", "differs"), [(1, False, False), (2, False, True), (1, True, True)])
def test_start_time_offset_matters_only_in_strict_mode(hour: int, *, strict: bool, differs: bool) -> None:
    """Clients parse the time, so its offset does not matter to them."""

    def reply(time: str) -> Observations:
        body: Json = {"type": "io.nats.jetstream.api.v1.consumer_info_response", "config": {"opt_start_time": time}}
        return {"info": [{"json": body}]}

    ours, theirs = reply("2020-01-01T00:00:00Z"), reply(f"2020-01-01T0{hour}:00:00+01:00")
    assert (compare_observations(ours, theirs, ANY_TIME, strict=strict) is not None) == differs


def test_missing_advisory_is_not_reported_as_a_timing_difference() -> None:
    """The messages of an unordered subscription are sorted, so a missing one would shift the others."""
    terminated: Json = {"at": "@900", "subject": "MSG_TERMINATED"}
    paused: Json = {"at": "@100", "subject": "PAUSE"}
    mismatch = compare_observations({"any advisories": [terminated, paused]}, {"any advisories": [paused]}, 50)
    assert mismatch == Mismatch("any advisories", "[1]", [terminated], [])


def test_wrong_reply_is_reported_before_wrong_republished_message() -> None:
    """The republished messages are sorted by their text, so the first one that differs may be much older."""
    early: Json = {"at": "@10", "subject": "r.a", "text": "b"}
    ours = {"any republished": [early], "ask": [{"at": "@500", "json": {"seq": 1, "duplicate": True}}]}
    theirs = {
        "any republished": [{"at": "@499", "subject": "r.a", "text": "a"}, early],
        "ask": [{"at": "@500", "json": {"seq": 2}}],
    }
    found = first_mismatch_per_lane(Trace(steps=[], end=0), DEFAULT, ours, theirs, 100, strict=True)
    assert [each.lane for each in found] == ["ask", "any republished"]


@pytest.mark.parametrize(("delivered_at", "count"), [("@221", 1), ("@260", 2)])
def test_a_heartbeat_is_ignored_only_if_a_delivery_follows_it_at_once(delivered_at: str, count: int) -> None:
    """An ack wait and a heartbeat interval of the same length end together."""
    heartbeat: Json = {"at": "@220", "headers": "NATS/1.0 100 Idle Heartbeat\r\n\r\n"}
    assert len(drop_heartbeats_before_messages({"sub": [heartbeat, {"at": delivered_at, "text": "x"}]})["sub"]) == count


def test_a_trace_stops_waiting_for_a_server_that_answers_nothing() -> None:
    """Fifty timeouts of five seconds would use up much of a hunt's budget."""
    builder = TraceBuilder()
    for _ in range(50):
        builder.request_stream_info()
    player, now = Player(builder.trace(), "x", checks=True), 0
    while not player.finished:
        now = player.next_step_time()
        player.start_next_step(now)
    assert 10 * SECOND < now < 30 * SECOND
