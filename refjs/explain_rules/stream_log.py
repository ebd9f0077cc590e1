"""Records the changes to streams: which messages were stored, rejected or removed, and why."""

from collections import OrderedDict
from collections.abc import Sequence
from typing import Final, final

from refjs.core.consumer.consumer import Consumer
from refjs.core.engine.observer import Change
from refjs.core.replica.entries import (
    Adopt,
    CreateConsumer,
    DeleteConsumer,
    ForConsumer,
    PublishBatch,
    Publishes,
    ReleaseForConsumer,
    RemoveUnneeded,
)
from refjs.core.replica.outcomes import BatchStored, GroupOutcome, PublishOutcomes, is_rollup, list_rollup_purges
from refjs.core.stream.copied import Copied
from refjs.core.stream.entries import (
    DeleteMessage,
    Duplicate,
    Expire,
    Fire,
    MessageLost,
    Publish,
    Purge,
    PurgeRange,
    Refused,
    Skipped,
    Stored,
)
from refjs.core.types.config import Retention
from refjs.core.types.message import StoredMessage
from refjs.core.types.units import SECOND, Nanos, Seq, Subject
from refjs.core.wire import headers
from refjs.explain_rules import advice, consumer_log
from refjs.explain_rules.phrases import backtick, describe_duration, printable
from refjs.explain_rules.record import RARE_MAX, Decision, Record, put_and_evict_oldest, single_seq_ranges

_RANGES_MAX: Final = 64
"""The number of sequence ranges in one decision. A larger removal is split into several decisions."""
_Reason = tuple[str, str, str, str]
"""The cause, the end of the sentence, the rule and the advice for a removal."""
_ROLLUP: Final = ("rollup", "by a message with a `Nats-Rollup` header", "STR-ROL-001", "Publish without that header.")
_ROUTINE: Final = frozenset({"max_msgs", "max_bytes", "max_msgs_per_subject", "max_age", "ttl", "consumed", "rollup"})


@final
class StreamLog:
    """Turns applied log entries into decisions. All servers of a cluster share one ``StreamLog``."""

    def __init__(self, record: Record) -> None:
        self._record = record
        self._applied: OrderedDict[str, int] = OrderedDict()
        """The last recorded log index of each Raft group, which prevents recording an entry once per replica."""
        self._inactive: dict[tuple[str, str, str], Decision] = {}
        self._rollup_purges: OrderedDict[tuple[str, Subject, Seq, Nanos], None] = OrderedDict()
        """The purge entries that complete the rollups of messages that were not stored (STR-ROL-005)."""

    def record_applied_entry(self, change: Change, now: Nanos, *, is_replicated: bool) -> None:
        """Record the effects of one log entry."""
        if is_replicated:
            group = change.assignment.group
            if change.position <= self._applied.get(group, 0):
                return
            put_and_evict_oldest(self._applied, group, change.position, RARE_MAX)
        log, entry = consumer_log.Writer(self._record, change, now), change.entry
        if isinstance(entry, ForConsumer):
            consumer_log.record_applied_entry(log, entry)
        elif isinstance(entry, CreateConsumer):
            consumer_log.record_create_or_update(log, entry)
        elif isinstance(entry, DeleteConsumer):
            idle = self._inactive.pop((change.assignment.account, change.assignment.name, entry.name), None)
            consumer_log.record_deletion(log, entry.name, idle)
        elif isinstance(entry, Adopt):
            _record_config_change(log)
        else:
            for message, outcome in _pair_publishes_with_outcomes(change):
                _record_publish(log, message, outcome)
            self._remember_rollup_purges(change)
        if change.removed or change.emptied:
            is_for_rollup = isinstance(entry, Purge) and _identify_purge(change, entry) in self._rollup_purges
            _record_removals(log, _ROLLUP if is_for_rollup else None)

    def _remember_rollup_purges(self, change: Change) -> None:
        """Remember the purge entries that the leader will propose, which look like those of a purge request."""
        outcomes = change.outcome.outcomes if isinstance(change.outcome, PublishOutcomes) else [change.outcome]
        for outcome in outcomes:
            for purge in list_rollup_purges(outcome) if isinstance(outcome, Skipped | BatchStored) else ():
                put_and_evict_oldest(self._rollup_purges, _identify_purge(change, purge), None, RARE_MAX)

    def mark_inactive_consumer(self, account: str, stream: str, consumer: Consumer, now: Nanos) -> None:
        """Remember that the next deletion of ``consumer`` is caused by its ``inactive_threshold``."""
        self._inactive[account, stream, consumer.name] = consumer_log.inactivity_decision(
            consumer.name, consumer.config, now
        )


