"""Rules for which random traces revealed differences from nats-server 2.15.4. Each test uses the shrunk trace."""

import msgspec
import pytest

from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.compare import json_body_of
from refjs.conform.traces.run import normalized_refjs_replies
from refjs.conform.traces.setup import Account, Limits
from refjs.conform.traces.trace import ARCHIVE, Setup, Upload


def error_code(trace: TraceBuilder, lane: str) -> Json:
    """Return the error code with which refjs answers a request, or None."""
    error = json_body_of(normalized_refjs_replies(trace.trace())[lane][0]).get("error")
    return error["err_code"] if isinstance(error, dict) else None


@pytest.mark.req("STR-API-011")
@pytest.mark.parametrize(("policy", "code"), [("unknown", 10025), ("all", 10185)])
def test_a_consumer_request_is_decoded_before_its_api_level_is_checked(policy: str, code: int) -> None:
    """Every other request gets 10185 first."""
    trace = TraceBuilder()
    body = {"stream_name": "%S", "config": {"deliver_policy": policy}}
    assert error_code(trace, trace.ask("CONSUMER.CREATE.%S.C", body, headers={"Nats-Required-Api-Level": "99"})) == code


@pytest.mark.req("CON-CFG-022")
@pytest.mark.parametrize(
    ("name", "after_ms", "code"), [("durable_name", 9_000, None), ("name", 4_000, None), ("name", 9_000, 10014)]
)
def test_negative_inactive_threshold_in_consumer_limits_is_ignored(name: str, after_ms: int, code: int | None) -> None:
    """A durable consumer stays, and an ephemeral one gets the default of 5 s."""
    trace = TraceBuilder()
    trace.create(consumer_limits={"inactive_threshold": -1})
    trace.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": {name: "C"}})
    trace.wait(after_ms)
    assert error_code(trace, trace.ask("CONSUMER.INFO.%S.C")) == code


