"""The rules for what prevents a consumer's next delivery."""

from __future__ import annotations

from typing import Final, final

from refjs.core.types.config import AckPolicy, PriorityPolicy, ReplayPolicy
from refjs.core.types.units import SECOND, Seq
from refjs.explain.rules.causes import Severity
from refjs.explain.rules.facts import ConsumerFacts, Facts, StreamFacts, UnseenError
from refjs.explain.rules.phrases import backtick, describe_duration, format_count, join_first_few
from refjs.explain.rules.record import Decision, Delivery

PATIENCE: Final = 30 * SECOND
"""A busy consumer often waits for a moment. Waiting is a problem only after this time."""
_LOOP: Final = 10
"""A consumer is in a loop if its unacknowledged messages average this many deliveries."""


@final
class Blockers:
    """The conditions that block one consumer. ``history`` holds its events."""

    def __init__(self, facts: Facts, stream: StreamFacts, consumer: ConsumerFacts, history: list[Decision]) -> None:
        self._facts, self._stream, self._consumer, self._history = facts, stream, consumer, history
        self._config, self._name = consumer.config, backtick(consumer.name)

    def find_all(self, *, is_new: bool = True) -> list[Decision]:
        """Return everything that prevents the next delivery. ``max_ack_pending`` blocks only new messages."""
        full = self._explain_max_ack_pending() if is_new and self._consumer.num_pending else []
        found = [*self.explain_pause(), *full]
        if self._consumer.has_reader is not None:
            found += (
                self._explain_push_blockers(is_blocked=bool(found))
                if self._config.deliver_subject
                else self._explain_pull_blockers()
            )
        if not found and self._config.replay_policy is ReplayPolicy.ORIGINAL:
            said = f"Not delivered yet: consumer {self._name} replays messages at their original intervals."
            found.append(Decision("replay_delay", said, "CON-DLV-008", "Use the replay policy `instant`."))
        return found

    def explain_pause(self) -> list[Decision]:
        """Return the pause that is in force, if there is one."""
        left = (self._config.pause_until or 0) - self._consumer.seen_at
        if left <= 0:
            return []
        said = f"Not delivered: consumer {self._name} is paused for another {describe_duration(left)}."
        return [Decision("paused", said, "CON-PAU-002", "Resume the consumer, or wait until the pause ends.")]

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
        return f", delivered {describe_duration(age)} ago" + (f" to `{client}`" if client else "")

    def _explain_max_ack_pending(self) -> list[Decision]:
        consumer, limit = self._consumer, self._config.max_ack_pending
        if self._config.ack_policy is AckPolicy.NONE or not 0 < limit <= consumer.num_ack_pending:
            return []
        said = f"Not delivered: `max_ack_pending` ({limit:,}) of consumer {self._name} is reached."
        # A server forgets the time of the last ack when it restarts.
        is_timed = consumer.acked_at or not consumer.acked_deliveries
        without_ack = consumer.seen_at - max(consumer.acked_at, consumer.created) if is_timed else 0
        span = 1 if limit == 1 else max(consumer.position - consumer.ack_floor, 1)
        is_loop = consumer.num_redelivered >= limit and consumer.deliveries - consumer.acked_deliveries >= _LOOP * span
        if consumer.unacked is None:
            if consumer.acked_at and not is_loop:
                said += f" No ack has arrived for {describe_duration(without_ack)}."
            elif is_timed and consumer.delivered_at and not is_loop:
                age = describe_duration(consumer.seen_at - consumer.delivered_at)
                said += f" No ack has arrived since the last delivery, {age} ago."
            naks = [each.seqs[0].start for each in self._history if each.cause == "nak_with_delay"]
            delayed = [seq for seq in naks if seq > consumer.ack_floor]
        else:
            seqs = consumer.unacked.deadlines
            said += f" The oldest unacknowledged message is {min(seqs)}{self.describe_delivery(min(seqs))}."
            delayed = [seq for seq in seqs if (each := self.find_last_delivery(seq)) is not None and each.nak_delay]
        if is_loop:
            said += " The consumer only redelivers the same messages."
        if delayed:
            said += f" Messages that a nak has delayed still count as unacknowledged ({join_first_few(delayed)})."
        change = "Acknowledge or terminate messages, or raise `max_ack_pending`. All clients of a consumer share it."
        level = Severity.NOTE  # While acks arrive, the limit only slows the consumer down.
        if is_loop or (consumer.num_redelivered and without_ack > consumer.ack_wait):
            level = Severity.CRITICAL
        elif consumer.delivered_at and consumer.idle_for > consumer.ack_wait and not self._has_recent_in_progress_ack():
            level = Severity.WARNING
        return [
            Decision(
                "max_ack_pending", said, "CON-DLV-007", change, level=level, evidence=self._describe_pending_counts()
            )
        ]

    def _has_recent_in_progress_ack(self) -> bool:
        since = self._consumer.seen_at - self._consumer.ack_wait
        return any(each.cause == "in_progress" and each.at > since for each in self._history)

    def _describe_pending_counts(self) -> str:
        consumer = self._consumer
        idle = f" It has been idle for {describe_duration(consumer.idle_for)}."
        return (
            f"The consumer has {format_count(consumer.num_pending, 'undelivered message')}, and "
            f"{consumer.num_ack_pending:,} without an ack."
        ) + (idle if consumer.delivered_at or not consumer.deliveries else "")

    def _set_severity_by_wait_time(self, finding: Decision) -> list[Decision]:
        """Add the evidence to a finding, and make it a note unless a message has waited for long."""
        consumer = self._consumer
        patience = max(PATIENCE, consumer.ack_wait if consumer.num_ack_pending else 0)

        def may_be_fresh() -> bool:
            if consumer.seen_at - self._stream.contents.last_at > patience:
                return False
            try:
                message = self._stream.find_next_matching_message(consumer.filters, consumer.position + 1)
            except UnseenError:
                return True
            return message is not None and consumer.seen_at - message.at <= patience

        # A client library abandons an ephemeral consumer when it is done, and the server deletes it later.
        if (
            consumer.idle_for <= patience
            or not self._config.durable_name
            or self._has_recent_in_progress_ack()
            or may_be_fresh()
        ):
            finding.level = Severity.NOTE
        finding.evidence = self._describe_pending_counts()
        return [finding]

    def _explain_push_blockers(self, *, is_blocked: bool) -> list[Decision]:
        consumer, config = self._consumer, self._config
        if not consumer.has_reader:
            target, group = config.deliver_subject.encode(), config.deliver_group.encode()
            how = f"in the queue group {backtick(group)}" if group else "outside a queue group"
            said = (
                f"Not delivered: no client subscribes to exactly {backtick(target)} {how}, "
                f"as consumer {self._name} requires."
            )
            change = f"Subscribe to {backtick(target)} {how}."
            change += "" if group else " If workers share the messages, the consumer needs a `deliver_group` instead."
            for _, client, subject, queue in self._facts.find_subscriptions(self._stream.account, target)[:1]:
                where = f"in the queue group {backtick(queue)}" if queue else "without a queue group"
                said += f" The subscription of `{client}` to {backtick(subject)} {where} does not count."
                if queue and not group and subject == target:
                    change = f"Create the consumer with the `deliver_group` {backtick(queue)}."
            return self._set_severity_by_wait_time(Decision("no_subscriber", said, "CON-PSH-002", change))
        is_paced = is_blocked or config.rate_limit_bps or config.replay_policy is ReplayPolicy.ORIGINAL
        if consumer.is_stalled or (
            consumer.is_stalled is None and config.flow_control and consumer.num_pending and not is_paced
        ):
            said = f"Not delivered: the client has not answered a flow control request of consumer {self._name}."
            change = "Reply to each status 100 that has a reply subject."
            return self._set_severity_by_wait_time(
                Decision("flow_control", said, "CON-PSH-004", change, is_inferred=not consumer.is_stalled)
            )
        if config.rate_limit_bps:
            said = f"Not delivered yet: consumer {self._name} is limited to {config.rate_limit_bps:,} bits per second."
            return [Decision("rate_limit", said, "CON-PSH-006", "Raise `rate_limit_bps`. Its unit is bits, not bytes.")]
        return []

    def _explain_pull_blockers(self) -> list[Decision]:
        policy = self._config.priority_policy
        if not self._consumer.has_reader:
            return self._explain_no_pull_request()
        if self.explain_pause() or self._explain_max_ack_pending():
            return []
        if policy is PriorityPolicy.PINNED_CLIENT:
            said = f"Not delivered: consumer {self._name} serves only its pinned client, which has no request waiting."
            return [Decision("pinned", said, "CON-PRI-003", "Unpin the client, or wait for the `priority_timeout`.")]
        if policy is PriorityPolicy.OVERFLOW:
            said = (
                f"Not delivered: the backlog of consumer {self._name} is below the threshold of every waiting request."
            )
            change = "Lower `min_pending` or `min_ack_pending` in the request."
            return [Decision("overflow", said, "CON-PRI-002", change)]
        return []

    def _explain_no_pull_request(self) -> list[Decision]:
        consumer = self._consumer
        last = next((each for each in reversed(self._history) if each.cause in ("pull_rejected", "delivered")), None)
        if last is not None and last.cause == "pull_rejected":
            return [last]
        if consumer.leader_changed_at > consumer.delivered_at and consumer.idle_for <= 2 * PATIENCE:
            said = (
                f"Not delivered: consumer {self._name} has a new leader, which does not know the pull requests that "
                "were waiting at the previous one."
            )
            change = "Use idle heartbeats or a shorter `expires`, so that the client sends a new request sooner."
            age = describe_duration(consumer.seen_at - consumer.leader_changed_at)
            seen = f"The leader changed {age} ago, and no pull request is waiting."
            return [Decision("leader_changed", said, "CON-PUL-001", change).mark_as_inferred(seen)]
        said = f"Not delivered: no pull request is waiting at consumer {self._name}."
        return self._set_severity_by_wait_time(
            Decision("no_pull_request", said, "CON-PUL-001", "Fetch messages. A request ends when it expires.")
        )

    def explain_pull_limits(self) -> list[Decision]:
        """Return the limits that may reject pull requests. A test server records the rejections instead."""
        consumer, config = self._consumer, self._config
        if 0 < config.max_waiting <= consumer.num_waiting:
            said = (
                f"Consumer {self._name} rejects further pull requests: "
                f"`max_waiting` ({config.max_waiting:,}) is reached."
            )
            change = "Keep fewer pull requests open, or recreate the consumer with a higher `max_waiting`."
            return [Decision("max_waiting", said, "CON-PUL-011", change)]
        limits = [f"`max_batch` ({config.max_batch:,})"] * bool(config.max_batch)
        limits += [f"`max_expires` ({describe_duration(config.max_expires)})"] * bool(config.max_expires)
        limits += [f"`max_bytes` ({config.max_bytes:,})"] * bool(config.max_bytes)
        if not limits or consumer.has_reader or not consumer.num_pending or self._facts.is_recorded:
            return []
        said = f"Consumer {self._name} rejects pull requests that exceed its {' or '.join(limits)}."
        seen = "Messages are waiting, but no pull request is."
        return [
            Decision("pull_limits", said, "CON-PUL-003", "Request less, or raise the limit.").mark_as_inferred(seen)
        ]
