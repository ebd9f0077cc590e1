"""The reference judge reports differences, stops where the reference has no rule, and skips what has no effect."""

from itertools import product
from pathlib import Path

import pytest
from msgspec.structs import replace

from refjs.conform.generator.generate import generate_trace
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import decode, encode, read
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.reference import Stream
from refjs.reference.consumer import Consumer
from tests.search.bad_filters import create_with_bad_filters, put_consumer
from tests.search.reference import JUDGE, Comparison


def assert_agreement(builder: TraceBuilder) -> None:
    """Assert that the judge compares every step and finds no difference."""
    verdict = JUDGE.decide(builder.trace(), 0)
    assert (verdict.failure, verdict.judged.steps) == ("", builder.steps)


def test_a_wrong_limit_is_reported_at_the_step_that_shows_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """The judge compares the state after every step, even if no step asks for it."""
    monkeypatch.setattr(Stream, "enforce_stream_limits", lambda _: None)
    builder = TraceBuilder()
    builder.create(max_msgs=1)
    for _ in range(3):
        builder.publish("%.a")
    verdict = JUDGE.decide(builder.trace(), 0)
    assert (verdict.kind, verdict.judged.steps) == ("stream.state.messages", builder.steps[:3])


@pytest.mark.parametrize("error", [-MILLISECOND, MILLISECOND])
def test_a_timer_that_is_a_millisecond_off_is_reported(monkeypatch: pytest.MonkeyPatch, error: int) -> None:
    """The judge compares the state on both sides of a timer, even after the trace has ended."""
    timers = Consumer.timers
    monkeypatch.setattr(Consumer, "timers", lambda self: {seq: time + error for seq, time in timers(self).items()})
    builder = TraceBuilder()
    builder.create()
    builder.publish("%.a")
    put_consumer(builder, "C", ack_wait=900 * MILLISECOND)
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 2})
    assert JUDGE.decide(builder.trace(), 0).kind == "deliveries"


def test_judging_skips_unmodelled_reads_and_refusals_and_stops_at_a_direct_consumer() -> None:
    """Only an accepted request without a rule in the reference ends the comparison."""
    builder = TraceBuilder()
    builder.create()
    builder.ask("STREAM.LIST")
    put_consumer(builder, "C", sample_freq="x")
    builder.publish("%.a")
    put_consumer(builder, "C", deliver_subject="p%", sourcing=True)
    builder.publish("%.a")
    verdict = JUDGE.decide(builder.trace(), 0)
    assert (verdict.failure, verdict.judged.steps) == ("", [builder.steps[0], builder.steps[3]])


def test_traces_with_any_features_raise_no_false_alarm() -> None:
    """The judge also accepts traces that were not generated for it."""
    assert [each for number in range(20) if (each := JUDGE.decide(generate_trace(0, number).trace, 0).failure)] == []


@pytest.mark.req("STR-RET-002")
def test_removing_a_filter_on_a_shared_work_queue_is_rejected() -> None:
    """The reference, like the core, allows an unfiltered consumer only if it is the work queue's only consumer."""
    builder = TraceBuilder()
    builder.create(retention="workqueue")
    put_consumer(builder, "C", filter_subject="%.a")
    put_consumer(builder, "D", filter_subject="%.b")
    put_consumer(builder, "C")
    assert_agreement(builder)


@pytest.mark.req("CON-PUL-020")
def test_a_pause_ends_a_no_wait_request_that_max_ack_pending_blocks() -> None:
    """The reference, like the core, sends status 404 to the blocked request when the pause begins."""
    builder = TraceBuilder()
    builder.create()
    for _ in range(3):
        builder.publish("%.a")
    put_consumer(builder, "C", max_ack_pending=1)
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 4, "no_wait": True})
    builder.ask("CONSUMER.PAUSE.%S.C", {"pause_until": "{@60000}"})
    assert_agreement(builder)