@pytest.mark.req("STR-BAT-012")
@pytest.mark.parametrize(("subject", "code", "stored"), [("%.a", 10111, 0), ("%.b", None, 2)])
def test_batch_is_rejected_if_its_schedule_rolls_up_its_own_message(
    subject: str, code: int | None, stored: int
) -> None:
    """A schedule is a rollup of its subject, even without the header."""
    trace = TraceBuilder()
    trace.create(allow_atomic=True, allow_msg_schedules=True)
    trace.publish("%.a", headers={"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "1"})
    schedule = {"Nats-Schedule": "@at 2099-01-01T00:00:00Z", "Nats-Schedule-Target": "%.t"}
    commit = {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "2", "Nats-Batch-Commit": "1"}
    assert error_code(trace, trace.publish(subject, headers=commit | schedule)) == code
    info = trace.ask("STREAM.INFO.%S")
    assert json_body_of(normalized_refjs_replies(trace.trace())[info][0])["state"]["messages"] == stored


@pytest.mark.req("STR-CFG-025", "STR-RST-001")
def test_a_restored_mirror_serves_direct_gets_if_its_origin_does() -> None:
    """A restore checks the configuration against the existing streams, as a create request does."""
    trace = TraceBuilder()
    trace.create(allow_direct=True)
    mirror: Json = {"name": "%C", "storage": "file", "mirror": {"name": "%S"}}
    trace.ask("STREAM.CREATE.%C", mirror)
    archive = trace.subscribe("b%", lane=trace.lane(ARCHIVE))
    trace.ask("STREAM.SNAPSHOT.%C", {"deliver_subject": "b%"})
    trace.request_info_when_idle("%C")
    trace.ask("STREAM.DELETE.%C")
    restore = trace.ask("STREAM.RESTORE.%C", {"config": mirror, "state": {}})
    trace.add(Upload(at=trace.now, lane=trace.lane("upload"), archive=archive, restore=restore))
    info = trace.ask("STREAM.INFO.%C")
    assert json_body_of(normalized_refjs_replies(trace.trace())[info][0])["config"]["mirror_direct"] is True


@pytest.mark.req("STR-FST-007", "STR-BAT-015")
def test_fast_batch_reports_errors_in_the_order_of_an_atomic_batch() -> None:
    """A single publish would get 10071 for the expected sequence."""
    trace = TraceBuilder()
    trace.create(allow_batched=True)
    headers = {"Nats-Stream-Source": "O 1 > > a", "Nats-Expected-Last-Subject-Sequence": "1"}
    assert error_code(trace, trace.publish_fast("%.a", "x", "b.1.fail.1.2", headers=headers)) == 10227


@pytest.mark.req("STR-FST-007", "STR-BAT-015")
@pytest.mark.parametrize(
    ("header", "code"),
    [
        ({"Nats-Stream-Source": "O 1 > > a"}, None),
        ({"Nats-Expected-Last-Subject-Sequence": "7"}, None),
        ({"Nats-TTL": "0"}, 10165),
    ],
)
def test_fast_batch_duplicate_hides_only_later_header_errors(header: dict[str, str], code: int | None) -> None:
    """The ID is checked after the TTL, and before the source header and the expected sequences."""
    trace = TraceBuilder()
    trace.create(allow_batched=True, allow_msg_ttl=True)
    trace.publish("%.a", headers={"Nats-Msg-Id": "1"})
    assert (
        error_code(trace, trace.publish_fast("%.a", "x", "b.1.fail.1.2", headers={"Nats-Msg-Id": "1"} | header)) == code
    )


@pytest.mark.req("STR-FST-007", "STR-TTL-002")
def test_fast_batch_rejects_an_invalid_ttl_even_without_interest() -> None:
    """A single publish would be skipped without an error."""
    trace = TraceBuilder()
    trace.create(allow_batched=True, allow_msg_ttl=True, retention="interest")
    assert error_code(trace, trace.publish_fast("%.a", "x", "b.1.fail.1.2", headers={"Nats-TTL": "0"})) == 10165


@pytest.mark.req("CON-CFG-031")
@pytest.mark.parametrize(("first", "code"), [(0, 10157), (30_000_000_000, None)])
def test_pedantic_mode_compares_the_first_backoff_with_the_default_ack_wait(first: int, code: int | None) -> None:
    """The request has no ``ack_wait``."""
    trace = TraceBuilder()
    trace.create()
    config: Json = {"durable_name": "C", "ack_policy": "explicit", "backoff": [first]}
    body: Json = {"stream_name": "%S", "config": config, "pedantic": True}
    assert error_code(trace, trace.ask("CONSUMER.CREATE.%S.C", body)) == code


@pytest.mark.req("STR-LIM-007", "STR-BAT-014")
@pytest.mark.parametrize(("rollup", "code"), [({"Nats-Rollup": "sub"}, None), ({}, 10077)])
def test_a_batch_may_write_to_a_full_subject_only_with_a_rollup(rollup: dict[str, str], code: int | None) -> None:
    """The rule is the same as for a single publish."""
    trace = TraceBuilder()
    limits = {"discard": "new", "discard_new_per_subject": True, "max_msgs_per_subject": 1}
    trace.create(allow_atomic=True, allow_rollup_hdrs=True, **limits)
    trace.publish("%.a")
    commit = {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "1", "Nats-Batch-Commit": "1"}
    assert error_code(trace, trace.publish("%.a", headers=commit | rollup)) == code


@pytest.mark.req("CON-CFG-024")
@pytest.mark.parametrize("has_sibling", [False, True])
def test_interest_stream_keeps_messages_of_consumer_lost_in_restart(*, has_sibling: bool) -> None:
    """The consumer gets them if the application creates it again, also after the log has been replayed once more."""
    trace = TraceBuilder()
    trace.create(storage="file", retention="interest")
    config: Json = {"durable_name": "C", "ack_policy": "explicit", "mem_storage": True}
    trace.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config})
    if has_sibling:
        sibling: Json = {"durable_name": "D", "ack_policy": "explicit", "filter_subject": "%.b"}
        trace.ask("CONSUMER.CREATE.%S.D", {"stream_name": "%S", "config": sibling})
    trace.publish("%.a")
    trace.restart()
    trace.restart(kill=True)
    created = trace.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config})
    assert json_body_of(normalized_refjs_replies(trace.trace())[created][0])["num_pending"] == 1


