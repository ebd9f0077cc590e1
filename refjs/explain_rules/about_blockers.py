"""Finds what prevents a consumer's next delivery, and decides how serious that is.

A server does not report why a consumer delivers nothing. The rules here derive the reason from the consumer's
configuration, its counters and its recorded events. A blocker is a pause, a reached ``max_ack_pending``, a missing
reader, flow control, a rate limit, a priority policy or the replay policy.

A healthy consumer meets most of these conditions all the time. For example, a busy consumer is often at its
``max_ack_pending``, and a client has no pull request waiting while it works on a batch. The severity of such a blocker
therefore depends on how long the consumer has made no progress.
"""

from dataclasses import dataclass, replace
from typing import Final, final

from refjs.core.types.config import AckPolicy, PriorityPolicy, ReplayPolicy
from refjs.core.types.units import SECOND, Nanos, Seq
from refjs.explain_rules import fixes
from refjs.explain_rules.causes import Severity
from refjs.explain_rules.facts import ConsumerFacts, Facts, StreamFacts, UnseenError
from refjs.explain_rules.phrases import backtick, describe_duration, join_first_few
from refjs.explain_rules.record import Decision, Delivery
from refjs.support.wording import format_count

PATIENCE: Final = 30 * SECOND
"""A busy consumer often waits for a moment. Waiting is a problem only after this time."""
_LOOP_DELIVERIES: Final = 10
"""A consumer is in a loop if its unacknowledged messages average this many deliveries."""
_SOON_DELETED: Final = 600 * SECOND
"""Client libraries leave an ephemeral consumer behind, with an ``inactive_threshold`` of up to a few minutes."""
_STANDSTILL_CAUSES: Final = (
    *("nak", "redelivered", "max_ack_pending", "no_subscriber", "flow_control", "pinned", "overflow", "rate_limit"),
    *("replay_delay", "no_pull_request"),
)
"""The conditions that are normal for a while, in the order in which they get the blame for a standstill."""
_BACKLOG_MIN: Final = 256 << 10
"""A socket's own buffers take at least this many bytes, so fewer cannot make a slow consumer."""


def _find_patience(consumer: ConsumerFacts) -> Nanos:
    return max(PATIENCE, consumer.longest_ack_wait) if consumer.num_ack_pending else PATIENCE


def has_stood_still(consumer: ConsumerFacts) -> bool:
    """Return whether a consumer has waiting messages, and has not advanced for longer than a client may work."""
    return consumer.has_waiting_messages and consumer.seen_at - consumer.advanced_at > _find_patience(consumer)


@final
@dataclass(frozen=True, slots=True)
class _AckDiagnosis:
    """What is known about the unacknowledged messages of a consumer that has reached ``max_ack_pending``."""

    time_without_ack: Nanos | None
    """The time since the last ack, or since the creation if there was no ack. None if the time is unknown."""
    is_loop: bool
    """Whether the consumer only redelivers the same messages."""
    delayed_seqs: list[Seq]
    """The messages that a nak has delayed."""


