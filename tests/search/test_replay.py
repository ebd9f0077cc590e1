"""Damage after the last checkpoint of a standalone stream costs no more than the manual promises."""

from pathlib import Path

import pytest

from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import random_trace
from refjs.conform.traces import trace
from refjs.conform.traces.builder import TraceBuilder
from tests.search import replay


def _assert_passes(played: trace.Trace) -> None:
    verdict = replay.decide(played, 0)
    assert verdict.failure == ""
    assert "damage" in verdict.features


@pytest.mark.req("STR-SEQ-004")
@pytest.mark.parametrize("option", [Option.COPIES, Option.CONSUMERS, Option.HEADERS])
def test_generated_traces_lose_only_the_damaged_entry(option: Option) -> None:
    """``make search`` gives the same judge new traces."""
    verdicts = [replay.decide(random_trace(0, number, {**replay.FIXED, option: True}), number) for number in range(10)]
    assert [each.failure for each in verdicts if each.failure] == []
    assert any("damage" in each.features for each in verdicts)


@pytest.mark.parametrize("path", sorted(Path(__file__).parent.glob("found/replay-*.json")), ids=lambda path: path.stem)
def test_trace_that_once_failed_loses_only_the_damaged_entry(path: Path) -> None:
    """Each file is named after the entry whose damage caused the failure."""
    _assert_passes(trace.read(path))


def test_lost_message_causes_no_extra_delete_marker() -> None:
    """Without the second message, the expiry of the first would leave a marker at the sequence of the third."""
    builder = TraceBuilder()
    builder.create(storage="file", allow_msg_ttl=True, subject_delete_marker_ttl=10**9)
    builder.publish("%.a", headers={"Nats-TTL": "1"})
    builder.publish("%.a")
    builder.wait(1500)
    builder.publish("%.b")
    _assert_passes(builder.trace())


@pytest.mark.req("CON-ACK-016")
@pytest.mark.parametrize("retention", ["limits", "interest"])
@pytest.mark.parametrize("ack", ["+ACK", "+TERM"])
def test_late_ack_does_not_count_if_the_exhaustion_of_its_message_is_lost(retention: str, ack: str) -> None:
    """The consumer has ignored the ack, so the replay must not let it skip the message."""
    builder = TraceBuilder()
    builder.create(storage="file", retention=retention)
    config = {"durable_name": "C", "ack_policy": "all", "max_deliver": 1}
    builder.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config})
    builder.publish("%.a")
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 1}, kind="pull")
    builder.ack("%S.C", 0, "-NAK")
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 1}, kind="pull")
    builder.ack("%S.C", 0, ack)
    _assert_passes(builder.trace())


@pytest.mark.req("STR-CTR-001")
@pytest.mark.parametrize("max_bytes", [-1, 380])
def test_lost_increment_changes_no_later_total(max_bytes: int) -> None:
    """Without the second increment, each later total would have 21 digits, and only three would fit into 380 bytes."""
    builder = TraceBuilder()
    builder.create(storage="file", allow_msg_counter=True, max_bytes=max_bytes)
    for increment in (10**20, -(10**20), 1, 1, 1, 1):
        builder.publish("%.a", headers={"Nats-Incr": str(increment)})
    _assert_passes(builder.trace())


def test_purge_that_keeps_a_returned_message_loses_no_other() -> None:
    """Without the deletion, the purge would keep the second message instead of the first."""
    builder = TraceBuilder()
    builder.create(storage="file", max_msgs_per_subject=1)
    builder.publish("%.b")
    builder.publish("%.a")
    builder.ask("STREAM.MSG.DELETE.%S", {"seq": 2, "no_erase": True})
    builder.ask("STREAM.PURGE.%S", {"keep": 1})
    builder.publish("%.a")
    _assert_passes(builder.trace())