@pytest.mark.req("CON-CFG-029", "CON-API-016")
def test_restart_removes_the_direct_consumer_of_a_mirror() -> None:
    """The mirror creates a new consumer after the restart, and the account counts only that one."""
    trace = TraceBuilder()
    trace.restart(setup=Setup(accounts=(Account(name="A"),)))
    trace.create(storage="file")
    trace.ask("STREAM.CREATE.%C", {"name": "%C", "storage": "file", "mirror": {"name": "%S"}})
    trace.wait(500)
    trace.restart()
    trace.wait(500)
    usage = trace.ask("INFO")
    assert json_body_of(normalized_refjs_replies(trace.trace())[usage][0])["consumers"] == 1


@pytest.mark.req("STR-DIR-009")
@pytest.mark.parametrize(("max_bytes", "sent"), [(-2, 1), (0, 2)])
def test_a_direct_get_with_a_negative_max_bytes_ends_after_one_message(max_bytes: int, sent: int) -> None:
    """Only 0 selects the default limit. The last reply is the end-of-batch status."""
    trace = TraceBuilder()
    trace.create(allow_direct=True)
    trace.publish("%.a")
    trace.publish("%.a")
    lane = trace.ask("DIRECT.GET.%S", {"seq": 1, "batch": 2, "max_bytes": max_bytes})
    assert len(normalized_refjs_replies(trace.trace())[lane]) == sent + 1


@pytest.mark.req("CON-MET-001")
@pytest.mark.parametrize(("payload", "metrics"), [("x", 0), ("+ACK", 1), ("+NXT", 1)])
def test_only_a_payload_that_acknowledges_a_message_is_sampled(payload: str, metrics: int) -> None:
    """An unknown payload leaves the message pending."""
    trace = TraceBuilder()
    lane = trace.subscribe("$JS.EVENT.METRIC.CONSUMER.ACK.%S.C")
    trace.create()
    config: Json = {"durable_name": "C", "ack_policy": "explicit", "sample_freq": "100"}
    trace.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config})
    trace.publish("%.a")
    trace.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 1})
    trace.ack("%S.C", 0, payload, confirmed=False)
    assert len(normalized_refjs_replies(trace.trace()).get(lane, [])) == metrics


@pytest.mark.req("STR-RST-001")
@pytest.mark.parametrize(("max_age", "code"), [(-1, 10052), (0, 10130)])
def test_a_restore_validates_its_configuration_before_it_checks_the_name(max_age: int, code: int) -> None:
    """The stream exists in both cases."""
    trace = TraceBuilder()
    trace.create()
    config: Json = {"name": "%S", "subjects": ["%.>"], "max_age": max_age}
    assert error_code(trace, trace.ask("STREAM.RESTORE.%S", {"config": config, "state": {}})) == code


@pytest.mark.req("STR-SCH-005")
def test_scheduled_message_keeps_whitespace_in_copied_headers() -> None:
    """The other header lines are copied byte for byte, so each space counts towards the stream's size."""

    def stored_bytes(value: str) -> Json:
        trace = TraceBuilder()
        trace.create(allow_msg_schedules=True)
        schedule = {"Nats-Schedule": "@at 2020-01-01T00:00:00Z", "Nats-Schedule-Target": "%.a"}
        trace.publish("%.b", headers={"Kept": value, **schedule})
        trace.wait(1_000)
        info = trace.ask("STREAM.INFO.%S")
        return json_body_of(normalized_refjs_replies(trace.trace())[info][0])["state"]["bytes"]

    assert stored_bytes("  v") == stored_bytes("vvv")


