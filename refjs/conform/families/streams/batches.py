"""Test cases for atomic and fast batches, including missing or repeated sequences and concurrent batches."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import product, starmap
from typing import Final

from refjs.conform.families.labels import label_stream_settings
from refjs.conform.families.streams.shapes import STORAGES
from refjs.conform.traces.builder import Case, Object, TraceBuilder

ATOMIC: Final[Sequence[str]] = (
    *("1!", "1 2!", "1 2 3!", "1 2 3#", "1#", "1 2#", "1x", "1 2x 3!", "1 2", "0!", "0 1!", "2!", "1 3!", "1 1!"),
    *("1 2 2!", "1 2! 3!", "1 2! 1!", "1 2! 1 2!", "1 2 1!", "-1!", "+1!", "01 2!", "x!", "!", "1 !", "1 1000!"),
    *("1 1000#", "1 2 3 4 5 6 7 8!", "1001!", "1002#", "1 0!", "1 0#", "1 2 4# 3!"),
)
"""The batch sequence numbers of each atomic batch under test.

A sequence number with the suffix ``!`` commits the batch. A sequence number with the suffix ``#`` commits the batch
without storing the final message. A sequence number with the suffix ``x`` is sent with an invalid value in the commit
header.
"""
FAST: Final[Sequence[str]] = (
    *("1.2", "1.0 2.2", "1.0 2.1 3.2", "1.0 2.1 3.3", "1.0 2.3", "1.3", "1.1", "2.1", "2.2", "0.0", "1.4", "1.0 1.4"),
    *("1.0 2.4", "1.0 1.4 2.2", "1.0 3.1 4.2", "1.0 3.2", "1.0 4.3", "1.0 2.1 2.1 3.2", "1.0 2.1 1.0", "1.0 1.0"),
    *("1.0 2.2 3.2", "1.0 2.2 1.0 2.2", "1.5", "1.x", "x.0", "1.0 2.1 3.1 4.1 5.1 6.1 7.2", "1.0 5.4 6.2"),
)
"""The messages of each fast batch under test, written as ``sequence.operation`` (STR-FST-001).

