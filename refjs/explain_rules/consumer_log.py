"""Records the changes to consumers: their creation and deletion, and their deliveries and acks."""

from typing import Final, NamedTuple

from refjs.core.consumer import entries
from refjs.core.consumer.consumer import Applied, Consumer, ack_wait_of, patterns_of
from refjs.core.engine.observer import Change
from refjs.core.replica.entries import CreateConsumer, ForConsumer
from refjs.core.replica.outcomes import ConsumerGone
from refjs.core.subject.grammar import patterns_overlap
from refjs.core.types.config import AckPolicy, ConsumerConfig, DeliverPolicy, StreamConfig
from refjs.core.types.units import MILLISECOND, Nanos, Seq
from refjs.explain_rules.advice import advice_for_nak
from refjs.explain_rules.phrases import backtick, describe_duration, join_first_few
from refjs.explain_rules.record import ROUTINE_MAX, Decision, Delivery, Record, put_and_evict_oldest, single_seq_ranges
from refjs.support.wording import format_count

CHECK_UNIT: Final = "Check the unit. The API takes nanoseconds, and each client library has its own convention."
SHORT: Final[Nanos] = 100 * MILLISECOND
"""A consumer's duration below this value was probably given in the wrong unit."""
START_RULES: Final = {policy: f"CON-POS-00{number}" for number, policy in enumerate(DeliverPolicy, 1)}


class Writer(NamedTuple):
    """Adds the decisions that result from one log entry to the record."""

    record: Record
    change: Change
    now: Nanos

    def record_decision(self, decision: Decision, *, is_routine: bool = False) -> None:
        """Record a decision about the entry's stream."""
        self.record.add(self._attach_time_and_stream(decision), is_routine=is_routine)

    def record_misconfiguration(self, mistake: Decision) -> None:
        """Record a mistake in the configuration of the entry's stream or of one of its consumers."""
        self.record.warn(self._attach_time_and_stream(mistake))

    def key(self, consumer: Consumer, seq: Seq) -> tuple[str, str, str, Seq]:
        """Return the key of a message in ``Record.deliveries``."""
        return self.change.assignment.account, self.change.assignment.name, consumer.name, seq

    def _attach_time_and_stream(self, decision: Decision) -> Decision:
        assignment = self.change.assignment
        decision.at, decision.account, decision.stream = self.now, assignment.account, assignment.name
        return decision


def record_create_or_update(log: Writer, entry: CreateConsumer) -> None:
    """Record that a consumer was created or updated, and warn about a configuration that is probably a mistake."""
    consumer, stream = log.change.replica.consumers[entry.name], log.change.replica.stream
    name, config = backtick(entry.name), consumer.config
    if consumer.revision:
        log.record_decision(
            Decision("consumer_updated", f"Consumer {name} was updated.", "CON-CFG-034", consumer=entry.name)
        )
    else:
        policy = config.deliver_policy
        said = f"Consumer {name} was created with the deliver policy `{policy.value}`."
        decision = Decision("consumer_created", said, START_RULES[policy], consumer=entry.name, config=config)
        if policy is not DeliverPolicy.ALL and len(stream.store) > consumer.num_pending:
            first = max(stream.store.first_seq, 1)
            skipped = range(first, max(consumer.next_seq, first))
            if skipped:
                decision.cause, decision.seqs = "started_later", (skipped,)
                decision.text += (
                    " It skips all but the last message of each subject that was stored before then."
                    if policy is DeliverPolicy.LAST_PER_SUBJECT
                    else f" It skips the messages before sequence {skipped.stop}."
                )
                decision.change = "Create a consumer with the deliver policy `all`."
        log.record_decision(decision)
    for mistake in find_misconfigurations(entry.name, config, stream.config):
        log.record_misconfiguration(mistake)


def find_misconfigurations(consumer: str, config: ConsumerConfig, stream: StreamConfig) -> list[Decision]:
    """Return the settings of a consumer that the server accepts but that are probably mistakes."""
    name, found = backtick(consumer), []
    ack_wait = ack_wait_of(config, 1) if config.ack_policy in (AckPolicy.EXPLICIT, AckPolicy.ALL) else 0
    if 0 < ack_wait < SHORT:
        setting = "first `backoff` value, which replaces `ack_wait`," if config.backoff else "`ack_wait`"
        said = (
            f"The {setting} of consumer {name} is only {describe_duration(ack_wait)}. A slower handler receives "
            "each message again."
        )
        found.append(Decision("short_duration", said, "CON-ACK-010", CHECK_UNIT))
    if 0 < config.inactive_threshold < SHORT:
        said = f"The `inactive_threshold` of consumer {name} is only {describe_duration(config.inactive_threshold)}."
        found.append(Decision("short_duration", said, "CON-INA-001", CHECK_UNIT))
    subjects = [each.encode() for each in stream.subjects]
    if not (stream.sources or stream.mirror or stream.subject_transform):
        for pattern in [
            each for each in patterns_of(config) if not any(patterns_overlap(each, own) for own in subjects)
        ]:
            said = (
                f"The filter {backtick(pattern)} of consumer {name} can match no subject of stream "
                f"{backtick(stream.name)} "
                f"({join_first_few(map(backtick, subjects))})."
            )
            found.append(Decision("filter_outside_stream", said, "CON-POS-009", "Correct the filter."))
    for mistake in found:
        mistake.consumer = consumer
    return found