@pytest.mark.req("CON-POS-014")
def test_a_request_with_a_wrong_pin_id_moves_a_new_consumer_past_unmatched_messages() -> None:
    """The reference, like the core, skips the excluded messages although the request ends at once."""
    builder = TraceBuilder()
    builder.create()
    builder.publish("%.a")
    builder.publish("%.b")
    put_consumer(builder, "C", filter_subject="%.b", priority_policy="pinned_client", priority_groups=["g"])
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 1, "group": "g", "id": "nobody"})
    assert_agreement(builder)


def test_a_new_stream_that_is_sealed_and_invalid_is_rejected_as_sealed() -> None:
    """The reference, like the core, checks ``sealed`` before the other settings of a new stream."""
    builder = TraceBuilder()
    builder.create(sealed=True, max_age=1)
    assert_agreement(builder)


@pytest.mark.req("STR-MIR-015")
@pytest.mark.parametrize("limits", [{"max_ack_pending": 5}, {"inactive_threshold": 9 * SECOND}])
def test_a_mirror_copies_nothing_if_the_origins_consumer_limits_refuse_its_consumer(limits: Json) -> None:
    """The reference, like the core, applies the origin's limits to the hidden consumer."""
    builder = TraceBuilder()
    builder.create(consumer_limits=limits)
    builder.ask("STREAM.CREATE.%C", {"name": "%C", "mirror": {"name": "%S"}})
    builder.publish("%.a")
    comparison = Comparison(builder.trace())
    assert (comparison.decide().failure, comparison.stopped_by, comparison.seen["copied"]) == ("", "", 0)


def test_judging_stops_at_a_next_ack_that_unblocks_another_request() -> None:
    """The order of the two requests in the queue is a race, so neither order is a difference."""
    builder = TraceBuilder()
    builder.create()
    for _ in range(3):
        builder.publish("%.a")
    put_consumer(builder, "C", max_ack_pending=2)
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 5})
    builder.ack("%S.C", 0, "+NXT")
    verdict = JUDGE.decide(builder.trace(), 0)
    assert (verdict.failure, verdict.judged.steps) == ("", builder.steps[:-1])


def test_a_ttl_that_overflows_is_rejected() -> None:
    """The reference, like the core, treats a TTL beyond 64 bits as invalid."""
    builder = TraceBuilder()
    builder.create(allow_msg_ttl=True)
    builder.publish("%.a", headers={"Nats-TTL": str(1 << 64)})
    assert_agreement(builder)


@pytest.mark.req("STR-LIM-010")
def test_a_message_that_is_consumed_at_once_still_schedules_a_check_for_expiry() -> None:
    """That check finds nothing, and delays the expiry of the next message."""
    builder = TraceBuilder()
    builder.create(max_age=170 * MILLISECOND, retention="interest")
    put_consumer(builder, "C", ack_policy="none")
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 1})
    for _ in range(3):
        builder.publish("%.a")
    assert_agreement(builder)


@pytest.mark.req("STR-CTR-002")
@pytest.mark.parametrize("batch", [{}, {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "1", "Nats-Batch-Commit": "1"}])
def test_an_increment_of_a_delete_marker_is_rejected(batch: dict[str, str]) -> None:
    """The reference, like the core, finds no total in a marker."""
    builder = TraceBuilder()
    builder.create(allow_msg_counter=True, allow_atomic=True, max_age=SECOND, subject_delete_marker_ttl=SECOND)
    builder.publish("%.a", "", headers={"Nats-Incr": "1"})
    builder.wait(1_500)
    builder.publish("%.a", "", headers={"Nats-Incr": "1", **batch})
    comparison = Comparison(builder.trace())
    assert (comparison.decide().failure, comparison.seen["10172"]) == ("", 1)


def test_the_first_message_of_a_fast_batch_is_judged() -> None:
    """A reply subject turns a publish into part of a fast batch, and the reference and the core agree on it."""
    builder = TraceBuilder()
    builder.create(allow_batched=True)
    builder.publish_fast("%.a", "", "b.10.ok.1.0")
    verdict = JUDGE.decide(builder.trace(), 0)
    assert (verdict.failure, verdict.judged.steps) == ("", builder.steps)