@final
class Blockers:
    """The conditions that block one consumer. ``history`` holds its events."""

    def __init__(self, facts: Facts, stream: StreamFacts, consumer: ConsumerFacts, history: list[Decision]) -> None:
        self._facts, self._stream, self._consumer, self._history = facts, stream, consumer, history
        self._config, self._name = consumer.config, backtick(consumer.name)

    def find_all(self, *, is_new: bool = True) -> list[Decision]:
        """Return everything that prevents the next delivery. ``max_ack_pending`` blocks only new messages."""
        found = self.explain_pause()
        if is_new and self._consumer.num_pending:
            found += self._explain_max_ack_pending()
        if self._consumer.has_reader is not None:
            if self._config.deliver_subject:
                found += self._explain_push_blockers(is_blocked=bool(found))
            else:
                found += self._explain_pull_blockers()
        if not found and self._config.replay_policy is ReplayPolicy.ORIGINAL:
            text = f"Not delivered yet: consumer {self._name} replays messages at their original intervals."
            found.append(Decision("replay_delay", text, "CON-DLV-008", "Use the replay policy `instant`."))
        return found

    def explain_pause(self) -> list[Decision]:
        """Return the pause that is in force, if there is one."""
        remaining = (self._config.pause_until or 0) - self._consumer.seen_at
        if remaining <= 0:
            return []
        text = f"Not delivered: consumer {self._name} is paused for another {describe_duration(remaining)}."
        return [Decision("paused", text, "CON-PAU-002", "Resume the consumer, or wait until the pause ends.")]

    def find_last_delivery(self, seq: Seq) -> Delivery | None:
        """Return the last known delivery of a message."""
        return self._facts.record.deliveries.get(
            (self._stream.account, self._stream.config.name, self._consumer.name, seq)
        )

    def describe_delivery(self, seq: Seq) -> str:
        """Return a clause that says when and to whom a message was delivered, if that is known."""
        delivery = self.find_last_delivery(seq)
        if delivery is None:
            return ""
        client, age = delivery.decision.client, self._consumer.seen_at - delivery.at
        clause = f", delivered {describe_duration(age)} ago"
        return f"{clause} to `{client}`" if client else clause

    def report_standstill(self, found: list[Decision]) -> list[Decision]:
        """Return the findings, with a problem among them unless the consumer advances or no message has waited long."""
        consumer, causes = self._consumer, [each.cause for each in found]
        is_abandoned = not (self._config.durable_name or consumer.has_reader)
        if (
            any(each.severity for each in found)
            or not has_stood_still(consumer)
            or (is_abandoned and self._config.inactive_threshold <= _SOON_DELETED)
            or ("leader_changed" in causes and consumer.advanced_at >= consumer.leader_changed_at)
            or self._has_recent_in_progress_ack()
            or self._may_next_message_be_newer_than(
                consumer.seen_at - _find_patience(consumer), is_unacked=not consumer.num_pending
            )
        ):
            return found
        seen = (
            f"Messages wait, and it has not advanced for {describe_duration(consumer.seen_at - consumer.advanced_at)}."
        )
        if (index := next((causes.index(each) for each in _STANDSTILL_CAUSES if each in causes), None)) is not None:
            blamed = replace(found[index], level=Severity.WARNING, evidence=f"{found[index].evidence} {seen}".strip())
            return [*found[:index], blamed, *found[index + 1 :]]
        said = f"Consumer {self._name} does not advance."
        change = "Check that its clients ask for messages and acknowledge them. --watch shows what they send."
        return [*found, Decision("consumer_stalled", said, "CON-DLV-001", change, evidence=seen)]

    def explain_oversized_delivery(self) -> list[Decision]:
        """Return the finding that the consumer sent a client more than the server buffers for one connection."""
        consumer, contents, target = self._consumer, self._stream.contents, self._config.deliver_subject
        size = contents.size // max(contents.messages, 1)
        if (unacked := consumer.num_ack_pending * size) < _BACKLOG_MIN:
            return []
        # While the messages remain unacknowledged, each redelivery can close another connection.
        since = max(consumer.created, min(consumer.delivered_at, consumer.seen_at - consumer.ack_wait) - SECOND)
        clients = [
            each
            for each in self._facts.list_slow_clients()
            if each.closed_at >= since and 2 * unacked >= each.backlog and (not target or target in each.subjects)
        ]
        if not clients:
            return []
        slow = max(clients, key=lambda each: each.closed_at)
        said = (
            f"Consumer {self._name} delivers more bytes at once than the server buffers for a connection "
            "(`max_pending`), so the server disconnects the client before it has read them."
        )
        change = "Ask for fewer bytes: set `max_bytes` in the pull request, or use a smaller batch."
        change = "Use flow control." if target else change
        seen = (
            f"The server closed `{slow.client}` as a slow consumer, and "
            f"{format_count(consumer.num_ack_pending, 'message')} of about {size:,} bytes have no ack."
        )
        change += " A lower `max_ack_pending` limits every client."
        found = Decision("delivery_too_large", said, "PRO-LIV-002", change, client=slow.client)
        limit = max(min(slow.backlog, unacked) // 4 // size, 1)
        found.command, found.caution = fixes.limit_delivery(self._facts, self._stream, consumer, limit)
        return [found.mark_as_inferred(seen)]

    # -- max_ack_pending --------------------------------------------------------------------------------------------

    def _explain_max_ack_pending(self) -> list[Decision]:
        if not self._is_max_ack_pending_reached():
            return []
        diagnosis = _AckDiagnosis(self._measure_time_without_ack(), self._is_in_loop(), self._find_delayed_seqs())
        text = self._describe_max_ack_pending(diagnosis)
        change = "Acknowledge or terminate messages, or raise `max_ack_pending`. All clients of a consumer share it."
        level, evidence = self._rate_max_ack_pending(diagnosis), self._describe_pending_counts()
        if level is Severity.NOTE and not diagnosis.delayed_seqs and (absence := self._describe_absent_client()):
            left = self._consumer.ack_wait - (self._consumer.seen_at - self._consumer.delivered_at)
            text += f" {absence} Nothing is delivered until the ack wait ends, in {describe_duration(left)}."
            change = (
                "Make the client send a nak before it stops, or shorten `ack_wait` and send in-progress acks. "
                "A higher `max_ack_pending` lets other messages pass meanwhile."
            )
            level = Severity.WARNING
        return [Decision("max_ack_pending", text, "CON-DLV-007", change, level=level, evidence=evidence)]

    def _describe_absent_client(self) -> str:
        """Return why the client that holds the messages seems to have left, or an empty string if it does not."""
        consumer = self._consumer
        is_wait_long = consumer.delivered_at + consumer.ack_wait - consumer.seen_at > PATIENCE
        if self._facts.is_recorded or not self._config.durable_name or not is_wait_long:
            return ""  # A test server knows the client, and a short ack wait soon frees the messages.
        clients = self._facts.count_clients_at(consumer.delivered_at)
        if clients is not None and not clients.still_open:
            return "No client that was connected at the last delivery is still connected."
        if consumer.idle_for <= PATIENCE or self._has_recent_in_progress_ack() or (clients and not clients.closed):
            return ""
        if clients is not None and consumer.has_reader:
            return "A client that was connected at the last delivery has left, and another one waits for messages."
        return "" if consumer.has_reader else "No client asks for messages, so the one that holds them may have left."

    def _is_max_ack_pending_reached(self) -> bool:
        config = self._config
        return config.ack_policy is not AckPolicy.NONE and 0 < config.max_ack_pending <= self._consumer.num_ack_pending

    def _measure_time_without_ack(self) -> Nanos | None:
        consumer = self._consumer
        if consumer.acked_deliveries and not consumer.acked_at:
            return None  # A server forgets the time of the last ack when it restarts.
        return consumer.seen_at - max(consumer.acked_at, consumer.created)

    def _is_in_loop(self) -> bool:
        """Return whether redelivered messages fill ``max_ack_pending``, and have been delivered many times."""
        consumer, limit = self._consumer, self._config.max_ack_pending
        messages = 1 if limit == 1 else max(consumer.position - consumer.ack_floor, 1)
        deliveries = consumer.deliveries - consumer.acked_deliveries
        return consumer.num_redelivered >= limit and deliveries >= _LOOP_DELIVERIES * messages

    def _find_delayed_seqs(self) -> list[Seq]:
        """Return the messages that a nak has delayed. The history is used if the unacknowledged ones are unknown."""
        consumer = self._consumer
        if consumer.unacked is None:
            seqs = [event.seqs[0].start for event in self._history if event.cause == "nak_with_delay"]
            return [seq for seq in seqs if seq > consumer.ack_floor]
        deliveries = {seq: self.find_last_delivery(seq) for seq in consumer.unacked.deadlines}
        return [seq for seq, delivery in deliveries.items() if delivery is not None and delivery.nak_delay]

    def _describe_max_ack_pending(self, diagnosis: _AckDiagnosis) -> str:
        consumer, limit = self._consumer, self._config.max_ack_pending
        text = f"Not delivered: `max_ack_pending` ({limit:,}) of consumer {self._name} is reached."
        if consumer.unacked is not None:
            oldest = min(consumer.unacked.deadlines)
            text += f" The oldest unacknowledged message is {oldest}{self.describe_delivery(oldest)}."
        elif diagnosis.time_without_ack is not None and not diagnosis.is_loop:
            if consumer.acked_at:
                text += f" No ack has arrived for {describe_duration(diagnosis.time_without_ack)}."
            elif consumer.delivered_at:
                age = describe_duration(consumer.seen_at - consumer.delivered_at)
                text += f" No ack has arrived since the last delivery, {age} ago."
        if diagnosis.is_loop:
            text += " The consumer only redelivers the same messages."
        if diagnosis.delayed_seqs:
            seqs = join_first_few(diagnosis.delayed_seqs)
            text += f" Messages that a nak has delayed still count as unacknowledged ({seqs})."
        return text

    def _rate_max_ack_pending(self, diagnosis: _AckDiagnosis) -> Severity:
        consumer = self._consumer
        is_ack_overdue = (diagnosis.time_without_ack or 0) > consumer.ack_wait
        if diagnosis.is_loop or (consumer.num_redelivered and is_ack_overdue):
            return Severity.CRITICAL  # Redelivery has not helped, so the consumer is unlikely to recover by itself.
        if consumer.delivered_at and consumer.idle_for > consumer.ack_wait and not self._has_recent_in_progress_ack():
            return Severity.WARNING
        return Severity.NOTE  # While acks arrive, the limit only slows the consumer down.

    # -- evidence and severity --------------------------------------------------------------------------------------

    def _has_recent_in_progress_ack(self) -> bool:
        since = self._consumer.seen_at - self._consumer.ack_wait
        return any(each.cause == "in_progress" and each.at > since for each in self._history)

    def _describe_pending_counts(self) -> str:
        consumer = self._consumer
        evidence = (
            f"The consumer has {format_count(consumer.num_pending, 'undelivered message')}, and "
            f"{consumer.num_ack_pending:,} without an ack."
        )
        if consumer.delivered_at or not consumer.deliveries:
            evidence += f" It has been idle for {describe_duration(consumer.idle_for)}."
        return evidence

    def _set_severity_by_wait_time(self, finding: Decision) -> list[Decision]:
        """Add the evidence to a finding, and make it a note unless a message has waited for long."""
        if self._is_wait_harmless():
            finding.level = Severity.NOTE
        finding.evidence = self._describe_pending_counts()
        return [finding]

    def _is_wait_harmless(self) -> bool:
        consumer = self._consumer
        if not self._config.durable_name:
            return True  # A client library abandons an ephemeral consumer when it is done. The server deletes it later.
        patience = max(PATIENCE, consumer.ack_wait) if consumer.num_ack_pending else PATIENCE
        return (
            consumer.idle_for <= patience
            or self._has_recent_in_progress_ack()
            or self._may_next_message_be_newer_than(consumer.seen_at - patience)
        )

    def _may_next_message_be_newer_than(self, since: Nanos, *, is_unacked: bool = False) -> bool:
        """Return whether the next message was stored at ``since`` or later. If that is unknown, say so to the facts."""
        consumer, contents = self._consumer, self._stream.contents
        if contents.last_at < since or 0 < consumer.waiting_since < since:
            return False
        if contents.first_at >= since:
            return True
        try:
            seq = (consumer.ack_floor if is_unacked else consumer.position) + 1
            message = self._stream.find_next_matching_message(consumer.filters, seq)
        except UnseenError:
            what = f"how long messages have waited for the idle consumer {self._name}"
            self._facts.note_missing_evidence(what, "its next message could not be read")
            return True
        return message is not None and message.at >= since

    # -- push consumers ---------------------------------------------------------------------------------------------

    def _explain_push_blockers(self, *, is_blocked: bool) -> list[Decision]:
        consumer, config = self._consumer, self._config
        if not consumer.has_reader:
            return self._explain_no_subscriber()
        if self._is_stalled_by_flow_control(is_blocked=is_blocked):
            text = f"Not delivered: the client has not answered a flow control request of consumer {self._name}."
            change = "Reply to each status 100 that has a reply subject."
            return self._set_severity_by_wait_time(
                Decision("flow_control", text, "CON-PSH-004", change, is_inferred=not consumer.is_stalled)
            )
        if config.rate_limit_bps:
            text = f"Not delivered yet: consumer {self._name} is limited to {config.rate_limit_bps:,} bits per second."
            return [Decision("rate_limit", text, "CON-PSH-006", "Raise `rate_limit_bps`. Its unit is bits, not bytes.")]
        return []

    def _is_stalled_by_flow_control(self, *, is_blocked: bool) -> bool:
        """Return whether flow control stalls the consumer. If that is unknown, infer it when no other cause fits."""
        consumer, config = self._consumer, self._config
        if consumer.is_stalled is not None:
            return consumer.is_stalled
        has_other_cause = is_blocked or config.rate_limit_bps or config.replay_policy is ReplayPolicy.ORIGINAL
        return bool(config.flow_control and consumer.num_pending and not has_other_cause)

    def _explain_no_subscriber(self) -> list[Decision]:
        target, group = self._config.deliver_subject.encode(), self._config.deliver_group.encode()
        required = f"in the queue group {backtick(group)}" if group else "outside a queue group"
        text = (
            f"Not delivered: no client subscribes to exactly {backtick(target)} {required}, "
            f"as consumer {self._name} requires."
        )
        change, fix = f"Subscribe to {backtick(target)} {required}.", fixes.Fix()
        if not group:
            change += " If workers share the messages, the consumer needs a `deliver_group` instead."
        if subscriptions := self._facts.find_subscriptions(self._stream.account, target):
            _, client, subject, queue, _ = subscriptions[0]
            actual = f"in the queue group {backtick(queue)}" if queue else "without a queue group"
            text += f" The subscription of `{client}` to {backtick(subject)} {actual} does not count."
            if queue and not group and subject == target:
                change = f"Create the consumer with the `deliver_group` {backtick(queue)}."
                config = replace(self._config, deliver_group=queue.decode(errors="replace"))
                fix = fixes.replace_consumer(self._stream, replace(self._consumer, config=config))
        found = Decision("no_subscriber", text, "CON-PSH-002", change, command=fix.command, caution=fix.caution)
        return self._set_severity_by_wait_time(found)

    # -- pull consumers ---------------------------------------------------------------------------------------------

    def _explain_pull_blockers(self) -> list[Decision]:
        policy = self._config.priority_policy
        if not self._consumer.has_reader:
            return self._explain_no_pull_request()
        if self.explain_pause() or self._is_max_ack_pending_reached():
            return []
        if policy is PriorityPolicy.PINNED_CLIENT:
            text = f"Not delivered: consumer {self._name} serves only its pinned client, which has no request waiting."
            return [Decision("pinned", text, "CON-PRI-003", "Unpin the client, or wait for the `priority_timeout`.")]
        if policy is PriorityPolicy.OVERFLOW:
            text = (
                f"Not delivered: the backlog of consumer {self._name} is below the threshold of every waiting request."
            )
            change = "Lower `min_pending` or `min_ack_pending` in the request."
            return [Decision("overflow", text, "CON-PRI-002", change)]
        return []

    def _explain_no_pull_request(self) -> list[Decision]:
        consumer = self._consumer
        last = next((each for each in reversed(self._history) if each.cause in ("pull_rejected", "delivered")), None)
        if last is not None and last.cause == "pull_rejected":
            return [last]
        if consumer.leader_changed_at > consumer.delivered_at and consumer.idle_for <= 2 * PATIENCE:
            text = (
                f"Not delivered: consumer {self._name} has a new leader, which does not know the pull requests that "
                "were waiting at the previous one."
            )
            change = "Use idle heartbeats or a shorter `expires`, so that the client sends a new request sooner."
            age = describe_duration(consumer.seen_at - consumer.leader_changed_at)
            evidence = f"The leader changed {age} ago, and no pull request is waiting."
            return [Decision("leader_changed", text, "CON-PUL-001", change).mark_as_inferred(evidence)]
        text = f"Not delivered: no pull request is waiting at consumer {self._name}."
        return self._set_severity_by_wait_time(
            Decision("no_pull_request", text, "CON-PUL-001", "Fetch messages. A request ends when it expires.")
        )

    def explain_pull_limits(self) -> list[Decision]:
        """Return the limits that may reject pull requests. A test server records the rejections instead."""
        consumer, config = self._consumer, self._config
        if 0 < config.max_waiting <= consumer.num_waiting:
            text = (
                f"Consumer {self._name} rejects further pull requests: "
                f"`max_waiting` ({config.max_waiting:,}) is reached."
            )
            change = "Keep fewer pull requests open, or recreate the consumer with a higher `max_waiting`."
            return [Decision("max_waiting", text, "CON-PUL-011", change)]
        limits = self._describe_request_limits()
        if not limits or consumer.has_reader or not consumer.num_pending or self._facts.is_recorded:
            return []
        text = f"Consumer {self._name} rejects pull requests that exceed its {' or '.join(limits)}."
        evidence = "Messages are waiting, but no pull request is."
        change = "Request less, or raise the limit."
        return [Decision("pull_limits", text, "CON-PUL-003", change).mark_as_inferred(evidence)]

    def _describe_request_limits(self) -> list[str]:
        config = self._config
        limits = []
        if config.max_batch:
            limits.append(f"`max_batch` ({config.max_batch:,})")
        if config.max_expires:
            limits.append(f"`max_expires` ({describe_duration(config.max_expires)})")
        if config.max_bytes:
            limits.append(f"`max_bytes` ({config.max_bytes:,})")
        return limits