The operation codes of a fast batch are 0 for start, 1 for append, 2 for commit, 3 for end of batch, and 4 for ping.
"""
_CONFIGS: Final[Mapping[str, Object]] = {
    "plain": {},
    "short": {"max_msgs": 2},
    "full": {"max_msgs": 2, "discard": "new"},
    "last-of-each": {"max_msgs_per_subject": 1},
    "small": {"max_msg_size": 3},
    "interest": {"retention": "interest"},
}
_FULL_LIMITS: Final[Mapping[str, Object]] = {
    "messages": {"max_msgs": 4},
    "subject": {"max_msgs": 9, "max_msgs_per_subject": 3, "discard_new_per_subject": True},
}
"""Stream limits that are reached exactly by one existing message plus a batch of three messages."""
_REFUSALS: Final[Mapping[str, Mapping[str, str]]] = {
    "another-stream": {"Nats-Expected-Stream": "other"},
    "another-sequence": {"Nats-Expected-Last-Subject-Sequence": "9"},
    "ttl": {"Nats-TTL": "1h"},
    "rollup": {"Nats-Rollup": "sub"},
}
"""Headers that cause a stream with the default configuration to reject a message."""
_THIRD: Final = 3


def cases() -> Iterator[Case]:
    """Yield a case for every batch on a default stream, and for the simplest batches on other streams."""
    for number, steps in enumerate(ATOMIC):
        yield _atomic_batch_case(steps, "plain", STORAGES[number % 2])
    for number, steps in enumerate(FAST):
        for gaps in ("fail", "ok"):
            for flow in (0, 1, 2, 10):
                if flow in {1, 10} or number % 3 == 0:
                    yield _fast_batch_case(steps, gaps, flow, "plain", STORAGES[number % 2])
    for config in _CONFIGS:
        if config != "plain":
            for storage in STORAGES:
                yield _atomic_batch_case("1 2 3!", config, storage)
                yield _atomic_batch_case("1!", config, storage)
                yield _fast_batch_case("1.0 2.1 3.2", "fail", 10, config, storage)
                yield _fast_batch_case("1.0 2.1 3.2", "ok", 1, config, storage)
    for config, size in product(_FULL_LIMITS, (2, 3, 4)):
        if (config, size) != ("subject", 4):  # nats-server would store only part of the batch (STR-BAT-017).
            yield _batch_at_stream_limit_case(config, size)
    yield from starmap(_rejected_message_case, product(_REFUSALS, ("atomic", "fail", "ok")))
    yield _concurrent_batches_case()
    yield _batching_disabled_case()


def _begin_trace_with_filled_stream(config: str, storage: str, **more: bool) -> TraceBuilder:
    trace = TraceBuilder()
    trace.create(storage=storage, allow_direct=True, **_CONFIGS[config], **more)
    trace.publish("%.a", "old")
    return trace


def _add_final_check_steps(trace: TraceBuilder) -> None:
    trace.publish("%.a", "new")
    trace.request_stream_info()
    trace.ask("STREAM.MSG.GET.%S", {"seq": 2})
    trace.ask("DIRECT.GET.%S", {"last_by_subj": "%.b"})


def publish_atomic_batch_message(trace: TraceBuilder, batch: str, step: str) -> None:
    """Publish one message of an atomic batch. ``step`` uses the notation of ``ATOMIC``."""
    sequence = step.rstrip("!#x") if step != "x!" else "x"
    headers = {"Nats-Batch-Id": batch}
    if sequence:
        headers["Nats-Batch-Sequence"] = sequence
    commits = {"!": "1", "#": "eob", "x": "x"}
    if step[-1] in commits:
        headers["Nats-Batch-Commit"] = commits[step[-1]]
    trace.publish("%.b" if sequence == "2" else "%.a", f"m{sequence}", headers=headers)


def _atomic_batch_case(steps: str, config: str, storage: str) -> Case:
    trace = _begin_trace_with_filled_stream(config, storage, allow_atomic=True)
    for step in steps.split():
        publish_atomic_batch_message(trace, "b", step)
    _add_final_check_steps(trace)
    title = (
        f"An atomic batch with the sequences {steps!r} is published to a {storage} stream with "
        f"{label_stream_settings(_CONFIGS[config])}."
    )
    rules = ("STR-BAT-003", "STR-BAT-004", "STR-BAT-002", "STR-BAT-016")
    return trace.case(f"publish/batches/atomic/{steps}/{config}/{storage}", title, *rules)


def _fast_batch_case(steps: str, gaps: str, flow: int, config: str, storage: str) -> Case:
    trace = _begin_trace_with_filled_stream(config, storage, allow_batched=True)
    for step in steps.split():
        subject = "%.b" if step.startswith("2") else "%.a"
        trace.publish_fast(subject, f"m{step[0]}", f"b.{flow}.{gaps}.{step}")
    _add_final_check_steps(trace)
    title = (
        f"A fast batch with the messages {steps!r}, flow value {flow} and gap mode {gaps!r} is "
        f"published to a {storage} stream with {label_stream_settings(_CONFIGS[config])}."
    )
    rules = ("STR-FST-004", "STR-FST-005", "STR-FST-006", "STR-FST-002", "STR-FST-003")
    return trace.case(f"publish/batches/fast/{steps}/{gaps}/{flow}/{config}/{storage}", title, *rules)


def _batch_at_stream_limit_case(config: str, size: int) -> Case:
    trace = TraceBuilder()
    trace.create(allow_direct=True, allow_atomic=True, discard="new", **_FULL_LIMITS[config])
    trace.publish("%.a", "old")
    for sequence in range(1, size + 1):
        publish_atomic_batch_message(trace, "b", f"{sequence}!" if sequence == size else str(sequence))
    _add_final_check_steps(trace)
    title = (
        f"An atomic batch of {size} messages is published to a stream with discard policy new and "
        "room for three messages."
    )
    return trace.case(f"publish/batches/atomic/brim/{config}/{size}", title, "STR-BAT-002", "STR-LIM-004")


def _rejected_message_case(refusal: str, way: str) -> Case:
    """Build a case in which the second of three messages in a batch is rejected.

    ``way`` is ``atomic`` for an atomic batch, or the gap mode for a fast batch.
    """
    trace = _begin_trace_with_filled_stream("plain", "memory", allow_atomic=True, allow_batched=True)
    for sequence, headers in enumerate(({}, _REFUSALS[refusal], {}), 1):
        if way == "atomic":
            batch = {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": str(sequence)}
            commit = {"Nats-Batch-Commit": "1"} if sequence == _THIRD else {}
            trace.publish("%.b", f"m{sequence}", headers={**batch, **headers, **commit})
        else:
            trace.publish_fast("%.b", f"m{sequence}", f"b.10.{way}.{sequence}.{sequence - 1}", headers=headers)
    _add_final_check_steps(trace)
    batch_kind = "an atomic batch" if way == "atomic" else f"a fast batch with gap mode {way!r}"
    title = f"The second message of {batch_kind} is rejected because of its {next(iter(_REFUSALS[refusal]))} header."
    rule = "STR-BAT-015" if way == "atomic" else "STR-FST-006"
    return trace.case(f"publish/batches/refused/{refusal}/{way}", title, rule)


def _concurrent_batches_case() -> Case:
    trace = _begin_trace_with_filled_stream("plain", "memory", allow_atomic=True)
    for batch, step in (("b", "1"), ("c", "1"), ("c", "2"), ("b", "2!"), ("c", "3!"), ("b", "1!")):
        publish_atomic_batch_message(trace, batch, step)
    _add_final_check_steps(trace)
    return trace.case(
        "publish/batches/atomic/two", "The messages of two atomic batches are interleaved.", "STR-BAT-002"
    )


def _batching_disabled_case() -> Case:
    trace = _begin_trace_with_filled_stream("plain", "memory")
    publish_atomic_batch_message(trace, "b", "1!")
    trace.publish_fast("%.a", "f", "b.10.fail.1.2")
    trace.update(allow_atomic=True, allow_batched=True)
    publish_atomic_batch_message(trace, "b", "1")
    trace.publish_fast("%.a", "f", "b.10.fail.1.0")
    trace.update()
    publish_atomic_batch_message(trace, "b", "2!")
    trace.publish_fast("%.a", "f", "b.10.fail.2.2")
    _add_final_check_steps(trace)
    title = "An update enables batch publishing, and a second update disables it while batches are open."
    return trace.case("publish/batches/disabled", title, "STR-BAT-004", "STR-FST-003", "STR-CFG-032", "STR-CFG-033")