def test_consumers_that_exceed_new_limits_may_be_named_in_any_order() -> None:
    """The core names them in the order of their creation, and the reference sorts them."""
    builder = TraceBuilder()
    builder.create()
    for name in "DC":
        put_consumer(builder, name)
    builder.ask("STREAM.UPDATE.%S", {"name": "%S", "storage": "file", "consumer_limits": {"max_ack_pending": 2}})
    assert_agreement(builder)


@pytest.mark.req("STR-MIR-015")
@pytest.mark.parametrize("retention", ["limits", "interest", "workqueue"])
@pytest.mark.parametrize("limit", [-1, 5])
def test_reference_and_core_agree_on_the_consumer_limits_that_refuse_a_source(retention: str, limit: int) -> None:
    """The consumer of a source is durable unless the origin has limits retention."""
    builder = TraceBuilder()
    builder.create(retention=retention, consumer_limits={"max_ack_pending": limit})
    builder.ask("STREAM.CREATE.%C", {"name": "%C", "storage": "memory", "sources": [{"name": "%S"}]})
    builder.publish("%.a")
    assert_agreement(builder)


@pytest.mark.req("STR-MIR-009", "CON-SRC-005")
@pytest.mark.parametrize("copies", [{"mirror": {"name": "%S"}}, {"sources": [{"name": "%S"}]}])
def test_durable_consumer_of_a_copy_in_memory_outlasts_a_restart(copies: dict[str, Json]) -> None:
    """The consumer retains messages, and a new copy with the same name continues with it."""
    builder = TraceBuilder()
    builder.create(retention="interest", storage="file")
    put_consumer(builder, "C")
    for _ in range(2):
        builder.ask("STREAM.CREATE.%C", {"name": "%C", "storage": "memory", **copies})
        builder.publish("%.a")
        builder.restart()
        builder.publish("%.a")
    assert_agreement(builder)


@pytest.mark.parametrize(("ttl", "stopped_by"), [(SECOND, "a race with a delete marker"), (0, "")])
def test_judge_stops_only_if_a_copy_and_its_origin_both_store_a_marker(ttl: int, stopped_by: str) -> None:
    """Both streams expire the message at the same time, and either timer may fire first."""
    builder = TraceBuilder()
    builder.create(subject_delete_marker_ttl=SECOND)
    copy: Json = {"name": "%C", "allow_msg_ttl": True, "subject_delete_marker_ttl": ttl, "sources": [{"name": "%S"}]}
    builder.ask("STREAM.CREATE.%C", copy)
    builder.publish("%.a", headers={"Nats-TTL": "2s"})
    comparison = Comparison(builder.trace())
    assert (comparison.decide().failure, comparison.stopped_by) == ("", stopped_by)


@pytest.mark.parametrize("subject", ["%.\u00e9", "%.a&b"])
def test_sourced_counter_encodes_the_origin_subject_like_the_server(subject: str) -> None:
    """``Nats-Counter-Sources`` is JSON, in which only a few characters are escaped. The second increment reads it."""
    builder = TraceBuilder()
    builder.create(allow_msg_counter=True)
    builder.ask("STREAM.CREATE.%C", {"name": "%C", "allow_msg_counter": True, "sources": [{"name": "%S"}]})
    for _ in range(2):
        builder.publish(subject, text="", headers={"Nats-Incr": "1"})
    assert_agreement(builder)


def test_a_fast_batch_checks_the_ttl_before_the_expected_last_message_id() -> None:
    """A single publish would accept the TTL 0, and report the wrong ID."""
    builder = TraceBuilder()
    builder.create(allow_batched=True)
    builder.publish("%.a", headers={"Nats-Expected-Last-Msg-Id": "2", "Nats-TTL": "0"})
    builder.steps[-1] = replace(builder.steps[-1], lane="fast.b.10.fail.1.0.$FI")
    assert_agreement(builder)


