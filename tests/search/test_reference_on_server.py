"""nats-server behaves like ``refjs.reference``, and the judge that compares them can fail."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import combinations, product
from pathlib import Path
from typing import Final

import pytest
from msgspec.structs import replace

from refjs.conform.generator.generate import random_trace
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Trace, read
from refjs.reference import MILLISECOND, SECOND, ApiError, Server, Stream
from refjs.testing.peer import RealServer
from tests.search.judge import Verdict
from tests.search.reference import JUDGE
from tests.search.reference_excuses import extract_symptom, load_excuses
from tests.search.reference_on_server import ServerComparison, ServerJudge, ServerPlayback

pytestmark = [pytest.mark.long, pytest.mark.peer("2.15.4")]

KNOWN_SYMPTOMS: Final = {
    2: (
        "reply to.error of ask4: the server has None, and the reference has "
        "{'err_code': 10165, 'description': 'invalid per-message TTL'}"
    ),
    5: "consumer.num_pending of C: the server has 4, and the reference has 5",
    6: "consumer.ack_floor.consumer_seq of C: the server has 2, and the reference has 4",
}
"""The generated traces that meet the bugs ``header-overflow``, ``filter-removed`` and ``partial-purge``."""


@pytest.fixture
def judge() -> Iterator[ServerJudge]:
    """A judge with a new nats-server."""
    with RealServer() as server:
        yield ServerJudge(server.url)


def test_generated_traces_show_no_difference_except_known_bugs(judge: ServerJudge) -> None:
    """Every reply, delivery and counter equals that of the reference, and most steps are compared."""
    traces = [random_trace(0, number, judge.as_judge().fixed) for number in range(24)]
    with ThreadPoolExecutor(4) as pool:
        verdicts = list(pool.map(judge.decide, traces, range(len(traces))))
    symptoms = {number: extract_symptom(each.failure) for number, each in enumerate(verdicts) if each.failure}
    assert symptoms.items() <= KNOWN_SYMPTOMS.items()
    assert sum(len(verdict.judged.steps) for verdict in verdicts) > 0.6 * sum(len(trace.steps) for trace in traces)


def test_a_wrong_rule_in_the_reference_is_reported(judge: ServerJudge, monkeypatch: pytest.MonkeyPatch) -> None:
    """The repeated attempts do not hide a limit that the reference ignores."""
    monkeypatch.setattr(Stream, "enforce_stream_limits", lambda _: None)
    builder = TraceBuilder()
    builder.create(max_msgs=1)
    builder.publish("%.a")
    builder.publish("%.a")
    assert judge.decide(builder.trace(), 0).kind == "stream.state.messages"


def test_each_excuse_shows_its_exact_symptom(judge: ServerJudge) -> None:
    """A release that fixes one of these bugs must also lose its line in ``reference_excuses.jsonl``."""
    excuses = load_excuses()
    with ThreadPoolExecutor(len(excuses)) as pool:
        failures = pool.map(lambda each: judge.decide(each.trace, 0).failure, excuses)
    assert [*map(extract_symptom, failures)] == [each.symptom for each in excuses]


def test_wrong_error_description_in_the_reference_is_reported(
    judge: ServerJudge, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The descriptions of errors are compared too."""
    monkeypatch.setattr(Server, "update_stream", lambda *_: ApiError(10052, "another description"))
    builder = TraceBuilder()
    builder.create(storage="memory")
    builder.update(storage="file")
    assert judge.decide(builder.trace(), 0).kind == "reply to API STREAM UPDATE.error.description"


@pytest.mark.parametrize(
    "name",
    [
        "expiry-before-source-acks",
        "expiry-while-source-connects",
        "heartbeat-at-paced-redelivery",
        "markers-stored-together",
        "origin-expires-before-source-connects",
    ],
)
def test_race_between_timers_is_not_reported_as_a_difference(judge: ServerJudge, name: str) -> None:
    """Two timers are due at nearly the same time, and nats-server fires one of them late."""
    found = read(Path(__file__).with_name("found") / f"reference-{name}.json")
    assert judge.decide(found, 0).failure == ""


def test_late_expiry_of_a_new_copy_is_not_reported_as_a_difference(judge: ServerJudge) -> None:
    """nats-server connects a source up to 200 ms later than the reference, so the first copy also expires later."""
    found = read(Path(__file__).with_name("found") / "reference-copy-expires-while-source-connects.json")
    assert judge.decide(found, 0) == Verdict(found)


def test_late_expiry_of_a_message_id_is_not_reported_as_a_difference(judge: ServerJudge) -> None:
    """The ID ``b`` expires just after ``a``, so nats-server removes it only at its next check (STR-DUP-002)."""
    builder = TraceBuilder()
    builder.create(storage="memory", duplicate_window=170_000_000)
    builder.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": {"durable_name": "C", "filter_subject": "%.c"}})
    for msg_id in "ab":
        builder.publish("%.a", headers={"Nats-Msg-Id": msg_id})
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"expires": 145_000_000}, "pull")
    builder.wait(300)
    builder.publish("%.a", headers={"Nats-Msg-Id": "b"})
    assert judge.decide(builder.trace(), 0) == Verdict(builder.trace())


