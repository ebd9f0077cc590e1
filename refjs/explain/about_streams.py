"""Explains what happened to a stream, to one of its messages, or to a message ID."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Final

from refjs.explain.about_consumers import ConsumerState
from refjs.explain.phrases import code, describe_duration, format_count, join_first_few, text
from refjs.explain.record import Decision
from refjs.explain.recorder import Recorder
from refjs.explain.servers import StreamView
from refjs.stream.search import next_matching
from refjs.types.config import Retention
from refjs.types.records import SourceInfo
from refjs.types.units import Seq

_CONSUMERS_MAX: Final = 20
"""The number of consumers whose view of a message is explained, unless the question names a consumer."""
_LOSSES: Final = ("fault", "rejected", "duplicate", "no_interest", "request_failed", "short_duration")


def explain_missing_stream(recorder: Recorder, account: str, stream: str) -> list[Decision]:
    """Return why a stream does not exist, or an empty list if the record has never seen the stream."""
    past = recorder.record.stream_decisions(account, stream)
    latest = {each.cause: each for each in past}
    if "stream_deleted" in latest:
        return [latest["stream_deleted"]]
    created = latest.get("memory_stream_created")
    restarts = recorder.record.select_decisions(lambda each: each.cause == "restarted")
    if created is not None and restarts and restarts[-1].serial > created.serial:
        said = f"Stream {code(stream)} had memory storage, so it was lost when the server restarted."
        return [Decision("lost_in_restart", said, "STR-SEQ-004", "Use file storage.", restarts[-1].at)]
    if "file_stream_created" in latest:
        lost = _explain_power_failure(recorder, latest["file_stream_created"], f"Stream {code(stream)}")
        if lost:
            return lost
    return [latest[cause] for cause in ("request_failed", "not_found") if cause in latest]


def _explain_power_failure(recorder: Recorder, write: Decision, what: str) -> list[Decision]:
    """Blame the first power failure after ``write``, if there was one, for the loss of ``what``."""
    failures = recorder.record.select_decisions(
        lambda each: each.cause == "power_failure" and each.serial > write.serial
    )
    return [replace(each, text=f"{what} was lost. {each.text}") for each in failures[:1]]


def explain_stream(recorder: Recorder, account: str, view: StreamView) -> list[Decision]:
    """Return a stream's outage, its latest rejection and removal of each kind, and why it keeps its messages."""
    found = recorder.servers.explain_stream_outage(view)
    latest = {each.cause: each for each in recorder.record.stream_decisions(account, view.config.name)}
    losses = [each for cause, each in latest.items() if cause in _LOSSES or cause.startswith("removed_")]
    found += sorted(losses, key=lambda each: -each.serial)
    if view.host is None:
        return found
    info = view.host.info()
    origins = [each for each in (info.mirror, *info.sources) if each is not None]
    found[:0] = [each for origin in origins for each in _explain_not_copied(recorder, account, view, origin)]
    if not info.state.last_seq:
        inputs = [f"publishes on {code(each)}" for each in view.config.subjects]
        inputs += [f"copies from stream {code(each.source.name)}" for each in origins]
        said = f"Stream {code(view.config.name)} has never stored a message. It accepts {join_first_few(inputs)}."
        change = "Explain the subject of a publish to see where it went."
        return [*found, Decision("never_stored", said, "STR-PUB-001", change)]
    return [*found, _explain_retention(view, f"holds {format_count(info.state.messages, 'message')}")]


def _explain_not_copied(recorder: Recorder, account: str, view: StreamView, origin: SourceInfo) -> list[Decision]:
    """Return why a mirror or a source copies nothing from ``origin``, or an empty list if nothing prevents it."""
    source, name = origin.source, code(view.config.name)
    if origin.error:
        error = json.loads(origin.error)
        said = f"Stream {name} cannot copy from {code(source.name)}: {text(error.get('description', origin.error))}."
        return [Decision("origin_unavailable", said, "STR-MIR-006", "Create the origin stream, or correct its name.")]
    other = None if source.external else recorder.servers.stream(account, source.name)
    if other is None or other.host is None or origin.seq:
        return []
    store = other.host.replica.stream.store
    patterns = [each.src for each in source.subject_transforms] or [source.filter_subject]
    filters = [each.encode() or b">" for each in patterns]
    if not len(store) or next_matching(store, filters, 0) is not None:
        return []
    said = (
        f"Stream {name} copies nothing from {code(source.name)}, because its filter "
        f"({join_first_few(map(code, filters))}) "
        f"matches none of the subjects there ({join_first_few(map(code, store.subjects.values))})."
    )
    change = "Correct the `filter_subject`, or the `src` of the subject transforms, which is also a filter."
    return [Decision("origin_filtered", said, "STR-SRC-001", change)]