@pytest.mark.req("STR-FST-007", "STR-BAT-014")
@pytest.mark.parametrize(
    "name", ["Nats-Expected-Last-Msg-Id", "Nats-Expected-Last-Sequence", "Nats-Required-Api-Level"]
)
def test_fast_batch_header_counts_towards_max_bytes_as_in_the_reference(name: str) -> None:
    """Some of the limits leave room for the message only without its header."""
    for max_bytes in range(20, 120, 10):
        builder = TraceBuilder()
        builder.create(allow_batched=True, discard="new", max_bytes=max_bytes)
        builder.publish_fast("%.a", "", "b.10.fail.1.0", headers={name: "2"})
        assert_agreement(builder)


@pytest.mark.req("STR-FST-007", "STR-SEQ-002")
@pytest.mark.parametrize("retention", ["limits", "interest"])
@pytest.mark.parametrize(
    ("config", "headers"),
    [
        ({"allow_msg_schedules": True}, {"Nats-Schedule": "@hourly", "Nats-Schedule-Target": "%.b"}),
        ({"subject_delete_marker_ttl": 10**6 * SECOND}, {"Nats-TTL": "9"}),
    ],
)
def test_message_that_grows_past_max_msg_size_gets_the_reply_of_the_reference(
    retention: str, config: dict[str, Json], headers: dict[str, str]
) -> None:
    """The server adds to each of these messages, which is published alone and in both kinds of batch."""
    commit = {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "1", "Nats-Batch-Commit": "1"}
    for limit in range(20, 170, 6):
        builder = TraceBuilder()
        builder.create(allow_batched=True, allow_atomic=True, retention=retention, max_msg_size=limit, **config)
        builder.publish("%.a", headers=headers)
        builder.publish("%.a", headers=headers | commit)
        builder.publish_fast("%.a", "", "b.1.ok.1.2", headers=headers)
        builder.ask("STREAM.DELETE.%S")  # Otherwise, the judge would wait for the stream's timers.
        assert_agreement(builder)


@pytest.mark.req("STR-MIR-014")
@pytest.mark.parametrize("limit", [{"max_msg_size": 4}, {"max_msgs": 1, "discard": "new"}])
@pytest.mark.parametrize("later", [[], ["too long"], ["x"]])
def test_mirror_matches_the_reference_if_its_origin_removes_a_refused_message(limit: Json, later: list[str]) -> None:
    """The mirror's last sequence changes only when the mirror stores a later message."""
    builder = TraceBuilder()
    builder.create()
    builder.ask("STREAM.CREATE.%C", {"name": "%C", **limit, "mirror": {"name": "%S"}})
    builder.publish("%.a", text="x")
    builder.publish("%.a", text="too long")
    builder.ask("STREAM.PURGE.%S", {})
    for text in later:
        builder.publish("%.a", text=text)
    assert_agreement(builder)


@pytest.mark.req("CON-INA-001")
def test_a_message_that_reaches_max_deliver_does_not_keep_an_idle_consumer() -> None:
    """The other message stays in the redelivery queue, and gets no further ack wait."""
    builder = TraceBuilder()
    builder.create()
    for _ in range(2):
        builder.publish("%.a")
    put_consumer(builder, "C", ack_wait=410 * MILLISECOND, max_deliver=2, inactive_threshold=170 * MILLISECOND)
    for batch in (2, 1):
        builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": batch})
        builder.wait(700)
    assert_agreement(builder)


@pytest.mark.req("CON-INA-001")
@pytest.mark.parametrize(("old", "new"), [(260, 3_000), (3_000, 260)])
def test_queued_redelivery_keeps_an_idle_consumer_for_the_updated_ack_wait(old: int, new: int) -> None:
    """The ack wait at the time of the inactivity check counts, and not the one when the message was queued."""
    builder = TraceBuilder()
    builder.create()
    builder.publish("%.a")
    put_consumer(builder, "C", ack_wait=old * MILLISECOND, inactive_threshold=5_000 * MILLISECOND)
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 1})
    builder.wait(old + 100)
    put_consumer(builder, "C", ack_wait=new * MILLISECOND, inactive_threshold=5_000 * MILLISECOND)
    assert_agreement(builder)