class StalledComparison(ServerComparison):
    """Stalls once, from the end of a comparison until the next timer of the reference is due."""

    stalled_until = 0

    def _settle(self) -> None:
        super()._settle()
        if not self.stalled_until and (due := self._reference.next_deadline()):
            self.stalled_until = due
            self._playback.wait_until(due)


def test_step_keeps_away_from_a_timer_that_became_due_while_the_judge_was_stalled(judge: ServerJudge) -> None:
    """Otherwise the ack could reach nats-server before a redelivery that the reference has already made."""
    builder = TraceBuilder()
    builder.create(storage="memory")
    builder.subscribe("p%.S.C")
    config = {"durable_name": "C", "ack_policy": "explicit", "deliver_subject": "p%.S.C", "ack_wait": 300 * MILLISECOND}
    builder.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config})
    builder.publish("%.a")
    builder.ack("%S.C", 0)
    with closing(ServerPlayback(builder.trace(), judge.url)) as playback:
        comparison = StalledComparison(builder.trace(), playback)
        assert comparison.decide() == Verdict(builder.trace())
    published, acked = comparison.times[-2:]
    assert published < comparison.stalled_until <= acked - 30 * MILLISECOND


@pytest.mark.req("STR-FST-007")
def test_fast_batch_message_with_two_faults_and_the_right_last_id_gets_the_batch_error(judge: ServerJudge) -> None:
    """The core, the reference and nats-server agree on every pair, and no known bug is needed to explain one."""
    faults = {"Nats-Expected-Stream": "N", "Nats-Incr": "1", "Nats-TTL": "5s", "Nats-Msg-Id": "1", "Nats-Rollup": "sub"}
    faults |= {"Nats-Expected-Last-Sequence": "9", "Nats-Schedule": "@hourly", "Nats-Stream-Source": "x"}
    traces = []
    for pair, is_counter in product(combinations(faults.items(), 2), (False, True)):
        builder = TraceBuilder()
        builder.create(allow_batched=True, allow_msg_counter=is_counter, storage="memory")
        builder.publish("%.a", "", headers={"Nats-Msg-Id": "1"} | ({"Nats-Incr": "1"} if is_counter else {}))
        builder.publish("%.a", "", headers={"Nats-Expected-Last-Msg-Id": "1", **dict(pair)})
        builder.steps[-1] = replace(builder.steps[-1], lane="fast.b.1.fail.1.0.$FI")
        traces.append(builder.trace())
    verdicts = [each.decide(trace, 0) for trace in traces for each in (JUDGE, judge)]
    assert {(each.failure, len(each.judged.steps)) for each in verdicts} == {("", 3)}


@pytest.mark.req("CON-PRI-008", "CON-PRI-009")
def test_queue_order_after_a_max_bytes_rejection_matches_nats_server(judge: ServerJudge) -> None:
    """Each of four pull requests is skipped, too small or served. Later messages reveal the order of the rest."""
    traces = []
    for requests in product([{"min_pending": 2}, {"max_bytes": 1}, {}], repeat=4):
        builder = TraceBuilder()
        builder.create(storage="memory")
        config = {
            "durable_name": "C",
            "ack_policy": "explicit",
            "priority_policy": "overflow",
            "priority_groups": ["g"],
        }
        builder.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config})
        for fields in requests:
            builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 1, "group": "g", **fields}, kind="pull")
        for _ in requests:
            builder.publish("%.a")
        traces.append(builder.trace())
    assert {len(trace.steps) for trace in traces} == {10}
    assert_server_and_core_match_the_reference(judge, traces)


def start_overflow_trace(limit: int) -> TraceBuilder:
    """Deliver three of five messages, and redeliver the first for the last time. ``limit`` is ``max_ack_pending``."""
    builder = TraceBuilder()
    builder.create(storage="memory")
    config = {"ack_policy": "explicit", "max_deliver": 2, "max_ack_pending": limit}
    config |= {"durable_name": "C", "priority_policy": "overflow", "priority_groups": ["g"]}
    builder.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config})
    for _ in range(5):
        builder.publish("%.a")
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 3, "group": "g"}, kind="pull")
    builder.ack("%S.C", 0, "-NAK")
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 1, "group": "g"}, kind="pull")
    return builder


def start_trace_with_blocked_redeliveries(limit: int) -> TraceBuilder:
    """Queue messages 2 and 3 for redelivery, and add a request that is not eligible for them."""
    builder = start_overflow_trace(limit)
    builder.ack("%S.C", 1, "-NAK")
    builder.ack("%S.C", 2, "-NAK")
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 1, "group": "g", "min_pending": 9}, kind="pull")
    return builder


def assert_server_and_core_match_the_reference(judge: ServerJudge, traces: list[Trace]) -> None:
    """Check that every step is compared, and that no known bug excuses a difference."""
    expected = [Verdict(trace) for trace in traces]
    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(judge.decide, traces, range(len(traces)))) == expected
    assert [JUDGE.decide(trace, 0) for trace in traces] == expected