@pytest.mark.req("STR-DIR-004")
@pytest.mark.parametrize(("batch", "status"), [(-1, 204), (1, 408)])
def test_direct_get_by_last_subject_is_refused_only_with_a_positive_batch(batch: int, status: int) -> None:
    """A negative batch sends no message, and ends at once."""
    trace = TraceBuilder()
    trace.create(allow_direct=True)
    trace.publish("%.a")
    lane = trace.ask("DIRECT.GET.%S", {"last_by_subj": "%.a", "batch": batch})
    assert [f"NATS/1.0 {status}" in str(each) for each in normalized_refjs_replies(trace.trace())[lane]] == [True]


@pytest.mark.req("STR-SCH-004")
@pytest.mark.parametrize(("room", "code", "last_seq"), [(0, 10054, 0), (18, None, 1)])
def test_added_rollup_header_counts_towards_max_msg_size_without_interest(
    room: int, code: int | None, last_seq: int
) -> None:
    """An interest stream would not store the schedule, but a rejected message does not use up a sequence."""
    block = "NATS/1.0\r\nNats-Schedule: @hourly\r\nNats-Schedule-Target: t\r\n\r\n"
    trace = TraceBuilder()
    limit = len(block) + room
    trace.create(subjects=["%.a", "t"], retention="interest", allow_msg_schedules=True, max_msg_size=limit)
    lane = trace.publish("%.a", "", headers={"Nats-Schedule": "@hourly", "Nats-Schedule-Target": "t"})
    info = trace.ask("STREAM.INFO.%S")
    assert error_code(trace, lane) == code
    assert json_body_of(normalized_refjs_replies(trace.trace())[info][0])["state"]["last_seq"] == last_seq