def _identify_purge(change: Change, purge: Purge) -> tuple[str, Subject, Seq, Nanos]:
    return change.assignment.group, purge.subject, purge.seq, purge.timestamp


def _pair_publishes_with_outcomes(change: Change) -> Sequence[tuple[Publish | None, GroupOutcome]]:
    """Return each message that the entry offered to the stream, with its outcome."""
    entry, outcome = change.entry, change.outcome
    if isinstance(entry, Publish):
        return [(entry, outcome)]
    if isinstance(entry, Publishes) and isinstance(outcome, PublishOutcomes):
        return list(zip(entry.messages, outcome.outcomes, strict=True))
    if isinstance(entry, PublishBatch):
        if isinstance(outcome, BatchStored):
            return [(None, each) for each in outcome.messages]
        return [(each, outcome) for each in entry.messages]
    if isinstance(entry, Copied):
        return [(entry.message, outcome)]
    return [(None, outcome)] if isinstance(entry, Fire) and isinstance(outcome, Stored) else []


def _record_publish(log: consumer_log.Writer, message: Publish | None, outcome: GroupOutcome) -> None:
    if message is not None:
        subject, block = printable(message.subject), message.body[: message.header_size]
    elif isinstance(outcome, Stored):
        subject, block = printable(outcome.message.subject), outcome.message.headers()
    else:
        return
    config = log.change.replica.stream.config
    stream, msg_id = backtick(config.name), printable(headers.get(block, b"Nats-Msg-Id") or b"") if block else ""
    if isinstance(outcome, Stored):
        seq = outcome.message.seq
        said = f"Stream {stream} stored a message on `{subject}` as sequence {seq}."
        decision = Decision("stored", said, "STR-PUB-001", seqs=single_seq_ranges(seq))
        decision.has_ttl = bool(block and headers.get(block, b"Nats-TTL"))
    elif isinstance(outcome, Duplicate):
        said = (
            f"Not stored: the ID `{msg_id}` makes this publish a duplicate of message {outcome.seq}. Stream {stream} "
            f"remembers each ID for {describe_duration(config.duplicate_window)}, even after the message is "
            "acknowledged or removed."
        )
        change = "Use a new ID, wait until the `duplicate_window` has passed, or shorten the window."
        decision = Decision("duplicate", said, "STR-DUP-001", change, seqs=single_seq_ranges(outcome.seq))
    elif isinstance(outcome, Skipped):
        said = (
            f"Not stored: stream {stream} has interest retention, and no consumer matched `{subject}`. "
            f"The publish was still acknowledged with sequence {outcome.seq}."
        )
        change = "Create the consumer before publishing, or use `limits` retention."
        decision = Decision("no_interest", said, "STR-RET-005", change, seqs=single_seq_ranges(outcome.seq))
    elif isinstance(outcome, Refused):
        decision = rejection_decision(config.name, subject, outcome.error.code, outcome.error.text)
    else:
        return
    decision.subject, decision.msg_id = subject, msg_id
    log.record_decision(decision, is_routine=isinstance(outcome, Stored))


def rejection_decision(stream: str, subject: str, err_code: int, description: str) -> Decision:
    """Return the decision to reject a publish with a JetStream error."""
    said = (
        f"Not stored: stream {backtick(stream)} rejected a message on `{subject}`: {printable(description)} "
        f"({err_code})."
    )
    rule, change = advice.advice_for_api_error(err_code)
    if (required := description.removeprefix("wrong last sequence: ")).isdecimal():
        change = f"The stream required sequence {required}. {change}"
    return Decision("rejected", said, rule, change, stream=stream, subject=subject)


def _record_config_change(log: consumer_log.Writer) -> None:
    config = log.change.replica.stream.config
    name = backtick(config.name)
    if log.change.replica.revision > 1:
        log.record_decision(Decision("stream_updated", f"Stream {name} was updated.", "STR-UPD-007"))
    else:
        cause = f"{config.storage.value}_stream_created"
        log.record_decision(
            Decision(cause, f"Stream {name} was created with {config.storage.value} storage.", "STR-CFG-015")
        )
    if 0 < config.max_age < SECOND:
        said = f"Stream {name} has a `max_age` of only {describe_duration(config.max_age)}."
        log.record_misconfiguration(Decision("short_duration", said, "STR-LIM-010", consumer_log.CHECK_UNIT))