def inactivity_decision(name: str, config: ConsumerConfig, now: Nanos) -> Decision:
    """Return the decision to delete a consumer because of its ``inactive_threshold``."""
    if config.ack_policy is AckPolicy.NONE and config.mem_storage and not config.durable_name:
        said = (
            f"Consumer {backtick(name)} was deleted {describe_duration(config.inactive_threshold)} after "
            "its client stopped "
            "using it. It had the settings of an ordered consumer. Client libraries replace such a consumer after a "
            "lost message, a missed heartbeat or a reconnect."
        )
        change = "Use a durable consumer if its name and its position must last."
        return Decision("ordered_consumer_ended", said, "CON-INA-001", change, now)
    missing = "a subscriber" if config.deliver_subject else "a pull request or an ack"
    said = (
        f"Consumer {backtick(name)} was deleted after {describe_duration(config.inactive_threshold)} without {missing}."
    )
    if not config.durable_name:
        said += " A consumer without `durable_name` is ephemeral, even if it has a name."
    change = "Raise `inactive_threshold`, or create a durable consumer without that setting."
    return Decision(
        "deleted_for_inactivity", said, "CON-INA-002" if config.durable_name else "CON-INA-001", change, now
    )


def record_deletion(log: Writer, name: str, idle: Decision | None) -> None:
    """Record that a consumer was deleted. ``idle`` is the decision to delete it for inactivity, if there was one."""
    outcome = log.change.outcome
    if isinstance(outcome, ConsumerGone) and outcome.found:
        decision = idle or Decision(
            "consumer_deleted", f"Consumer {backtick(name)} was deleted on request.", "CON-PUL-017"
        )
        decision.consumer = name
        log.record_decision(decision)


def record_applied_entry(log: Writer, entry: ForConsumer) -> None:
    """Record the deliveries, acks and other changes that result from a consumer's log entry."""
    consumer, outcome, inner = log.change.replica.consumers.get(entry.name), log.change.outcome, entry.entry
    if consumer is None or not isinstance(outcome, Applied):
        return
    name = backtick(consumer.name)
    for each in outcome.deliveries:
        delivery = get_or_create_delivery(log.record, log.key(consumer, each.seq), each.deliveries, log.now)
        if (pending := consumer.pending.get(each.seq)) is not None:
            delivery.ack_wait, delivery.deadline = consumer.ack_wait(each.deliveries), pending.deadline
    for seq in outcome.exhausted:
        decision = max_deliver_decision(consumer.name, consumer.config.max_deliver, [seq])
        log.record_decision(decision)
    if isinstance(inner, entries.Nak | entries.InProgress):
        _record_nak_or_in_progress(log, consumer, inner)
    elif isinstance(inner, entries.Acknowledge | entries.AcknowledgeEach | entries.Terminate):
        _record_acks(log, consumer, inner, outcome.removed)
    elif isinstance(inner, entries.Reset):
        said = f"Consumer {name} was reset to sequence {consumer.next_seq}."
        log.record_decision(Decision("consumer_reset", said, "CON-RST-001", consumer=consumer.name))
    elif isinstance(inner, entries.Reconfigure):
        log.record_decision(
            Decision("consumer_updated", f"Consumer {name} was updated.", "CON-CFG-034", consumer=consumer.name)
        )


def max_deliver_decision(consumer: str, limit: int, seqs: list[Seq]) -> Decision:
    """Return the decision to stop redelivering messages that have reached ``max_deliver``."""
    what = f"message {seqs[0]}" if len(seqs) == 1 else f"messages {join_first_few(seqs)}"
    said = (
        f"Consumer {backtick(consumer)} no longer delivers {what if seqs else 'some messages'}: `max_deliver` "
        f"({limit}) "
        "was reached without an ack. Reaching that limit does not remove a message from the stream."
    )
    change = (
        "Raise `max_deliver` for later messages. Handle the max-deliveries advisory, and delete or republish these."
    )
    return Decision(
        "max_deliver", said, "CON-ACK-012", change, consumer=consumer, seqs=single_seq_ranges(seqs[0]) if seqs else ()
    )