@pytest.mark.req("STR-CFG-028", "CON-CFG-022")
@pytest.mark.parametrize("setting", ["max_ack_pending", "inactive_threshold"])
@pytest.mark.parametrize("own", [0, -3])
def test_a_consumer_inherits_a_negative_limit_unchanged(setting: str, own: int) -> None:
    """Only the consumer's own value is normalised. An ephemeral consumer is still deleted after 5 s."""
    builder = TraceBuilder()
    builder.create(consumer_limits={setting: -2})
    builder.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": {"name": "C", setting: own}})
    builder.wait(7_000)
    builder.publish("%.a")
    assert_agreement(builder)


def test_a_direct_get_may_select_a_subject_that_starts_with_a_symbol() -> None:
    """The subject's first token need not look like the name of a consumer."""
    builder = TraceBuilder()
    builder.create(allow_direct=True)
    builder.ask("DIRECT.GET.%S.$KV.a")
    assert_agreement(builder)


@pytest.mark.req("STR-EXP-004", "STR-FST-007")
@pytest.mark.parametrize("pattern", ["%..a", "%.>.a"])
@pytest.mark.parametrize("expected", [{}, *({"Nats-Expected-Last-Subject-Sequence": seq} for seq in "01")])
def test_a_malformed_expected_subject_is_judged_in_a_fast_batch(pattern: str, expected: dict[str, str]) -> None:
    """The pattern matches no message. A rejected message still advances the batch sequence."""
    builder = TraceBuilder()
    builder.create(allow_batched=True)
    builder.publish_fast("%.a", "", "b.10.ok.1.0")
    builder.publish("%.a", headers={"Nats-Expected-Last-Subject-Sequence-Subject": pattern, **expected})
    builder.steps[-1] = replace(builder.steps[-1], lane="fast.b.10.ok.2.1.$FI")
    builder.publish_fast("%.a", "", "b.10.ok.3.2")
    assert_agreement(builder)


@pytest.mark.req("CON-ACK-009")
@pytest.mark.parametrize(("batch", "body"), [(2, '{"idle_heartbeat":5}'), (1, '{"batch":"x"}')])
def test_a_next_ack_counts_although_its_pull_request_is_refused(batch: int, body: str) -> None:
    """The judge applies the ack and continues, whether or not the ack unblocks another request."""
    builder = TraceBuilder()
    builder.create()
    builder.publish("%.a")
    put_consumer(builder, "C", max_ack_pending=1)
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": batch})
    builder.ack("%S.C", 0, f"+NXT {body}")
    builder.publish("%.a")
    comparison = Comparison(builder.trace())
    assert (comparison.decide().failure, comparison.stopped_by) == ("", "")


@pytest.mark.req("STR-BAT-006", "STR-BAT-012", "STR-SCH-008")
def test_any_batch_of_schedules_and_cancellations_gets_the_error_of_its_first_invalid_message() -> None:
    """Every order of four messages is tried, in which each one writes, schedules or cancels the same subject."""
    kinds: list[tuple[str, dict[str, str]]] = [
        ("%.a", {}),
        ("%.a", {"Nats-Schedule": "0 0 0 29 2 *", "Nats-Schedule-Target": "%.t"}),
        ("%.b", {"Nats-Schedule-Next": "purge", "Nats-Scheduler": "%.a"}),
    ]
    for batch in product(kinds, repeat=4):
        builder = TraceBuilder()
        builder.create(allow_atomic=True, allow_msg_schedules=True)
        for seq, (subject, headers) in enumerate(batch, 1):
            commit = {"Nats-Batch-Commit": "1"} if seq == len(batch) else {}
            builder.publish(subject, headers={"Nats-Batch-Id": "b", "Nats-Batch-Sequence": str(seq)} | headers | commit)
        assert_agreement(builder)