def _record_removals(log: consumer_log.Writer, known: _Reason | None) -> None:
    """Record the removed messages, with one decision for each reason. ``known`` replaces the entry's own reason."""
    change = log.change
    by_reason: dict[_Reason, list[range]] = {}
    if change.emptied and isinstance(change.entry, Purge | DeleteConsumer):
        by_reason[known or _find_removal_reason(change, None)] = [change.emptied]
    else:
        for message in change.removed:
            _add_seq_to_ranges(by_reason.setdefault(known or _find_removal_reason(change, message), []), message.seq)
    for (cause, why, rule, remedy), ranges in by_reason.items():
        for start in range(0, len(ranges), _RANGES_MAX):
            part = tuple(ranges[start : start + _RANGES_MAX])
            first, last, count = (
                min(each.start for each in part),
                max(each.stop for each in part) - 1,
                sum(map(len, part)),
            )
            what = f"Message {first} was" if count == 1 else f"Messages from {first} to {last} were"
            said = f"{what} removed from stream {backtick(change.assignment.name)} {why}."
            decision = Decision(f"removed_by_{cause}", said, rule, remedy, seqs=part)
            log.record_decision(decision, is_routine=cause in _ROUTINE)


def _add_seq_to_ranges(ranges: list[range], seq: Seq) -> None:
    if ranges and ranges[-1].stop == seq:
        ranges[-1] = range(ranges[-1].start, seq + 1)
    else:
        ranges.append(range(seq, seq + 1))


def _find_removal_reason(change: Change, message: StoredMessage | None) -> _Reason:
    """Return why the entry removed ``message``."""
    entry, config = change.entry, change.replica.stream.config
    if isinstance(entry, Purge | PurgeRange):
        return "purge", "by a purge of the stream", "STR-PRG-001", "Limit the purge with `filter`, `seq` or `keep`."
    if isinstance(entry, DeleteMessage):
        return "request", "by a delete request", "STR-MDEL-001", "Set `deny_delete` to forbid such requests."
    if isinstance(entry, MessageLost):
        return "disk", "because the disk could not be read", "STR-SEQ-004", "Use three replicas to survive disk damage."
    if isinstance(entry, DeleteConsumer | ReleaseForConsumer | RemoveUnneeded):
        why = "because the stream has interest retention and no remaining consumer needed it"
        return "lost_interest", why, "STR-RET-006", "Keep a durable consumer on the stream, or use `limits` retention."
    if isinstance(entry, ForConsumer | CreateConsumer):
        is_queue = config.retention is Retention.WORK_QUEUE
        why = f"after {'its consumer' if is_queue else 'every interested consumer'} had finished with it"
        why += f", because the stream has `{config.retention.value}` retention"
        return "consumed", why, "STR-RET-001" if is_queue else "STR-RET-005", "Use `limits` retention to keep messages."
    if isinstance(entry, Expire) and message is not None:
        silence = ""
        if config.name.startswith("KV_") and not config.subject_delete_marker_ttl:
            silence = ". Watchers get no update, because the bucket has no `subject_delete_marker_ttl`"
        if 0 < config.max_age <= entry.timestamp - message.ts:
            why = (
                f"by `max_age` ({describe_duration(config.max_age)}), which applies even to unacknowledged "
                f"messages{silence}"
            )
            return "max_age", why, "STR-LIM-010", "Raise `max_age`, or set it to 0."
        return "ttl", f"by the `Nats-TTL` header{silence}", "STR-TTL-001", "Publish with a longer TTL."
    if isinstance(entry, Fire | Publish | Publishes | PublishBatch | Copied) and message is not None:
        return _find_limit_eviction_reason(change, message)
    return "update", "because an update lowered a limit or changed the retention policy", "STR-UPD-007", ""


def _find_limit_eviction_reason(change: Change, message: StoredMessage) -> _Reason:
    """Return why a new message displaced ``message``. The limits are tried in the order in which they are enforced."""
    stream = change.replica.stream
    config, chain = stream.config, stream.store.subjects.get(message.subject)
    remedy = advice.advice_for_eviction(config)
    if is_rollup(change.outcome):
        return _ROLLUP
    if chain is not None and 0 < config.max_msgs_per_subject <= chain.count:
        why = f"by `max_msgs_per_subject` ({config.max_msgs_per_subject:,})"
        return "max_msgs_per_subject", why, "STR-LIM-003", "Raise the limit. In a key-value bucket it is the history."
    if 0 < config.max_msgs <= len(stream.store):
        return "max_msgs", f"by `max_msgs` ({config.max_msgs:,}) to make room", "STR-LIM-001", remedy
    if config.max_bytes > 0 and not isinstance(change.entry, Fire):
        return "max_bytes", f"by `max_bytes` ({config.max_bytes:,}) to make room", "STR-LIM-002", remedy
    return "schedule", "because its schedule ended", "STR-SCH-006", ""