def _explain_retention(view: StreamView, holds: str) -> Decision:
    config = view.config
    said = f"Stream {code(config.name)} {holds}. "
    if config.retention is not Retention.LIMITS:
        is_queue = config.retention is Retention.WORK_QUEUE
        said += f"It keeps a message until {'a consumer' if is_queue else 'every interested consumer'} acknowledges it."
        return Decision("retained", said, "STR-RET-001" if is_queue else "STR-RET-005", "Acknowledge the message.")
    said += "With `limits` retention, an ack removes nothing. "
    limits = [f"`max_age` ({describe_duration(config.max_age)})"] if config.max_age else []
    sizes = {
        "max_msgs": config.max_msgs,
        "max_bytes": config.max_bytes,
        "max_msgs_per_subject": config.max_msgs_per_subject,
    }
    limits += [f"`{name}` ({value:,})" for name, value in sizes.items() if value > 0]
    said += f"Messages stay until {' or '.join(limits)} is reached." if limits else "The stream has no limit."
    return Decision("retained", said, "STR-LIM-001", "Set a limit, or use `workqueue` or `interest` retention.")


def explain_message(recorder: Recorder, account: str, view: StreamView, seq: Seq, consumer: str) -> list[Decision]:
    """Return where the message at ``seq`` is, and what each consumer, or the named consumer, has done with it."""
    found, host = recorder.servers.explain_stream_outage(view), view.host
    if host is None:
        return found
    store, name = host.replica.stream.store, code(view.config.name)
    message = store.get(seq)
    if message is not None:
        consumers = [each for each in host.replica.consumers.values() if consumer in ("", each.name)]
        consumers.sort(key=lambda each: not each.wants(message.subject))
        for each in consumers[:_CONSUMERS_MAX]:
            found += ConsumerState(recorder, host, each).explain_message(seq, message.subject)
        if not host.replica.consumers:
            found.append(
                Decision("no_consumer", f"Stream {name} has no consumer.", "CON-POS-001", "Create a consumer.")
            )
        kept = _explain_retention(view, f"holds message {seq} on {code(message.subject)}")
        return [kept, *found] if all(each.cause in ("acked", "delivered") for each in found) else [*found, kept]
    past = [each for each in recorder.record.stream_decisions(account, view.config.name) if each.concerns(seq)]
    stored = [each for each in past if each.cause == "stored"]
    if stored and seq > store.last_seq and (lost := _explain_power_failure(recorder, stored[-1], f"Message {seq}")):
        return [*found, *lost]
    if seq > store.last_seq:
        said = f"Stream {name} has no message {seq} yet. Its last sequence is {store.last_seq}."
        return [
            *found,
            Decision("not_published", said, "STR-PUB-001", "Explain the subject to see where a publish went."),
        ]
    ends = [each for each in past if each.is_removal]
    notes = {each.cause: each for each in past if each.cause in ("terminated", "late_ack", "acked_by_later_ack")}
    said = f"Stream {name} no longer holds message {seq}, and the record does not reach back to its removal."
    return [*found, *(ends[:1] or [Decision("forgotten", said)]), *notes.values()]


def explain_msg_id(recorder: Recorder, account: str, past: list[Decision], consumer: str) -> list[Decision]:
    """Return what happened to the last publish in ``past``, which lists the publishes with one message ID."""
    last = past[-1]
    view = recorder.servers.stream(account, last.stream)
    if last.cause != "stored":
        return [last]
    found = []
    earlier = [each for each in past[:-1] if each.cause == "stored" and each.stream == last.stream]
    if earlier and view is not None:
        window, gap = view.config.duplicate_window, last.at - earlier[-1].at
        why = (
            f"the `duplicate_window` is only {describe_duration(window)}"
            if gap >= window
            else "the server had forgotten the ID"
        )
        said = (
            f"The ID `{last.msg_id}` was stored twice, "
            f"as messages {earlier[-1].seqs[0].start} and {last.seqs[0].start}. "
            f"The publishes were {describe_duration(gap)} apart, and {why}."
        )
        rule = "STR-DUP-002" if gap >= window else "STR-DUP-004"
        found.append(
            Decision("stored_twice", said, rule, "Make the `duplicate_window` longer than any retry.", last.at)
        )
    if view is None:
        return [*explain_missing_stream(recorder, account, last.stream), last]
    seq, history = last.seqs[0].start, recorder.record.stream_decisions(account, last.stream)
    is_reused = any(each.cause == "stored" and each.concerns(seq) and each.serial > last.serial for each in history)
    if is_reused and (lost := _explain_power_failure(recorder, last, f"The message with the ID `{last.msg_id}`")):
        return [*lost, last]
    return [*found, *explain_message(recorder, account, view, seq, consumer), last]
