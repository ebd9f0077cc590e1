"""Explains the current state of a consumer: what blocks it, and what it has done with each message."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, final

from refjs.consumer.consumer import Consumer
from refjs.explain import consumer_log
from refjs.explain.phrases import code, describe_duration, format_count, join_first_few
from refjs.explain.record import Decision, Delivery
from refjs.explain.recorder import Recorder
from refjs.jetstream.consumers.push_delivery import PushDelivery
from refjs.stream.search import next_matching
from refjs.subject.grammar import matches
from refjs.types.config import AckPolicy, DeliverPolicy, PriorityPolicy, ReplayPolicy
from refjs.types.units import Seq

if TYPE_CHECKING:
    from refjs.jetstream.streams.stream_host import StreamHost

_CREATED = ("consumer_created", "started_later")
_NOTEWORTHY = (
    *("fault", "late_ack", "malformed_ack", "needless_ack", "nak_ignores_backoff", "redelivered", "terminated"),
    *("acked_by_later_ack", "started_later", "consumer_reset", "request_failed"),
)
"""The causes of past decisions that often surprise a user, most informative first."""


@final
class ConsumerState:
    """The explanations for one existing consumer."""

    def __init__(self, recorder: Recorder, host: StreamHost, consumer: Consumer) -> None:
        self._recorder = recorder
        self._consumer = consumer
        self._config = consumer.config
        self._stream = host.replica.stream
        self._account = host.account.name
        self._name = code(consumer.name)
        served = host.consumers.get(consumer.name)
        self._service = None if served is None else served.service
        self._now = recorder.servers.now()
        self.history = recorder.record.select_decisions(
            lambda each: (each.consumer, each.stream, each.account) == (consumer.name, host.name, self._account)
        )

    def explain(self) -> list[Decision]:
        """Return the consumer's conditions, with the one that most likely answers a user's question first."""
        consumer = self._consumer
        has_work = consumer.num_pending > 0 or any(not consumer.is_exhausted(seq) for seq in consumer.pending.due())
        blockers = self.delivery_blockers() if has_work else self._explain_pause()
        idle = [each for each in blockers if each.cause == "no_pull_request"]
        found = [each for each in blockers if each.cause != "no_pull_request"]
        found += consumer_log.find_misconfigurations(consumer, self._stream.config)
        due = [seq for seq in consumer.pending.due() if consumer.is_exhausted(seq)]
        if consumer.exhausted or due:
            found.append(consumer_log.max_deliver_decision(consumer, [*consumer.exhausted, *due]))
        waiting = self._explain_pending_acks()
        found += [each for each in waiting if each.cause == "held_for_closed_client"]
        found += self._explain_filter_mismatch()
        latest = {each.cause: each for each in self.history}
        found += [latest[cause] for cause in _NOTEWORTHY if cause in latest] + self._explain_missed_message()
        found += (
            idle
            + [each for each in waiting if each.cause != "held_for_closed_client"]
            + self._explain_shared_consumer()
        )
        if not has_work and not consumer.pending:
            said = (
                f"Consumer {self._name} has nothing left to deliver. "
                f"Its position is after sequence {consumer.next_seq - 1}."
            )
            change = "A consumer keeps its position when clients reconnect. To read again, create a new consumer."
            found.append(Decision("caught_up", said, "CON-POS-009", change))
        return found or [Decision("delivering", f"Nothing blocks consumer {self._name}.", "CON-DLV-001")]

    def explain_message(self, seq: Seq, subject: bytes) -> list[Decision]:
        """Return what the consumer has done with the stored message at ``seq``, or why it has not delivered it."""
        consumer, past = self._consumer, [each for each in self.history if each.concerns(seq)]
        latest = {each.cause: each for each in past}
        notes = [latest[cause] for cause in _NOTEWORTHY if cause in latest and cause != "started_later"]
        is_due = seq in set(consumer.pending.due())
        if seq in consumer.exhausted or (is_due and consumer.is_exhausted(seq)):
            return [consumer_log.max_deliver_decision(consumer, [seq]), *notes]
        if seq in consumer.pending:
            return (
                [*notes, *self.delivery_blockers(is_new=False)]
                if is_due
                else [*notes, self._explain_unacked_message(seq)]
            )
        if not consumer.wants(subject):
            said = (
                "Not delivered: "
                f"{code(subject)} does not match the filter of consumer {self._name} ({self._format_filters()})."
            )
            return [Decision("filtered", said, "CON-POS-009", "Change the filter, or use another consumer.")]
        if consumer.awaits(seq):
            said = f"Consumer {self._name} has not reached message {seq} yet."
            return self.delivery_blockers() or [Decision("not_reached", said, "CON-DLV-006", "Request more messages.")]
        done = [each for each in past if each.cause in ("acked", "delivered")]
        if notes or done:
            return [*notes, *done[-1:]]
        said = f"Consumer {self._name} has passed message {seq}, and the record holds no delivery of it."
        return [latest.get("started_later") or Decision("passed", said, "CON-POS-008", "Create a new consumer.")]

    # -- what blocks delivery -----------------------------------------------------------------------------------

    def delivery_blockers(self, *, is_new: bool = True) -> list[Decision]:
        """Return everything that prevents the next delivery. ``max_ack_pending`` blocks only new messages."""
        full = self._explain_max_ack_pending() if is_new and self._consumer.num_pending else []
        found = [*self._explain_pause(), *full]
        if self._service is not None:
            found += self._push_blockers() if self._config.deliver_subject else self._pull_blockers()
        if not found and self._config.replay_policy is ReplayPolicy.ORIGINAL:
            said = f"Not delivered yet: consumer {self._name} replays messages at their original intervals."
            found.append(Decision("replay_delay", said, "CON-DLV-008", "Use the replay policy `instant`."))
        return found

    def _explain_pause(self) -> list[Decision]:
        if not self._consumer.is_paused(self._now):
            return []
        said = (
            "Not delivered: "
            f"consumer {self._name} is paused for another "
            f"{describe_duration((self._config.pause_until or 0) - self._now)}."
        )
        return [Decision("paused", said, "CON-PAU-002", "Resume the consumer, or wait until the pause ends.")]

    def _explain_max_ack_pending(self) -> list[Decision]:
        pending, limit = self._consumer.pending, self._config.max_ack_pending
        if self._config.ack_policy is AckPolicy.NONE or not 0 < limit <= len(pending):
            return []
        oldest = pending.lowest()
        said = (
            f"Not delivered: `max_ack_pending` ({limit:,}) of consumer {self._name} is reached. "
            f"The oldest unacknowledged message is {oldest}{self._describe_delivery(oldest)}."
        )
        delayed = [
            seq for seq, _ in pending.items() if (each := self._find_delivery(seq)) is not None and each.nak_delay
        ]
        if delayed:
            said += f" Messages that a nak has delayed still count as unacknowledged ({join_first_few(delayed)})."
        change = "Acknowledge or terminate messages, or raise `max_ack_pending`. All clients of a consumer share it."
        return [Decision("max_ack_pending", said, "CON-DLV-007", change)]

    def _push_blockers(self) -> list[Decision]:
        service, config = self._service, self._config
        assert isinstance(service, PushDelivery)
        if not service.active():
            target, group = config.deliver_subject.encode(), config.deliver_group.encode()
            how = f"in the queue group {code(group)}" if group else "outside a queue group"
            said = (
                f"Not delivered: no client subscribes to exactly {code(target)} {how}, "
                f"as consumer {self._name} requires."
            )
            for account, client, subject, queue in self._recorder.servers.subscriptions():
                if account == self._account and matches(subject, target):
                    where = f"in the queue group {code(queue)}" if queue else "without a queue group"
                    said += f" The subscription of `{client}` to {code(subject)} {where} does not count."
                    break
            return [Decision("no_subscriber", said, "CON-PSH-002", f"Subscribe to {code(target)} {how}.")]
        if service.is_stalled():
            said = f"Not delivered: the client has not answered a flow control request of consumer {self._name}."
            return [Decision("flow_control", said, "CON-PSH-004", "Reply to each status 100 that has a reply subject.")]
        if config.rate_limit_bps:
            said = f"Not delivered yet: consumer {self._name} is limited to {config.rate_limit_bps:,} bits per second."
            return [Decision("rate_limit", said, "CON-PSH-006", "Raise `rate_limit_bps`. Its unit is bits, not bytes.")]
        return []

    def _pull_blockers(self) -> list[Decision]:
        service, policy = self._service, self._config.priority_policy
        assert service is not None
        if not service.active():
            last = next((each for each in reversed(self.history) if each.cause in ("pull_rejected", "delivered")), None)
            if last is not None and last.cause == "pull_rejected":
                return [last]
            said = f"Not delivered: no pull request is waiting at consumer {self._name}."
            return [Decision("no_pull_request", said, "CON-PUL-001", "Fetch messages. A request ends when it expires.")]
        if self._explain_pause() or self._explain_max_ack_pending():
            return []
        if policy is PriorityPolicy.PINNED_CLIENT:
            said = f"Not delivered: consumer {self._name} serves only its pinned client, which has no request waiting."
            return [Decision("pinned", said, "CON-PRI-003", "Unpin the client, or wait for the `priority_timeout`.")]
        if policy is PriorityPolicy.OVERFLOW:
            said = (
                f"Not delivered: the backlog of consumer {self._name} is below the threshold of every waiting request."
            )
            return [
                Decision("overflow", said, "CON-PRI-002", "Lower `min_pending` or `min_ack_pending` in the request.")
            ]
        return []

    # -- other conditions ---------------------------------------------------------------------------------------

    def _explain_pending_acks(self) -> list[Decision]:
        """Describe the oldest unacknowledged message, and the oldest one whose client has disconnected."""
        pending, found = self._consumer.pending, dict[bool, Decision]()
        present = {None, *self._recorder.servers.connections()}
        for seq in sorted(dict(pending.items()).keys() - set(pending.due())):
            delivery = self._find_delivery(seq)
            is_orphan = delivery is not None and delivery.decision.connection not in present
            if is_orphan not in found:
                found[is_orphan] = self._explain_unacked_message(seq)
        return list(found.values())

    def _explain_unacked_message(self, seq: Seq) -> Decision:
        pending, delivery = self._consumer.pending.get(seq), self._find_delivery(seq)
        assert pending is not None
        left = describe_duration(pending.deadline - self._now)
        if delivery is not None and delivery.nak_delay:
            said = f"A nak has delayed message {seq}. Consumer {self._name} delivers it again in {left}."
            return Decision("delayed", said, "CON-ACK-005", "Use a shorter delay in the nak.")
        said = f"Consumer {self._name} awaits the ack of message {seq}{self._describe_delivery(seq)}."
        then = "gives up on it" if self._consumer.is_exhausted(seq) else "delivers it again"
        connection = None if delivery is None else delivery.decision.connection
        if connection is not None and connection not in self._recorder.servers.connections():
            said += f" That client has disconnected, but a disconnect releases nothing. The consumer {then} in {left}."
            change = "Send a nak before closing the connection, or shorten `ack_wait`."
            return Decision("held_for_closed_client", said, "CON-ACK-010", change)
        said += f" Without an ack, the consumer {then} in {left}."
        return Decision("awaiting_ack", said, "CON-ACK-010", "Acknowledge the message.")

    def _explain_filter_mismatch(self) -> list[Decision]:
        consumer, store = self._consumer, self._stream.store
        if not consumer.filters or consumer.delivered.consumer_seq or not len(store):
            return []
        if next_matching(store, consumer.filters, 0) is not None:
            return []
        subjects = join_first_few(code(each) for each in store.subjects.values)
        said = (
            f"Not delivered: the filter of consumer {self._name} ({self._format_filters()}) matches none of the "
            f"stream's {format_count(len(store), 'message')}. Their subjects are {subjects}."
        )
        transform = self._stream.config.subject_transform
        if transform is not None and transform.dest:
            said += (
                f" The stream's `subject_transform` changes {code(transform.src or '>')} to {code(transform.dest)} "
                "before a message is stored."
            )
            return [Decision("filtered", said, "STR-TRF-001", "Filter on the transformed subject.")]
        return [Decision("filtered", said, "CON-POS-009", "Change the filter, or publish on a matching subject.")]

    def _explain_missed_message(self) -> list[Decision]:
        """Describe the latest matching message that the stream dropped before the consumer could deliver it."""
        consumer, store = self._consumer, self._stream.store
        past = self._recorder.record.stream_decisions(self._account, self._stream.config.name)
        delivered = {each.seqs[0].start for each in self.history if each.cause == "delivered"}
        created = max((each.serial for each in self.history if each.cause in _CREATED), default=0)
        start = 0 if self._config.deliver_policy is DeliverPolicy.ALL else created
        for offer in reversed(past):
            if offer.cause not in ("stored", "no_interest") or offer.serial < start:
                continue
            seq = offer.seqs[0].start
            if seq in delivered or not consumer.wants(offer.subject.encode()) or store.get(seq) is not None:
                continue
            ends = [each for each in past if each.is_removal and each.concerns(seq)]
            said = f"Consumer {self._name} never delivered message {seq}. "
            return [replace(each, text=said + each.text) for each in ends[:1]]
        return []

    def _explain_shared_consumer(self) -> list[Decision]:
        clients = {each.connection: each.client for each in self.history if each.cause == "delivered" and each.client}
        if len(clients) <= 1:
            return []
        said = (
            f"Consumer {self._name} has divided its messages among {len(clients)} connections "
            f"({join_first_few(f'`{each}`' for each in clients.values())})."
        )
        change = "To receive every message in each application, give each application its own consumer."
        return [Decision("shared", said, "CON-PUL-012", change)]

    def _find_delivery(self, seq: Seq) -> Delivery | None:
        key = (self._account, self._stream.config.name, self._consumer.name, seq)
        return self._recorder.record.deliveries.get(key)

    def _describe_delivery(self, seq: Seq) -> str:
        delivery = self._find_delivery(seq)
        if delivery is None:
            return ""
        client = delivery.decision.client
        return f", delivered {describe_duration(self._now - delivery.at)} ago" + (f" to `{client}`" if client else "")

    def _format_filters(self) -> str:
        return join_first_few(map(code, self._consumer.filters))