@pytest.mark.req("STR-SDM-003")
def test_expired_message_that_a_marker_evicts_leaves_no_marker() -> None:
    """Two messages expire in one check, and the marker of the first one exceeds ``max_bytes``."""
    builder = TraceBuilder()
    builder.create(storage="memory", max_bytes=60, max_age=SECOND, subject_delete_marker_ttl=SECOND)
    for token in "abc":
        builder.publish(f"%.{token}", "x")
    assert_agreement(builder)


@pytest.mark.req("CON-DLV-010")
def test_redelivery_that_exceeds_the_only_request_moves_to_the_back() -> None:
    """The next request receives the second message first."""
    builder = TraceBuilder()
    builder.create()
    put_consumer(builder, "C", ack_wait=SECOND)
    for _ in range(2):
        builder.publish("%.a")
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 2})
    builder.wait(1_500)
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"max_bytes": 10})
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 1})
    assert_agreement(builder)


@pytest.mark.req("CON-DLV-010", "CON-PAU-004")
def test_clearing_a_pause_that_has_ended_rotates_redeliveries_as_in_the_reference() -> None:
    """Any change of ``pause_until`` makes the server offer a redelivery, which the waiting request may not take."""
    builder = TraceBuilder()
    builder.create()
    overflow: dict[str, Json] = {"priority_policy": "overflow", "priority_groups": ["g"]}
    put_consumer(builder, "C", ack_wait=SECOND, pause_until="2020-01-01T00:00:00Z", **overflow)
    builder.publish("%.a")
    builder.publish("%.a")
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 2, "group": "g"})
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 1, "group": "g", "min_pending": 2})
    builder.wait(1200)
    builder.ask("CONSUMER.PAUSE.%S.C", {})
    builder.publish("%.a")
    assert_agreement(builder)


@pytest.mark.req("STR-TRF-006", "STR-MIR-014")
@pytest.mark.parametrize("name", ["empty-token-after-consumer-deletion", "mirror-first-seq-after-restart"])
def test_core_and_reference_agree_on_a_trace_that_a_search_found(name: str) -> None:
    """The core removed a message that another consumer needed, and the reference's mirror did not skip a purge."""
    comparison = Comparison(read(Path(__file__).with_name("found") / f"reference-{name}.json"))
    assert (comparison.decide().failure, comparison.stopped_by) == ("", "")


@pytest.mark.req("CON-INA-001")
def test_waiting_request_restarts_the_idle_time_if_an_ack_wait_ends_as_its_message_expires() -> None:
    """The consumer's timer is due, although the expiry has just removed its reason."""
    found = read(Path(__file__).with_name("found") / "reference-ack-wait-at-expiry-with-waiting-request.json")
    comparison = Comparison(found)
    assert (comparison.decide().failure, comparison.stopped_by) == ("", "")


@pytest.mark.req("STR-DIR-004", "STR-DIR-008")
def test_direct_get_of_a_last_message_with_a_negative_batch_is_no_conflict() -> None:
    """Only a positive batch conflicts with ``last_by_subj``."""
    found = read(Path(__file__).with_name("found") / "reference-last-by-subject-with-negative-batch.json")
    comparison = Comparison(found)
    assert (comparison.decide().failure, comparison.stopped_by) == ("", "")


@pytest.mark.parametrize("path", sorted(Path(__file__).parent.glob("found/race-*.json")), ids=lambda path: path.stem)
def test_core_and_reference_agree_where_nats_server_depends_on_timing(path: Path) -> None:
    """docs/lists/nats-server-bugs.md describes each of these traces."""
    assert Comparison(read(path)).decide().failure == ""


def test_mirror_expires_its_own_message_before_it_copies_the_marker() -> None:
    """Both streams expire the message at the same time, so the republished marker has no previous sequence."""
    found = read(Path(__file__).with_name("found") / "reference-marker-while-mirror-expires.json")
    comparison = Comparison(found)
    assert (comparison.decide().failure, comparison.stopped_by) == ("", "")


