"""Explains what happened to a stream, to one of its messages, or to a message ID."""

from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from refjs.core.types.config import StorageKind
from refjs.core.types.units import Seq
from refjs.explain_rules.about_consumers import ConsumerState
from refjs.explain_rules.about_origins import explain_stalled_sourcing
from refjs.explain_rules.about_publishes import explain_full_stream
from refjs.explain_rules.about_removals import explain_retention, infer_removal_reason
from refjs.explain_rules.about_repeats import explain_reused_id
from refjs.explain_rules.facts import Facts, StreamFacts, UnseenError, collect_rule_findings
from refjs.explain_rules.phrases import backtick, join_first_few
from refjs.explain_rules.record import Decision
from refjs.support.wording import format_count

_CONSUMERS_MAX: Final = 20
"""The number of consumers whose view of a message is explained, unless the question names a consumer."""
_LOSSES: Final = ("fault", "rejected", "duplicate", "not_stored", "no_interest", "request_failed", "short_duration")


def explain_missing_stream(facts: Facts, account: str, stream: str) -> list[Decision]:
    """Return why a stream does not exist, or an empty list if the record has never seen the stream."""
    past = facts.record.stream_decisions(account, stream)
    latest = {each.cause: each for each in past}
    if "stream_deleted" in latest:
        return [latest["stream_deleted"]]
    created = latest.get("memory_stream_created")
    restarts = facts.record.select_decisions(lambda each: each.cause == "restarted")
    if created is not None and restarts and restarts[-1].serial > created.serial:
        said = f"Stream {backtick(stream)} had memory storage, so it was lost when the server restarted."
        return [Decision("lost_in_restart", said, "STR-SEQ-004", "Use file storage.", restarts[-1].at)]
    if "file_stream_created" in latest:
        lost = _explain_power_failure(facts, latest["file_stream_created"], f"Stream {backtick(stream)}")
        if lost:
            return lost
    return [latest[cause] for cause in ("request_failed", "not_found") if cause in latest]


def _explain_power_failure(facts: Facts, write: Decision, what: str) -> list[Decision]:
    """Blame the first power failure after ``write``, if there was one, for the loss of ``what``."""
    failures = facts.record.select_decisions(lambda each: each.cause == "power_failure" and each.serial > write.serial)
    return [replace(each, text=f"{what} was lost. {each.text}") for each in failures[:1]]


def explain_stream(facts: Facts, view: StreamFacts) -> list[Decision]:
    """Return a stream's outage, its latest rejection and removal of each kind, and why it keeps its messages."""
    found, name = list(view.outage), backtick(view.config.name)
    latest = {each.cause: each for each in facts.stream_history(view)}
    losses = [each for cause, each in latest.items() if cause in _LOSSES or cause.startswith("removed_")]
    found += sorted(losses, key=lambda each: -each.serial)
    if not view.is_readable:
        return found
    found[:0] = collect_rule_findings(*[partial(explain_stalled_sourcing, facts, view, each) for each in view.origins])
    found += explain_full_stream(view)
    if view.replicas.offline and not view.outage:
        said = f"Stream {name} cannot reach its replica on {join_first_few(map(backtick, view.replicas.offline))}."
        change = "Restore the server before another one fails."
        found.append(Decision("replica_offline", said, "CLU-INF-001", change, servers=view.replicas.offline))
    found += [_explain_lagging_replica(name, server, lag) for server, lag in view.replicas.lagging]
    if not view.contents.last_seq:
        inputs = [f"publishes on {backtick(each)}" for each in view.config.subjects]
        inputs += [f"copies from stream {backtick(each.source.name)}" for each in view.origins]
        said = f"Stream {name} has never stored a message. It accepts {join_first_few(inputs)}."
        change = "Explain the subject of a publish to see where it went."
        return [*found, Decision("never_stored", said, "STR-PUB-001", change)]
    return [*found, explain_retention(view, f"holds {format_count(view.contents.messages, 'message')}")]


def _explain_lagging_replica(stream: str, server: str, lag: int) -> Decision:
    said = f"Server {backtick(server)} answers, but its replicas stay behind their leaders."
    change = "Check that server's disk, CPU and network. If it has just restarted, let it catch up before the next one."
    root = Decision("server_lagging", said, "CLU-INF-001", change, servers=(server,))
    said = f"The replica of stream {stream} on {backtick(server)} is {format_count(lag, 'operation')} behind."
    return Decision("replica_lagging", said, "CLU-INF-001", change, servers=(server,), root=root)