@pytest.mark.req("STR-SCH-008")
@pytest.mark.parametrize(("is_schedule", "code"), [(False, 10212), (True, None)])
def test_batch_can_cancel_its_own_message_only_if_that_is_a_schedule(*, is_schedule: bool, code: int | None) -> None:
    """The earlier message of the batch counts as the last message on its subject."""
    trace = TraceBuilder()
    trace.create(allow_atomic=True, allow_msg_schedules=True)
    schedule = {"Nats-Schedule": "@at 2099-01-01T00:00:00Z", "Nats-Schedule-Target": "%.t"} if is_schedule else {}
    trace.publish("%.a", headers={"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "1"} | schedule)
    commit = {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "2", "Nats-Batch-Commit": "1"}
    cancel = {"Nats-Schedule-Next": "purge", "Nats-Scheduler": "%.a"}
    assert error_code(trace, trace.publish("%.b", headers=commit | cancel)) == code


def limit_storage(trace: TraceBuilder, max_storage: int) -> None:
    """Restart the server with one account, which may store ``max_storage`` bytes in files."""
    accounts = [{"name": "A", "limits": {"max_storage": max_storage}}]
    trace.restart(setup=msgspec.convert({"accounts": accounts}, Setup))


@pytest.mark.req("STR-FST-007", "STR-FST-011")
def test_fast_batch_message_above_the_account_limit_gets_a_batch_error() -> None:
    """A plain error would not tell the publisher which message was refused, and would leave a gap in the batch."""
    trace = TraceBuilder()
    limit_storage(trace, 60)
    trace.create(storage="file", allow_batched=True)
    trace.publish_fast("%.a", "x", "b.10.ok.1.0")
    lane = trace.publish_fast("%.a", "x", "b.10.ok.2.1")
    [reply] = map(json_body_of, normalized_refjs_replies(trace.trace())[lane])
    assert (reply["type"], reply["seq"], reply["error"]["err_code"]) == ("err", 2, 10002)


@pytest.mark.req("STR-SCH-004")
@pytest.mark.parametrize(("max_storage", "code"), [(130, 10002), (140, None)])
def test_added_rollup_header_counts_towards_the_account_limit(max_storage: int, code: int | None) -> None:
    """The schedule takes 119 bytes as it is published, and 137 as it is stored."""
    trace = TraceBuilder()
    limit_storage(trace, max_storage)
    trace.create(storage="file", allow_msg_schedules=True)
    lane = trace.publish("%.a", headers={"Nats-Schedule": "@hourly", "Nats-Schedule-Target": "%.t"})
    assert error_code(trace, lane) == code


@pytest.mark.req("CON-PRG-003")
def test_purge_with_an_inner_full_wildcard_leaves_no_skipped_message_pending() -> None:
    """Such a filter removes nothing, but it moves the consumer as if it ended at the ``>``."""
    trace = TraceBuilder()
    trace.create()
    trace.publish("%.b")
    trace.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": {"name": "C", "filter_subject": "%.b"}})
    trace.ask("STREAM.PURGE.%S", {"filter": "%.>.a"})
    lane = trace.ask("CONSUMER.INFO.%S.C")
    assert json_body_of(normalized_refjs_replies(trace.trace())[lane][0])["num_pending"] == 0


@pytest.mark.req("STR-MIR-007", "STR-MIR-011")
@pytest.mark.parametrize(("window", "is_duplicate"), [(3600 * 10**9, True), (0, False)])
def test_promoted_mirror_drops_duplicates_of_the_messages_that_it_copied(window: int, *, is_duplicate: bool) -> None:
    """A publisher that fails over to the former mirror can retry safely, also after a restart."""
    trace = TraceBuilder()
    trace.create(storage="file")
    trace.publish("%.a", headers={"Nats-Msg-Id": "1"})
    config: dict[str, Json] = {"name": "%C", "storage": "file"}
    trace.ask("STREAM.CREATE.%C", {**config, "duplicate_window": window, "mirror": {"name": "%S"}})
    trace.wait(500)
    trace.ask("STREAM.UPDATE.%C", {**config, "duplicate_window": 3600 * 10**9, "subjects": ["c%"]})
    trace.restart(kill=True)
    retried = trace.publish("c%", headers={"Nats-Msg-Id": "1"})
    assert json_body_of(normalized_refjs_replies(trace.trace())[retried][0]).get("duplicate", False) is is_duplicate


@pytest.mark.req("STR-ACC-002", "STR-SEQ-002")
@pytest.mark.parametrize(("subject", "batch", "code"), [("%.a", "", 10002), ("%.b", "", None), ("%.b", "b", 10002)])
def test_account_limit_spares_a_single_message_without_interest(subject: str, batch: str, code: int | None) -> None:
    """A standalone server drops such a message before it checks the limit, unless it is in an atomic batch."""
    commit = {"Nats-Batch-Id": batch, "Nats-Batch-Sequence": "1", "Nats-Batch-Commit": "1"} if batch else {}
    trace = TraceBuilder()
    trace.restart(setup=Setup(accounts=(Account(name="A", limits=Limits(max_storage=100)),)))
    trace.create(storage="file", retention="interest", allow_atomic=True)
    trace.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": {"filter_subject": "%.a"}})
    assert error_code(trace, trace.publish(subject, text="x" * 500, headers=commit)) == code


@pytest.mark.req("CON-CFG-032")
@pytest.mark.parametrize(
    ("fault", "code"),
    [
        ({"max_deliver": 1, "backoff": [10**9, 10**9]}, 10116),
        ({"rate_limit_bps": 8}, 10086),
        ({"sample_freq": "x"}, 10121),
    ],
)
def test_account_limit_for_ack_pending_is_checked_with_the_stream_limits(fault: dict[str, Json], code: int) -> None:
    """The delivery settings are checked before the limit, and the remaining settings after it."""
    trace = TraceBuilder()
    trace.restart(setup=Setup(accounts=(Account(name="A", limits=Limits(max_ack_pending=2)),)))
    trace.create()
    config: Json = {"ack_policy": "explicit", "max_ack_pending": 3, **fault}
    assert error_code(trace, trace.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config})) == code