def test_judge_stops_before_it_compares_the_republished_timestamp_of_a_late_copy() -> None:
    """The server's source connects at its next retry, but the reference copies as soon as the origin allows it."""
    builder = TraceBuilder()
    builder.subscribe("r%.>")
    builder.create(consumer_limits={"max_ack_pending": 1})
    builder.publish("%.a")
    builder.ask("STREAM.CREATE.%C", {"name": "%C", "republish": {"dest": "r%.>"}, "sources": [{"name": "%S"}]})
    builder.update()
    comparison = Comparison(builder.trace())
    assert (comparison.decide().failure, comparison.stopped_by) == ("", "the timestamp of a late copy")


@pytest.mark.req("STR-BAT-014")
@pytest.mark.parametrize("subjects", ["ab", "bb", "ba"])
def test_batch_that_exceeds_several_limits_gets_the_error_of_the_reference(subjects: str) -> None:
    """The earlier messages of the batch count towards every limit, even if the last one alone exceeds another."""
    for max_msgs, max_bytes, per_subject in product((1, 2, 3), (160, 200, 400), (0, 1, 2)):
        builder = TraceBuilder()
        limits = {"max_msgs": max_msgs, "max_bytes": max_bytes, "max_msgs_per_subject": per_subject}
        builder.create(
            storage="file", allow_atomic=True, discard="new", discard_new_per_subject=per_subject > 0, **limits
        )
        builder.publish("%.b", "")
        for seq, subject in enumerate(subjects, 1):
            commit = {"Nats-Batch-Commit": "1"} if seq == len(subjects) else {}
            builder.publish(f"%.{subject}", headers={"Nats-Batch-Id": "b24", "Nats-Batch-Sequence": str(seq), **commit})
        assert_agreement(builder)


@pytest.mark.parametrize(("second", "stopped_by"), [("p%.S.C", "a queue group"), ("p%.S.D", "")])
def test_judge_stops_only_if_two_members_of_a_queue_group_share_a_subject(second: str, stopped_by: str) -> None:
    """A server may deliver to either member, so the reference cannot predict which one receives a message."""
    builder = TraceBuilder()
    for subject in ("p%.S.C", second):
        builder.subscribe(subject, "q")
    comparison = Comparison(builder.trace())
    assert (comparison.decide().failure, comparison.stopped_by) == ("", stopped_by)


@pytest.mark.parametrize("limits", [{}, {"max_msgs": 1}, {"retention": "interest"}])
@pytest.mark.parametrize("ack_policy", ["none", "explicit"])
def test_waiting_pull_request_is_served_after_a_new_source_has_copied_its_backlog(
    limits: dict[str, Json], ack_policy: str
) -> None:
    """The pending count of the first delivery includes the other copies."""
    builder = TraceBuilder()
    builder.create("%T", subjects=["t%"])
    for _ in range(3):
        builder.publish("t%")
    builder.create(**limits)
    put_consumer(builder, "C", ack_policy=ack_policy)
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 2})
    builder.update(sources=[{"name": "%T"}], **limits)
    assert_agreement(builder)


@pytest.mark.req("STR-MIR-015")
@pytest.mark.parametrize("retention", ["interest", "workqueue"])
@pytest.mark.parametrize("then", ["wait", "restart", "copy again", "remove the limit"])
def test_consumer_of_a_lost_source_is_deleted_after_the_inherited_threshold(retention: str, then: str) -> None:
    """A restart loses the memory stream, so its durable consumer on the origin has no subscriber."""
    builder, copy = TraceBuilder(), {"name": "%C", "storage": "memory", "sources": [{"name": "%S"}]}
    builder.create(storage="file", retention=retention, consumer_limits={"inactive_threshold": 5 * SECOND})
    builder.ask("STREAM.CREATE.%C", copy)
    builder.restart()
    builder.publish("%.a")
    if then == "restart":
        builder.restart()
    elif then == "copy again":
        builder.ask("STREAM.CREATE.%C", copy)
    elif then == "remove the limit":
        builder.update(storage="file", retention=retention)
    builder.wait(7000)
    builder.publish("%.a")
    assert_agreement(builder)