def get_or_create_delivery(record: Record, key: tuple[str, str, str, Seq], count: int, now: Nanos) -> Delivery:
    """Return the record of a delivery, and create it if necessary.

    The consumer's replica and the client's server both report a delivery, in either order.
    """
    known = record.deliveries.get(key)
    if (
        known is not None
        and known.count == count
        and not known.is_acked
        and not (known.deadline and known.decision.client)
    ):
        return known
    account, stream, consumer, seq = key
    said, rule, change = f"Consumer {backtick(consumer)} delivered message {seq}", "CON-DLV-001", ""
    cause = "delivered" if count == 1 else "redelivered"
    if count > 1:
        said += f" again (delivery {count})"
        if known is not None and known.nak_delay is not None:
            said, rule = said + " because of a nak", "CON-ACK-005"
        else:
            within = (
                f" within {describe_duration(known.ack_wait)}" if known is not None and known.ack_wait else " in time"
            )
            said, rule = said + f" because no ack arrived{within}", "CON-ACK-010"
            change = "Acknowledge sooner, send in-progress acks, or raise `ack_wait`. `backoff` replaces `ack_wait`."
    decision = Decision(cause, said + ".", rule, change, now, account, stream, consumer, single_seq_ranges(seq))
    delivery = Delivery(count, now, record.add(decision, is_routine=True))
    if known is not None and count > 1:
        delivery.previous_at, delivery.follows_nak = known.at, known.nak_delay is not None
    put_and_evict_oldest(record.deliveries, key, delivery, ROUTINE_MAX)
    return delivery


def _record_nak_or_in_progress(log: Writer, consumer: Consumer, entry: entries.Nak | entries.InProgress) -> None:
    pending, delivery = consumer.pending.get(entry.seq), log.record.deliveries.get(log.key(consumer, entry.seq))
    if pending is None:
        return
    wait = describe_duration(pending.deadline - entry.timestamp)
    if isinstance(entry, entries.InProgress):
        decision = Decision(
            "in_progress", f"A client extended the ack wait of message {entry.seq} by {wait}.", "CON-ACK-007"
        )
    else:
        decision = nak_decision(
            consumer.config, entry.seq, pending.deadline - entry.timestamp if entry.delay > 0 else None
        )
    decision.consumer, decision.seqs = consumer.name, single_seq_ranges(entry.seq)
    log.record_decision(decision, is_routine=True)
    if delivery is not None:
        delivery.deadline = pending.deadline
        if isinstance(entry, entries.Nak):
            delivery.nak_delay = entry.delay


def nak_decision(config: ConsumerConfig, seq: Seq, delay: Nanos | None) -> Decision:
    """Return the effect of a nak."""
    if delay is not None:
        said = f"A client sent a nak for message {seq}, which delays its redelivery by {describe_duration(delay)}."
        return Decision("nak_with_delay", said, "CON-ACK-005")
    if config.backoff:
        said = (
            f"A client sent a nak without a delay for message {seq}, so the message was due again immediately. "
            "`backoff` applies only if the ack wait expires, and not to a nak."
        )
        return Decision("nak_ignores_backoff", said, "CON-ACK-005", "Send the nak with a delay, or send no nak.")
    said = f"A client sent a nak for message {seq}, so the message was due again immediately."
    change = advice_for_nak(config)
    return Decision("nak", said, "CON-ACK-005", change)


def termination_decision(consumer: str, seq: Seq) -> Decision:
    """Return the effect of terminating a message."""
    said = f"A client terminated message {seq}, so consumer {backtick(consumer)} never delivers it again."
    return Decision("terminated", said, "CON-ACK-008", "Send a nak instead to get the message again.")


def _record_acks(
    log: Writer,
    consumer: Consumer,
    entry: entries.Acknowledge | entries.AcknowledgeEach | entries.Terminate,
    seqs: list[Seq],
) -> None:
    name = backtick(consumer.name)
    for seq in seqs:
        delivery = log.record.deliveries.get(log.key(consumer, seq))
        if delivery is not None:
            if delivery.is_acked:
                continue
            delivery.is_acked = True
        if not isinstance(entry, entries.AcknowledgeEach) and seq != entry.seq:
            said = (
                f"The ack of message {entry.seq} also acknowledged message {seq}, because of the ack policy of {name}."
            )
            change = "Use the ack policy `explicit` to acknowledge each message separately."
            decision = Decision("acked_by_later_ack", said, "CON-ACK-004", change)
        elif isinstance(entry, entries.Terminate):
            decision = termination_decision(consumer.name, seq)
        else:
            after = (
                "" if delivery is None or delivery.count == 1 else f" after {format_count(delivery.count, 'attempt')}"
            )
            decision = Decision("acked", f"Message {seq} was acknowledged for consumer {name}{after}.", "CON-ACK-001")
        decision.consumer, decision.seqs = consumer.name, single_seq_ranges(seq)
        log.record_decision(decision, is_routine=True)
