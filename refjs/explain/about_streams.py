"""Explains what happened to a stream, to one of its messages, or to a message ID."""

from __future__ import annotations

from typing import Final

from refjs.explain.about_consumers import ConsumerState
from refjs.explain.phrases import code, counted, span, text
from refjs.explain.record import Decision
from refjs.explain.recorder import Recorder
from refjs.explain.servers import StreamView
from refjs.types.config import Retention
from refjs.types.units import Seq

_CONSUMERS_MAX: Final = 20
"""The number of consumers whose view of a message is explained, unless the question names a consumer."""
_CREATED: Final = ("file_stream_created", "memory_stream_created")
_LOSSES: Final = ("fault", "rejected", "duplicate", "no_interest", "request_failed", "short_duration")


def history_of(recorder: Recorder, account: str, stream: str) -> list[Decision]:
    """Return the decisions about a stream, without those about an earlier stream that had the same name."""
    found = recorder.record.select(lambda each: each.stream == stream and each.account == account)
    start = max((index for index, each in enumerate(found) if each.cause in _CREATED), default=0)
    return found[start:]


def missing_stream(recorder: Recorder, account: str, stream: str) -> list[Decision]:
    """Return why a stream does not exist, or an empty list if the record has never seen the stream."""
    past = history_of(recorder, account, stream)
    latest = {each.cause: each for each in past}
    if "stream_deleted" in latest:
        return [latest["stream_deleted"]]
    created = latest.get("memory_stream_created")
    restarts = recorder.record.select(lambda each: each.cause == "restarted")
    if created is not None and restarts and restarts[-1].serial > created.serial:
        said = f"Stream {code(stream)} had memory storage, so it was lost when the server restarted."
        return [Decision("lost_in_restart", said, "STR-SEQ-004", "Use file storage.", restarts[-1].at)]
    return [latest[cause] for cause in ("request_failed", "not_found") if cause in latest]


def about_stream(recorder: Recorder, account: str, view: StreamView) -> list[Decision]:
    """Return a stream's outage, its latest rejection and removal of each kind, and why it keeps its messages."""
    found = recorder.servers.outage(view)
    latest = {each.cause: each for each in history_of(recorder, account, view.config.name)}
    losses = [each for cause, each in latest.items() if cause in _LOSSES or cause.startswith("removed_")]
    found += sorted(losses, key=lambda each: -each.serial)
    if view.host is None:
        return found
    info = view.host.info()
    for origin in [each for each in (info.mirror, *info.sources) if each is not None and each.error]:
        said = f"Stream {code(view.config.name)} cannot copy from {code(origin.source.name)}: {text(origin.error)}"
        found.insert(
            0, Decision("origin_unavailable", said, "STR-MIR-006", "Create the origin stream, or correct its name.")
        )
    return [*found, _retention(view, f"holds {counted(info.state.messages, 'message')}")]


def _retention(view: StreamView, holds: str) -> Decision:
    config = view.config
    said = f"Stream {code(config.name)} {holds}. "
    if config.retention is not Retention.LIMITS:
        is_queue = config.retention is Retention.WORK_QUEUE
        said += f"It keeps a message until {'a consumer' if is_queue else 'every interested consumer'} acknowledges it."
        return Decision("retained", said, "STR-RET-001" if is_queue else "STR-RET-005", "Acknowledge the message.")
    said += "With `limits` retention, an ack removes nothing. "
    limits = [f"`max_age` ({span(config.max_age)})"] if config.max_age else []
    sizes = {
        "max_msgs": config.max_msgs,
        "max_bytes": config.max_bytes,
        "max_msgs_per_subject": config.max_msgs_per_subject,
    }
    limits += [f"`{name}` ({value:,})" for name, value in sizes.items() if value > 0]
    said += f"Messages stay until {' or '.join(limits)} is reached." if limits else "The stream has no limit."
    return Decision("retained", said, "STR-LIM-001", "Set a limit, or use `workqueue` or `interest` retention.")


def about_message(recorder: Recorder, account: str, view: StreamView, seq: Seq, consumer: str) -> list[Decision]:
    """Return where the message at ``seq`` is, and what each consumer, or the named consumer, has done with it."""
    found, host = recorder.servers.outage(view), view.host
    if host is None:
        return found
    store, name = host.replica.stream.store, code(view.config.name)
    message = store.get(seq)
    if message is not None:
        consumers = [each for each in host.replica.consumers.values() if consumer in ("", each.name)]
        consumers.sort(key=lambda each: not each.wants(message.subject))
        for each in consumers[:_CONSUMERS_MAX]:
            found += ConsumerState(recorder, host, each).about(seq, message.subject)
        if not host.replica.consumers:
            found.append(
                Decision("no_consumer", f"Stream {name} has no consumer.", "CON-POS-001", "Create a consumer.")
            )
        kept = _retention(view, f"holds message {seq} on {code(message.subject)}")
        return [kept, *found] if all(each.cause in ("acked", "delivered") for each in found) else [*found, kept]
    if seq > store.last_seq:
        said = f"Stream {name} has no message {seq} yet. Its last sequence is {store.last_seq}."
        return [
            *found,
            Decision("not_published", said, "STR-PUB-001", "Explain the subject to see where a publish went."),
        ]
    past = [each for each in history_of(recorder, account, view.config.name) if each.concerns(seq)]
    ends = [each for each in past if each.cause.startswith("removed_") or each.cause == "no_interest"]
    notes = {each.cause: each for each in past if each.cause in ("terminated", "late_ack", "acked_by_later_ack")}
    said = f"Stream {name} no longer holds message {seq}, and the record does not reach back to its removal."
    return [*found, *(ends[:1] or [Decision("forgotten", said)]), *notes.values()]


def about_msg_id(recorder: Recorder, account: str, past: list[Decision], consumer: str) -> list[Decision]:
    """Return what happened to the last publish in ``past``, which lists the publishes with one message ID."""
    last = past[-1]
    view = recorder.servers.stream(account, last.stream)
    if last.cause != "stored":
        return [last]
    found = []
    earlier = [each for each in past[:-1] if each.cause == "stored" and each.stream == last.stream]
    if earlier and view is not None:
        window, gap = view.config.duplicate_window, last.at - earlier[-1].at
        why = f"the `duplicate_window` is only {span(window)}" if gap >= window else "the server had forgotten the ID"
        said = (
            f"The ID `{last.msg_id}` was stored twice, "
            f"as messages {earlier[-1].seqs[0].start} and {last.seqs[0].start}. "
            f"The publishes were {span(gap)} apart, and {why}."
        )
        rule = "STR-DUP-002" if gap >= window else "STR-DUP-004"
        found.append(
            Decision("stored_twice", said, rule, "Make the `duplicate_window` longer than any retry.", last.at)
        )
    if view is None:
        return [*missing_stream(recorder, account, last.stream), last]
    return [*found, *about_message(recorder, account, view, last.seqs[0].start, consumer), last]