@pytest.mark.parametrize(("year", "stops"), [(2020, False), (2090, True)])
def test_judge_stops_at_a_refused_first_copy_only_if_the_start_time_is_in_the_future(year: int, *, stops: bool) -> None:
    """Which messages such a source skips depends on the time of its retry."""
    builder, source = TraceBuilder(), {"name": "%S", "opt_start_time": f"{year}-01-01T00:00:00Z"}
    builder.create(max_msgs=1)
    builder.ask("STREAM.CREATE.%C", {"name": "%C", "max_msg_size": 150, "sources": [source]})
    builder.publish("%.a", "x" * 200)
    builder.publish("%.a")
    comparison = Comparison(builder.trace())
    assert (comparison.decide().failure, bool(comparison.stopped_by)) == ("", stops)


def test_judge_waits_for_the_ack_of_a_repeated_sequence_from_a_recreated_origin() -> None:
    """The source copies sequence 1 of both origins, so its position alone does not show the second copy."""
    found = read(Path(__file__).with_name("found") / "reference-same-sequence-from-recreated-origin.json")
    comparison = Comparison(found)
    assert (comparison.decide().failure, comparison.stopped_by, comparison.seen["copied"]) == ("", "", 2)


@pytest.mark.parametrize("count", [2, 3])
def test_several_bad_filters_give_the_error_of_the_first_one(count: int) -> None:
    """The server checks each filter in turn: first that it is valid, and then that no other filter contains it."""
    assert_agreement(create_with_bad_filters(count))


@pytest.mark.parametrize(
    ("name", "race"),
    [
        ("schedule-fires-as-message-expires", "a race between a schedule and an expiry"),
        ("marker-copied-at-redelivery", "a race between a copy and a consumer's timer"),
    ],
)
def test_judge_stops_if_two_timers_of_one_instant_fire_in_the_other_order(name: str, race: str) -> None:
    """No rule orders these timers, which run in separate goroutines in nats-server."""
    comparison = Comparison(read(Path(__file__).with_name("found") / f"reference-{name}.json"))
    assert (comparison.decide().failure, comparison.stopped_by) == ("", race)


def test_judge_stops_if_the_origin_of_a_stuck_mirror_gets_interest_retention() -> None:
    """The server has already sent the refused message to the mirror, but the reference sends one message at a time."""
    comparison = Comparison(
        read(Path(__file__).with_name("found") / "reference-stuck-mirror-of-new-interest-stream.json")
    )
    assert (comparison.decide().failure, comparison.stopped_by) == ("", "the acks of a stuck mirror or source")


def test_judge_continues_if_the_order_of_two_timers_has_no_effect() -> None:
    """Each firing of the schedule coincides with the expiry of the previous message, but nothing is republished."""
    builder = TraceBuilder()
    builder.create(allow_msg_schedules=True, allow_msg_ttl=True)
    schedule = {"Nats-Schedule": "@every 1s", "Nats-Schedule-Target": "%.a", "Nats-Schedule-TTL": "1"}
    builder.publish("%.c", headers=schedule)
    builder.wait(3500)
    builder.publish("%.b")
    assert_agreement(builder)


def test_restart_sets_the_schedule_timer_again() -> None:
    """A schedule that is due before, during or just after a restart fires no sooner than 250 ms after the start."""
    found = read(Path(__file__).with_name("found") / "reference-schedule-due-after-restart.json")
    for due in range(1400, 2400, 50):
        trace = replace(decode(encode(found).replace("{@1910}", f"{{@{due}}}")), end=3000)
        verdict = JUDGE.decide(trace, 0)
        assert (due, verdict.failure, verdict.judged.steps) == (due, "", trace.steps)