@pytest.mark.req("STR-RST-001")
@pytest.mark.parametrize(("max_bytes", "code"), [(1000, None), (1001, 10122)])
def test_a_restore_above_the_account_limit_is_refused_before_the_upload(max_bytes: int, code: int | None) -> None:
    """The account allows 1,000 bytes for one stream."""
    trace = TraceBuilder()
    trace.restart(setup=Setup(accounts=(Account(name="A", limits=Limits(storage_max_stream_bytes=1000)),)))
    config: Json = {"name": "%S", "storage": "file", "max_bytes": max_bytes}
    assert error_code(trace, trace.ask("STREAM.RESTORE.%S", {"config": config})) == code


@pytest.mark.req("STR-SDM-004")
def test_a_sourced_message_gets_at_least_the_delete_marker_ttl() -> None:
    """The message outlives its own TTL of one second."""
    trace = TraceBuilder()
    trace.create(allow_msg_ttl=True)
    trace.ask("STREAM.CREATE.%C", {"name": "%C", "subject_delete_marker_ttl": 10**10, "sources": [{"name": "%S"}]})
    trace.wait(400)
    trace.publish("%.a", "x", headers={"Nats-TTL": "1"})
    trace.wait(2000)
    assert error_code(trace, trace.ask("STREAM.MSG.GET.%C", {"seq": 1})) is None


@pytest.mark.req("STR-ACC-002")
def test_a_counter_total_counts_towards_the_account_limit() -> None:
    """The increment has no payload, but the stored message has a total of 100 digits."""
    trace = TraceBuilder()
    limit_storage(trace, 220)
    trace.create(storage="file", allow_msg_counter=True)
    assert error_code(trace, trace.publish("%.a", "", headers={"Nats-Incr": "9" * 100})) == 10002


@pytest.mark.req("STR-ACC-002")
@pytest.mark.parametrize("origin", [{}, {"Nats-Stream-Source": "S 1 > > a"}])
def test_an_invalid_increment_is_refused_in_an_account_with_a_storage_limit(origin: dict[str, str]) -> None:
    """The limit is checked before the increment is validated, and must not try to add it."""
    trace = TraceBuilder()
    limit_storage(trace, 1000)
    trace.create(storage="file", allow_msg_counter=True)
    assert error_code(trace, trace.publish("%.a", "", headers={"Nats-Incr": "1.5", **origin})) == 10171


@pytest.mark.req("STR-CFG-003")
@pytest.mark.parametrize(
    ("second", "description"), [("%.>.a", 'subject "%.x.*" overlaps with "%.>.a"'), ("%.>.a.b", "invalid subject")]
)
def test_an_overlap_with_a_later_invalid_subject_is_reported_first(second: str, description: str) -> None:
    """The subjects are checked in order, and each is compared with all later ones."""
    trace = TraceBuilder()
    lane = trace.ask("STREAM.CREATE.%S", {"name": "%S", "subjects": ["%.x.*", second]})
    error = json_body_of(normalized_refjs_replies(trace.trace())[lane][0])["error"]
    assert error == {"code": 500, "err_code": 10052, "description": description}


@pytest.mark.req("STR-SCH-005")
def test_a_schedule_does_not_fire_in_a_sealed_stream() -> None:
    """A sealed stream never changes."""
    trace = TraceBuilder()
    trace.create(allow_msg_schedules=True)
    trace.publish("%.a", headers={"Nats-Schedule": "@every 1s", "Nats-Schedule-Target": "%.x.a"})
    sealed: Json = {"name": "%S", "subjects": ["%.>"], "storage": "memory", "allow_msg_schedules": True, "sealed": True}
    updated = trace.ask("STREAM.UPDATE.%S", sealed)
    trace.wait(2_500)
    fired = trace.ask("STREAM.MSG.GET.%S", {"seq": 2})
    assert [error_code(trace, updated), error_code(trace, fired)] == [None, 10037]