@pytest.mark.req("CON-ACK-013", "CON-PRI-002")
def test_nakked_last_delivery_stops_counting_towards_min_ack_pending_in_its_turn(judge: ServerJudge) -> None:
    """Message 1 has reached ``max_deliver`` and message 2 has not. The naks arrive while no request is waiting."""
    traces = []
    for naks, threshold, limit in product([(4,), (4, 2), (2, 4)], (2, 3), (3, 4)):
        builder = start_overflow_trace(limit)
        for consumer_seq in naks:
            builder.ack("%S.C", consumer_seq - 1, "-NAK")
        builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 3, "group": "g", "min_ack_pending": threshold}, kind="pull")
        traces.append(builder.trace())
    assert_server_and_core_match_the_reference(judge, traces)


@pytest.mark.req("CON-ACK-013", "CON-DLV-010")
@pytest.mark.parametrize("limit", [3, 4])
def test_nakked_last_delivery_stays_pending_until_the_next_delivery_attempt(judge: ServerJudge, limit: int) -> None:
    """Acks and naks of other messages move message 1 to the front of the queue while no request is eligible."""
    traces = []
    for answers in product([(2, "-NAK"), (3, "-NAK"), (2, "+ACK"), (3, "+ACK")], repeat=2):
        builder = start_trace_with_blocked_redeliveries(limit)
        for consumer_seq, text in [(4, "-NAK"), *answers]:
            builder.ack("%S.C", consumer_seq - 1, text)
            builder.ask("CONSUMER.INFO.%S.C")
        builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 3, "group": "g"}, kind="pull")
        traces.append(builder.trace())
    assert_server_and_core_match_the_reference(judge, traces)


@pytest.mark.req("CON-DLV-010", "CON-PRG-004")
def test_redeliveries_rotate_only_after_events_that_cause_a_delivery_attempt(judge: ServerJudge) -> None:
    """Each trace applies two events to message 1. Messages 2 and 3 await redelivery, and no request is eligible."""
    removals = {"MSG.DELETE": {"seq": 1}, "PURGE": {"seq": 2}}
    traces = []
    for limit, events in product((3, 4), product(["+ACK", "-NAK", "+WPI", *removals], repeat=2)):
        builder = start_trace_with_blocked_redeliveries(limit)
        for event in events:
            if event in removals:
                builder.ask(f"STREAM.{event}.%S", removals[event])
            else:
                builder.ack("%S.C", 3, event)
        builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 2, "group": "g"}, kind="pull")
        traces.append(builder.trace())
    assert_server_and_core_match_the_reference(judge, traces)


@pytest.mark.req("STR-CFG-028", "STR-MIR-015")
def test_consumer_limits_below_the_consumer_of_a_copy_are_refused(judge: ServerJudge) -> None:
    """Each limit is just below or equal to a setting that the consumer has by default or has inherited."""
    copies = [{"mirror": {"name": "%S"}}, {"sources": [{"name": "%S"}]}]
    initial = [{}, {"inactive_threshold": 60 * SECOND}]
    origins = [
        *product(("limits", "interest"), initial),
        *(("workqueue", {"max_ack_pending": count}) for count in (5, 2000)),
    ]
    updates = [{"inactive_threshold": seconds * SECOND} for seconds in (9, 10, 59, 60)]
    updates += [{"max_ack_pending": count} for count in (4, 5, 999, 1000, 2000)]
    traces = []
    for copy, (retention, limits) in product(copies, origins):
        builder = TraceBuilder()
        builder.create(storage="memory", retention=retention, consumer_limits=limits)
        builder.ask("STREAM.CREATE.%C", {"name": "%C", "storage": "memory", **copy})
        for update in updates:
            builder.update(storage="memory", retention=retention, consumer_limits=update)
        traces.append(builder.trace())
    verdicts = [JUDGE.decide(trace, 0) for trace in traces]
    with ThreadPoolExecutor(len(traces)) as pool:
        verdicts += pool.map(judge.decide, traces, range(len(traces)))
    assert [(number, each.failure) for number, each in enumerate(verdicts) if each.failure] == []
    assert {len(each.judged.steps) for each in verdicts} == {2 + len(updates)}


@pytest.mark.parametrize("copy", [{"mirror": {"name": "%S"}}, {"sources": [{"name": "%S"}]}], ids=["mirror", "source"])
@pytest.mark.parametrize("action", ["DELETE", "UPDATE"])
def test_limits_refused_for_a_removed_copy_are_a_known_bug(
    judge: ServerJudge, copy: dict[str, Json], action: str
) -> None:
    """nats-server fails to delete the hidden consumer, whereas the core and the reference accept the new limit."""
    builder = TraceBuilder()
    builder.create()
    builder.ask("STREAM.CREATE.%C", {"name": "%C", **copy})
    builder.wait(400)
    builder.ask(f"STREAM.{action}.%C", {"name": "%C"} if action == "UPDATE" else None)
    builder.wait(100)
    builder.update(consumer_limits={"inactive_threshold": SECOND})
    assert JUDGE.decide(builder.trace(), 0) == Verdict(builder.trace())
    assert "change to limits violates consumers: JS_" in judge.decide(builder.trace(), 0).failure