def explain_missing_older_messages(facts: Facts, view: StreamFacts) -> list[Decision]:
    """Return why a stream lacks messages that its origin or an earlier stream of the same name had."""
    name, found = view.config.name, []
    for source in [each.source for each in view.origins]:
        if source.filter_subject or source.subject_transforms or source.opt_start_seq or source.opt_start_time:
            said = (
                f"Stream {backtick(name)} copies only part of {backtick(source.name)}, "
                "because it has a filter or a starting point."
            )
            found.append(Decision("origin_partial", said, "STR-SRC-001", "Remove the filter or the starting point."))
    for each in facts.record.rare:
        if (each.cause, each.account, each.stream) == ("stream_deleted", view.account, name):
            said = f"{each.text} The current stream was created afterwards."
            found.append(
                replace(each, cause="stream_replaced", text=said, change="Update a stream instead of deleting it.")
            )
        elif each.cause == "restarted" and view.config.storage is StorageKind.MEMORY and view.config.num_replicas <= 1:
            said = f"Stream {backtick(name)} has memory storage and one replica, so it lost its messages in a restart."
            found.append(
                Decision("server_restarted", said, "STR-SEQ-004", "Use file storage.", each.at).mark_as_inferred(
                    each.text
                )
            )
    return found


def explain_no_consumer(view: StreamFacts) -> Decision:
    """Return the finding that a stream has no consumer."""
    return Decision(
        "no_consumer", f"Stream {backtick(view.config.name)} has no consumer.", "CON-POS-001", "Create a consumer."
    )


def explain_message(facts: Facts, view: StreamFacts, seq: Seq, consumer: str) -> list[Decision]:
    """Return where the message at ``seq`` is, and what each consumer, or the named consumer, has done with it."""
    found, name, last_seq = list(view.outage), backtick(view.config.name), view.contents.last_seq
    if not view.is_readable:
        return found
    message = view.get_message(seq)
    if message is not None:
        with suppress(UnseenError):
            consumers = [each for each in view.consumers.values() if consumer in ("", each.name)]
            consumers.sort(key=lambda each: not each.filter_matches_subject(message.subject))
            for each in consumers[:_CONSUMERS_MAX]:
                found += ConsumerState(facts, view, each).explain_message(seq, message.subject)
            is_store = view.config.name.startswith(("KV_", "OBJ_"))  # Reading a key needs no consumer.
            found += [] if view.consumers or is_store else [explain_no_consumer(view)]
        kept = explain_retention(view, f"holds message {seq} on {backtick(message.subject)}")
        return [kept, *found] if all(each.cause in ("acked", "delivered") for each in found) else [*found, kept]
    past = [each for each in facts.stream_history(view) if each.is_about_seq(seq)]
    stored = [each for each in past if each.cause == "stored"]
    if stored and seq > last_seq and (lost := _explain_power_failure(facts, stored[-1], f"Message {seq}")):
        return [*found, *lost]
    if seq > last_seq:
        said = f"Stream {name} has no message {seq} yet. Its last sequence is {last_seq}."
        return [
            *found,
            Decision("not_published", said, "STR-PUB-001", "Explain the subject to see where a publish went."),
        ]
    ends = [each for each in past if each.is_removal] or (
        [] if facts.is_recorded else infer_removal_reason(facts, view, seq)
    )
    notes = {each.cause: each for each in past if each.cause in ("terminated", "late_ack", "acked_by_later_ack")}
    said = f"Stream {name} no longer holds message {seq}, and the record does not reach back to its removal."
    return [*found, *(ends[:1] or [Decision("forgotten", said)]), *notes.values()]


def explain_msg_id(facts: Facts, account: str, past: list[Decision], consumer: str) -> list[Decision]:
    """Return what happened to the last publish in ``past``, which lists the publishes with one message ID."""
    last = past[-1]
    view = facts.stream(account, last.stream)
    if last.cause != "stored":
        return [last]
    found = []
    earlier = [each for each in past[:-1] if each.cause == "stored" and each.stream == last.stream]
    if earlier and view is not None:
        copies = [(each.seqs[0].start, each.at) for each in (*earlier, last)]
        found.append(replace(explain_reused_id(view, f"`{last.msg_id}`", copies), at=last.at))
    if view is None:
        return [*explain_missing_stream(facts, account, last.stream), last]
    seq, history = last.seqs[0].start, facts.record.stream_decisions(account, last.stream)
    is_reused = any(each.cause == "stored" and each.is_about_seq(seq) and each.serial > last.serial for each in history)
    if is_reused and (lost := _explain_power_failure(facts, last, f"The message with the ID `{last.msg_id}`")):
        return [*lost, last]
    return [*found, *explain_message(facts, view, seq, consumer), last]
