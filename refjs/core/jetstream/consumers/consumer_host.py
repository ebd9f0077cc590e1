"""The leader's handler for one consumer, which receives acks and pull requests, delivers messages and runs timers."""

from abc import ABC, abstractmethod
from collections import OrderedDict, deque
from collections.abc import Callable
from functools import partial
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.api_json.delivery_requests import decode_pull_request
from refjs.core.consumer.consumer import Applied, Consumer, Delivery
from refjs.core.consumer.entries import (
    Acknowledge,
    AcknowledgeEach,
    AdvanceTime,
    ConfirmSent,
    ConsumerEntry,
    Deliver,
    ExhaustDeliveries,
    Nak,
    Requeue,
    Reset,
    Skip,
)
from refjs.core.engine.engine import Engine, Worker
from refjs.core.engine.timers import Timer
from refjs.core.jetstream.api_level import requires_higher_level
from refjs.core.jetstream.consumers import acks
from refjs.core.jetstream.consumers.advisories import Advisories
from refjs.core.jetstream.consumers.consumer_info import follower_consumer_info
from refjs.core.jetstream.consumers.delivery import Changes, Decision, DeliveryService
from refjs.core.jetstream.consumers.delivery_order import DeliveryOrder, ReplayPace
from refjs.core.jetstream.consumers.inactivity import Inactivity
from refjs.core.jetstream.consumers.leadership import Leadership
from refjs.core.jetstream.consumers.pause import ConsumerPause
from refjs.core.jetstream.consumers.pull_plan import as_headers_only
from refjs.core.jetstream.consumers.pull_requests import REPEATED, PullRequests, pull_subject
from refjs.core.jetstream.consumers.push_delivery import PushDelivery
from refjs.core.jetstream.consumers.reply_subjects import (
    ACK,
    FLOW,
    AckPosition,
    delivery_count_of,
    has_all_ack_tokens,
    outgoing_prefix,
    parse_ack_numeric_tokens,
    to_v1_subject,
    v1_prefix,
    v2_prefix,
)
from refjs.core.jetstream.consumers.sent_deliveries import SentDeliveries, needs_receipts
from refjs.core.jetstream.waiting_requests import WaitingRequests
from refjs.core.replica.entries import ForConsumer, GroupEntry
from refjs.core.replica.outcomes import GroupOutcome
from refjs.core.replica.replica import Replica
from refjs.core.stream.search import PAGE_WORK
from refjs.core.types.config import AckPolicy, ReplayPolicy
from refjs.core.types.message import LostMessage, Message, StoredMessage
from refjs.core.types.records import ConsumerInfo, GroupInfo
from refjs.core.types.rule_set import ORIGINAL_RULES, RULES_11
from refjs.core.types.units import Nanos, Seq, Subject
from refjs.core.wire import headers

_ACKNOWLEDGED: Final = (AckPolicy.EXPLICIT, AckPolicy.ALL)
_PUSH_BASED: Final = headers.build(b"409 Consumer is push based", [])
_API_LEVEL: Final = headers.build(b"412 Required Api Level", [])


@final
class PendingChanges:
    """The uncommitted changes to a stream's consumers, and the API requests that wait for them (CLU-CON-004).

    A standalone server applies each consumer change immediately, so API requests never have to wait on a standalone
    server.
    """

    __slots__ = ("_in_flight", "_waiting")

    def __init__(self) -> None:
        self._in_flight: dict[str, int] = {}
        self._waiting: deque[Callable[[], None]] = deque()

    def has_pending_change(self, name: str = "") -> bool:
        """Return whether the consumer ``name`` has an uncommitted change.

        If ``name`` is empty, all consumers are checked.
        """
        return name in self._in_flight if name else bool(self._in_flight)

    def must_defer_request(self, name: str, room: int) -> bool:
        """Return whether a request for the consumer ``name`` must wait, if the stream may gain ``room`` consumers.

        A request never overtakes a queued request. ``name`` is empty for a consumer that the server will name.
        """
        return name in self._in_flight or len(self._waiting) > 0 or len(self._in_flight) >= room

    def defer_request(self, request: Callable[[], None]) -> None:
        """Queue an API request to run after all proposed consumer changes have been applied."""
        self._waiting.append(request)

    def record_proposed_change(self, name: str) -> None:
        """Record that a change to the consumer ``name`` was proposed."""
        self._in_flight[name] = self._in_flight.get(name, 0) + 1

    def end(self, name: str) -> None:
        """Record that a change was applied, and run the queued requests until one of them proposes a new change."""
        if self._in_flight[name] > 1:
            self._in_flight[name] -= 1
        else:
            del self._in_flight[name]
        while self._waiting and not self._in_flight:
            self._waiting.popleft()()

    def clear_and_run_queued_requests(self) -> None:
        """Drop all changes because this server is no longer the leader, and let the queued requests be refused."""
        self._in_flight.clear()
        while self._waiting:
            self._waiting.popleft()()


class StreamGroup(ABC):
    """The interface through which a ``ConsumerHost`` uses the host of its stream."""

    name: str
    replica: Replica
    advisories: Advisories
    pending_changes: PendingChanges
    waiting: WaitingRequests
    leadership: Leadership

    @abstractmethod
    def propose(self, entry: GroupEntry, answer: acks.Answer | None = None) -> None:
        """Propose ``entry`` to the stream's replicated log."""

    @abstractmethod
    def delete_consumer(self, name: str, answer: acks.Answer) -> None:
        """Propose the deletion of a consumer and of the messages that are retained only for that consumer."""

    @abstractmethod
    def remove_unreadable_message(self, loss: LostMessage) -> None:
        """Report that a message could not be read from disk, and remove the message from the stream."""

    @abstractmethod
    def timestamp(self) -> Nanos:
        """Return the timestamp for a new log entry."""

    @abstractmethod
    def cluster_info(self) -> GroupInfo | None:
        """Return the servers that host the stream, or None on a standalone server."""


@final
class ConsumerHost(Worker):
    """The worker that serves one consumer on the leader of its stream."""

    def __init__(self, engine: Engine, account: Account, group: StreamGroup, consumer: Consumer) -> None:
        self.engine = engine
        self.account = account
        self.group = group
        self.consumer = consumer
        self.name = consumer.name
        self._leadership = group.leadership
        self._changes = Changes()
        self.service: DeliveryService = (
            PushDelivery(engine, account, group.name, consumer, self._max_message_size())
            if consumer.config.deliver_subject
            else PullRequests(engine, account, group.name, consumer, self._changes)
        )
        self.service.repeats = OrderedDict()
        self.sent = SentDeliveries(
            engine, consumer, group.leadership, self.service.repeats, self._propose, self._retry_deliveries
        )
        self._ack_prefix = outgoing_prefix(ACK, engine.options, account.name, group.name, self.name)
        self._numbers_at = len(v1_prefix(ACK, group.name, self.name))
        self._timer = Timer(self._delete_if_inactive_or_wake)
        self._subscriptions: list[Subscription] = []
        self._watched: Subject = b""
        """The deliver subject that is watched for subscription changes, or empty bytes for a pull consumer."""
        self._in_flight: Decision | None = None
        """The batch of deliveries that has been proposed but is not committed yet."""
        self._pace: ReplayPace | None = None
        self._last_body = b""
        self._last_demand = decode_pull_request(b"")
        """The last pull request in parsed form.

        Clients usually send the same pull request repeatedly, so the cached result avoids parsing each request again.
        """
        self._searches = True
        """Whether the next search that finds no message may advance a consumer that has not delivered anything yet
        (CON-POS-014). The flag is set again for each new pull request or subscriber.
        """
        self._unmatched: tuple[Seq, Seq] = (0, 0)
        self._unmatched_revision = 0
        """The range that a long search has found to hold no matching message, and the consumer's revision then."""
        self._awaits_stream = False
        self._on_drained: Callable[[], None] = self.wake
        self._max_ack_pending = 0
        """The last known ``max_ack_pending``, which is used to detect an update of the limit."""
        self._time_passes = False  # Whether an AdvanceTime entry is proposed but not committed yet.
        self._acked: list[Seq] = []  # The acks that arrived in this event loop turn and are not proposed yet.
        self._end_reason = ""  # The status text that tells a pull request why this host has stopped serving.
        self._idle = Inactivity(consumer, engine.now)
        self._pause = ConsumerPause(consumer, group.advisories)

    def _max_message_size(self) -> int:
        """Return the maximum size of a message in the stream, in bytes."""
        limit = self.group.replica.stream.config.max_msg_size
        return limit if limit >= 0 else self.engine.options.max_payload

    # -- starting and stopping ----------------------------------------------------------------------------------

    def start_serving(self, *, takes_over: bool = False) -> None:
        """Start serving the consumer, or apply its updated configuration. A new leader sets ``takes_over``."""
        if not self._subscriptions:
            self._subscribe_to_subjects()
            if self.consumer.config.replay_policy is ReplayPolicy.ORIGINAL:
                self._pace = ReplayPace(replays=self.consumer.num_pending > 0)
        self._watch_deliver_subject(self.consumer.config.deliver_subject.encode())
        if self._max_ack_pending != self.consumer.config.max_ack_pending:
            self._max_ack_pending = self.consumer.config.max_ack_pending
            self._changes.retry = True
        self._idle.since = self.engine.now
        if self._pause.apply_config_update(self.engine.now, is_announced=takes_over):
            # Also recheck the pull requests that are blocked by ``max_ack_pending`` (CON-PUL-020).
            self._changes.retry = True
        self.wake()

    def update_ack_subject_format(self) -> None:
        """Switch to the format of reply subjects that the server's options now select (CFG-RLD-008)."""
        self._ack_prefix = outgoing_prefix(ACK, self.engine.options, self.account.name, self.group.name, self.name)
        self.service.update_ack_subject_format(self.group.name)

    def _subscribe_to_subjects(self) -> None:
        stream, name, options, account = self.group.name, self.name, self.engine.options, self.account.name
        self._subscriptions = [Subscription(pull_subject(stream, name), sink=self._receive_pull_request)]
        if self.consumer.config.flow_control:
            for prefix in (v1_prefix(FLOW, stream, name), v2_prefix(FLOW, options, account, stream, name)):
                self._subscriptions.append(Subscription(prefix + b"*", sink=self._receive_flow_control_reply))
        # Only the ack policies "explicit" and "all" need a subscription for acks (CON-DLV-004).
        if self.consumer.config.ack_policy in _ACKNOWLEDGED:
            old, new = v1_prefix(ACK, stream, name), v2_prefix(ACK, options, account, stream, name)
            self._subscriptions.append(Subscription(old + b">", sink=self._receive_ack, defers=True))
            self._subscriptions.append(Subscription(new + b">", sink=self._receive_v2_ack, defers=True))
        self.account.add_subscriptions(self._subscriptions)

    def _watch_deliver_subject(self, target: Subject) -> None:
        """Watch ``target`` for subscribers, and stop watching the previous deliver subject (CON-PSH-002)."""
        if target == self._watched:
            return
        if self._watched:
            self.engine.unwatch_interest(self._watched, self)
        if target:
            self.engine.watch_interest(target, self)
        self._watched = target

    def stop_serving(self, reason: str) -> None:
        """Stop serving the consumer, and end the waiting requests with the status text ``reason`` (CON-PUL-017)."""
        for subscription in self._subscriptions:
            self.account.unsubscribe(subscription)
        self._subscriptions = []
        self._watch_deliver_subject(b"")
        decision, self._in_flight = self._in_flight, None
        # Requeue the pull requests whose deliveries are not committed, so that those requests also receive the final
        # status message.
        if decision is not None:
            for index in range(len(decision.messages)):
                self.service.give_back(decision, index)
        self.sent.stop()
        self.service.close(reason)
        self._end_reason = reason
        self.engine.timers.set(self._timer, None)

    def _is_serving(self) -> bool:
        return len(self._subscriptions) > 0 and not self._leadership.end_reason

    def delete(self, answer: acks.Answer | None = None) -> None:
        """Propose the deletion of the consumer.

        A new consumer with the same name can be created only after the deletion is applied. If a consumer were
        recreated before its deletion is applied, the new consumer could receive log entries that were meant for the
        deleted consumer.
        """
        pending, name = self.group.pending_changes, self.name

        def gone(outcome: GroupOutcome) -> None:
            if answer is not None:
                answer(outcome)
            pending.end(name)

        pending.record_proposed_change(name)
        self.group.delete_consumer(name, gone)

    # -- receiving acks and requests ----------------------------------------------------------------------------

    def _receive_ack(self, message: Message) -> bool:
        return self._take_ack(message.subject, message.reply, message.payload())

    def _take_ack(self, subject: Subject, reply: Subject, payload: bytes) -> bool:
        if self._leadership.end_reason:
            return False
        index = parse_ack_numeric_tokens(subject[self._numbers_at :])
        if index is None:
            return has_all_ack_tokens(subject)
        self._idle.since = self.engine.now
        self._changes.anything = True
        if not reply and acks.is_plain_ack(payload) and self._can_batch_ack(index.seq):
            if not self._acked:
                self.engine.router.defer_proposal(self._propose_batched_acks)
            self._acked.append(index.seq)
            return True
        self.engine.router.propose_deferred()
        if payload.startswith(acks.NAK) and not self._is_nak_valid(index.consumer_seq):
            self._confirm(reply)
            return True
        self._publish_ack_advisory(subject, index, payload)
        if self._is_undelivered(index.seq):
            if payload.startswith(acks.NEXT):
                self._queue_or_reject_pull_request(reply, payload[len(acks.NEXT) :].strip())
            elif not acks.is_ack_or_term(payload):
                self._confirm(reply)
            return True
        ack = acks.ack_payload_to_log_entry(payload, index, self.group.timestamp(), self.engine.cluster_view.rules)
        if ack.entry is None:
            self._confirm(reply)
        else:
            self._propose(ack.entry, acks.confirmation(self.engine.router, self.account, b"" if ack.next else reply))
        if ack.next:
            self._queue_or_reject_pull_request(reply, payload[len(acks.NEXT) :].strip())
        self.wake()
        return True

    def _receive_v2_ack(self, message: Message) -> bool:
        """Handle an ack whose subject includes the domain and the account hash (CON-DLV-002)."""
        old_form = to_v1_subject(message.subject)
        return old_form != b"" and self._take_ack(old_form, message.reply, message.payload())

    def _is_nak_valid(self, consumer_seq: Seq) -> bool:
        """Return whether a nak refers to an outstanding delivery.

        The server ignores a nak at or below the ack floor, and a nak from before a reset (CON-ACK-005).
        """
        return self.consumer.ack_floor.consumer_seq < consumer_seq <= self.consumer.delivered.consumer_seq + 1

    def _is_undelivered(self, seq: Seq) -> bool:
        """Return whether an ack refers to a message that has not been delivered yet (CON-ACK-003).

        Always return False for a consumer with flow control, because flow control consumers accept acks for undelivered
        messages.
        """
        position = max(self.consumer.next_seq, self.service.scanned + 1)
        return seq >= position and seq not in self.consumer.pending and not self.consumer.config.flow_control

    def _can_batch_ack(self, seq: Seq) -> bool:
        """Return whether a plain ack for ``seq`` can be batched with other acks into one log entry."""
        config = self.consumer.config
        return config.ack_policy is AckPolicy.EXPLICIT and not config.sample_freq and seq in self.consumer.pending

    def _propose_batched_acks(self) -> None:
        """Propose all acks that arrived in the current event loop turn as one log entry."""
        acked, self._acked = self._acked, []
        if self._is_serving():
            self._propose(AcknowledgeEach(acked, self.group.timestamp()))
            self.wake()

    def _publish_ack_advisory(self, subject: Subject, index: AckPosition, payload: bytes) -> None:
        """Publish the advisory or metric for an ack.

        If a client sends ``+TERM`` twice for a message, the advisory is published twice (EVT-ADV-007).
        """
        name, say, config = self.name, self.group.advisories, self.consumer.config
        if payload.startswith(acks.TERM):
            reason = payload[len(acks.TERM) :].strip().decode("utf-8", "replace")
            say.publish_terminated(name, index.seq, index.consumer_seq, delivery_count_of(subject), reason)
            return
        pending = self.consumer.pending.get(index.seq)
        if pending is None:
            return
        is_ack = acks.is_plain_ack(payload) or payload.startswith(acks.NEXT)
        if payload.startswith(acks.NAK):
            say.publish_nak(name, index.seq, index.consumer_seq, delivery_count_of(subject))
        elif config.sample_freq and is_ack and config.ack_policy is AckPolicy.EXPLICIT:
            since = pending.deadline - self.consumer.ack_wait(self.consumer.deliveries.get(index.seq, 1))
            percent = int(config.sample_freq.removesuffix("%"))
            count = delivery_count_of(subject)
            say.publish_ack_metric(name, index.seq, index.consumer_seq, count, self.engine.now - since, percent)

    def _confirm(self, reply: Subject) -> None:
        if reply:
            self.engine.router.post(self.account, reply, b"", 0, b"")

    def _receive_pull_request(self, message: Message) -> bool:
        if self._leadership.end_reason:
            return False
        if message.reply and message.header_size:
            self._check_headers_and_queue_pull(message)
        elif message.reply:
            self._queue_or_reject_pull_request(message.reply, message.payload())
        return True

    def _check_headers_and_queue_pull(self, message: Message) -> None:
        service = self.service
        if isinstance(service, PullRequests) and requires_higher_level(message.headers(), self.engine.profile):
            self.engine.router.post(self.account, message.reply, b"", len(_API_LEVEL), _API_LEVEL)
            return
        self._queue_or_reject_pull_request(message.reply, message.payload())
        # The client has already waited for a part of the heartbeat interval, under the previous leader.
        if isinstance(service, PullRequests) and message.headers() == REPEATED and self._last_demand.idle_heartbeat:
            service.send_early_heartbeat(message.reply)

    def _queue_or_reject_pull_request(self, reply: Subject, body: bytes) -> None:
        service = self.service
        if isinstance(service, PullRequests):
            if body != self._last_body:
                self._last_body, self._last_demand = body, decode_pull_request(body)
            if self._last_demand.no_wait and self.group.waiting.must_wait:  # Its status depends on ``num_pending``.
                self.group.waiting.add(partial(self._retry_pull_request, reply, body))
            elif service.add_request(reply, self._last_demand):
                self._searches = True
            if service.last_valid_request == self.engine.now:
                self._idle.since = self.engine.now
            self.wake()
        else:
            self.engine.router.post(self.account, reply, b"", len(_PUSH_BASED), _PUSH_BASED)

    def _retry_pull_request(self, reply: Subject, body: bytes) -> None:
        if self._is_serving():
            self._queue_or_reject_pull_request(reply, body)
        else:
            status = headers.build(b"409 %b" % (self._end_reason or self._leadership.end_reason).encode(), [])
            self.engine.router.post(self.account, reply, b"", len(status), status)

    def _receive_flow_control_reply(self, message: Message) -> bool:
        service = self.service
        if self._leadership.end_reason:
            return False
        if isinstance(service, PushDelivery) and service.handle_flow_control_reply(message.subject):
            index = acks.parse_flow_control_ack(message.headers())
            if index is not None and self.consumer.config.ack_policy is AckPolicy.FLOW_CONTROL:
                rules = self.engine.cluster_view.rules
                self._propose(Acknowledge(index.seq, index.consumer_seq, self.group.timestamp(), rules))
            self.wake()
        return True

    def unpin_client(self, group: str) -> None:
        """Unpin the pinned client of a priority group, so that another client can be pinned (CON-PRI-004)."""
        service = self.service
        if isinstance(service, PullRequests):
            service.unpin_by_admin_request(group)
            self._changes.retry = True
            self.wake()

    def on_pending_message_removed(self, ended: Delivery) -> None:
        """Treat the removal of a pending message from the stream as the termination of its delivery (CON-PRG-004)."""
        self._changes.record_terminated_delivery(self.consumer)
        self.group.advisories.publish_unacked_deleted(self.name, ended.seq, ended.consumer_seq, ended.deliveries)

    # -- delivering ---------------------------------------------------------------------------------------------

    def wake(self) -> None:
        """Schedule a search for deliverable messages at the end of this event loop turn, even if no message is new."""
        self._changes.anything = True
        self.engine.wake(self)

    def _retry_deliveries(self) -> None:
        self._changes.retry = True
        self.wake()

    def work(self) -> None:
        """Deliver the messages that clients are waiting for, and set the timer for the next deadline."""
        if not self._is_serving():
            return
        if not self._changes.anything and self.service.has_no_waiting_requests() and not self._is_timer_due():
            # The next pull request may again advance the consumer past messages that do not match its filters.
            self._searches = True
            return
        if self.group.waiting.must_wait:
            if not self._awaits_stream:
                self._awaits_stream = True
                self._leadership.wake_after_pause(self.engine, self.group.waiting, self._wake_after_pause)
            return
        if self._watched and self.consumer.config.inactive_threshold:
            self._idle.note_interest(self.engine.now, heard=self.service.active())
        if self._in_flight is None:
            self._propose_advance_time_if_due()
            self._propose_deliveries(self._plan_deliveries())
        self._set_timer()

    def _wake_after_pause(self) -> None:
        self._awaits_stream = False
        self.wake()

    def _is_timer_due(self) -> bool:
        """Return whether the deadline of this host's timer has been reached."""
        return self._timer.deadline is not None and self._timer.deadline <= self.engine.now

    def _plan_deliveries(self) -> Decision:
        """Decide which messages and statuses to send now."""
        if self._pause.end_if_expired(self.engine.now):
            self._changes.retry = True
        store, repeats = self.group.replica.stream.store, self.service.repeats
        if repeats:
            self.sent.drop_stale_repeats()
        order = DeliveryOrder(self.consumer, store, self.engine.now, self._pace, repeats or None)
        order.limits = self.engine.turn.limits
        if self._unmatched_revision == self.consumer.revision:
            order.unmatched = self._unmatched
        if self.engine.outputs.full or self.engine.outputs.full_at_peers:
            order.is_blocked = partial(self.engine.outputs.is_blocked, self.account)
        config = self.group.replica.stream.config
        order.has_origin = config.mirror is not None or len(config.sources) > 0
        decision = self.service.decide(order)
        if order.awaits_drain:
            self.engine.outputs.call_when_drained(self._on_drained)
        work = len(decision.messages) + len(order.exhausted)
        if order.is_searching:
            self._unmatched, self._unmatched_revision = order.unmatched, self.consumer.revision
            work += PAGE_WORK
        if work:
            self.engine.turn.spend(work, order.size)
        self._changes.clear_events(store.last_seq)
        return decision

    def _propose_deliveries(self, decision: Decision) -> None:
        """Propose the log entries for a batch of deliveries.

        Messages are sent to clients only after the entry commits.
        """
        order = decision.order
        if order.read_error is not None:
            self._changes.retry = True
            self.engine.hooks.await_message(order.read_error)
        for loss in order.losses:
            self.group.remove_unreadable_message(loss)
        self.service.scanned = max(self.service.scanned, order.scanned)
        for seq in order.exhausted:
            self._propose(ExhaustDeliveries(seq, self.group.timestamp()))
        if decision.messages:
            self._in_flight = decision
            self._propose(self._make_deliver_entry([message.seq for message in decision.messages], order.repeated))
        else:
            self._send_post_delivery_statuses(decision)
            if order.is_searching:
                self.wake()
            else:
                self._skip_filtered_messages(order.scanned, dismissed=decision.dismissed)
        if decision.put_back:
            self._propose(Requeue(decision.put_back, self.group.timestamp()))

    def _make_deliver_entry(self, seqs: list[Seq], repeated: int) -> Deliver:
        consumer, timestamp = self.consumer, self.group.timestamp()
        if repeated:
            return Deliver(seqs[repeated:], timestamp, consumer.revision, RULES_11, seqs[:repeated])
        awaits_receipt = needs_receipts(self.engine, self.group.replica.stream.config, consumer.config)
        return Deliver(seqs, timestamp, consumer.revision, RULES_11 if awaits_receipt else ORIGINAL_RULES)

    def _skip_filtered_messages(self, scanned: Seq, *, dismissed: bool) -> None:
        """Advance a consumer with no deliveries past the messages that its filters exclude (CON-POS-014)."""
        if self.consumer.delivered.consumer_seq or self.consumer.ack_floor.stream_seq:
            return
        if not self.service.active() and not dismissed:
            self._searches = True
        elif self._searches:
            self._searches = False
            if scanned > self.consumer.delivered.stream_seq:
                self._propose(Skip(scanned + 1, self.group.timestamp(), self.consumer.revision))

    def _propose_advance_time_if_due(self) -> None:
        due = self._next_advance_time_deadline()
        if due is not None and due <= self.engine.now:
            self._time_passes = True
            self._propose(
                AdvanceTime(self.consumer.pending.limit_expiry(self.engine.now, self.engine.turn.limits.work))
            )

    def _next_advance_time_deadline(self) -> Nanos | None:
        """Return when the consumer next needs an ``AdvanceTime`` log entry.

        Return None if the consumer has no deadline, or if an ``AdvanceTime`` entry is already waiting to be committed.
        """
        return None if self._time_passes else self.consumer.next_deadline()

    def _propose(self, entry: ConsumerEntry, answer: acks.Answer | None = None) -> None:
        if not self._leadership.end_reason:  # A receipt can arrive before this host has been stopped.
            self.group.propose(ForConsumer(self.name, entry), answer)

    def applied(self, entry: ConsumerEntry, outcome: Applied) -> None:
        """Send the messages and advisories that result from an applied log entry, and schedule further deliveries."""
        if isinstance(entry, ConfirmSent):
            self.sent.on_confirmation_applied()
            self._set_timer()  # An ack wait may have ended meanwhile.
            return
        for seq in outcome.exhausted:
            self.group.advisories.max_deliver(self.name, seq, self.consumer.deliveries[seq])
        abandoned = outcome.at_limit if outcome.at_limit and self.engine.profile.exhausts_on_timeout else ()
        requeued = outcome.requeued - len(abandoned)
        # This must precede the proposals below, because a standalone server applies them immediately.
        retries = self._changes.record_applied_entry(self.consumer, entry, outcome, requeued)
        if isinstance(entry, AdvanceTime):
            self._time_passes = False
            self.engine.turn.spend(outcome.requeued + len(outcome.exhausted))
            for seq in abandoned:
                self._propose(ExhaustDeliveries(seq, self.group.timestamp()))
        elif isinstance(entry, Reset):
            self.sent.start_over()
            self.service.scanned = 0
            self._searches = True
        if retries and (requeued or isinstance(entry, Nak)):
            self._idle.note_redelivery_due(self.engine.now)
        decision, is_settled = self._in_flight, False
        if isinstance(entry, Deliver) and decision is not None:
            self._in_flight = None
            self._deliver(decision, outcome.deliveries)
            is_settled = len(outcome.deliveries) == len(decision.messages) and self._has_nothing_left_to_pull()
        if is_settled or self.service.is_yielding():
            self._set_timer()
        else:
            self.wake()

    def _has_nothing_left_to_pull(self) -> bool:
        """Return whether a pull consumer needs no further delivery pass after all its planned messages were sent."""
        if self._watched or self._changes.anything or self._changes.retry or self.service.repeats:
            return False
        # Heartbeats report how far the stream has been searched, so even a message on another subject needs a pass.
        is_searched = self._changes.last_seq == self.group.replica.stream.store.last_seq
        return (is_searched and not self.consumer.num_pending) or self.service.has_no_waiting_requests()

    def _deliver(self, decision: Decision, deliveries: list[Delivery]) -> None:
        """Send the messages of a committed delivery batch to the clients.

        A message is skipped if it was acknowledged or removed while the batch was being committed.
        """
        stored: list[StoredMessage] = []
        outgoing: list[Message] = []
        for index, message in enumerate(decision.messages):
            made = len(stored)
            if made < len(deliveries) and deliveries[made].seq == message.seq:
                pin = decision.pins[index] if decision.pins else None
                stored.append(message)
                outgoing.append(self._build_message(message, deliveries[made], decision.targets[index], pin))
            else:
                self.service.give_back(decision, index)
        assert len(stored) == len(deliveries), "the committed deliveries must follow the planned order"
        self.service.send(stored, outgoing)
        if deliveries and self.consumer.unconfirmed:
            self.sent.record_sent(self.account, deliveries, outgoing)
        self._send_post_delivery_statuses(decision)

    def _build_message(self, message: StoredMessage, delivery: Delivery, target: Subject, pin: str | None) -> Message:
        reply = b"%b%d.%d.%d.%d.%d" % (
            self._ack_prefix,
            delivery.deliveries,
            message.seq,
            delivery.consumer_seq,
            message.ts,
            delivery.pending,
        )
        header_size, body = message.header_size, message.body
        if self.consumer.config.headers_only:
            header_size, body = as_headers_only(message)
        if pin is not None:
            block = headers.with_headers(body[:header_size], [(b"Nats-Pin-Id", pin.encode())])
            header_size, body = len(block), block + body[header_size:]
        outgoing = Message(message.subject, reply, header_size, body)
        outgoing.target = target
        return outgoing

    def _send_post_delivery_statuses(self, decision: Decision) -> None:
        for target, block in decision.after:
            self.engine.router.post(self.account, target, b"", len(block), block)

    def info(self) -> ConsumerInfo:
        """Return the data for a consumer info response (CON-API-011)."""
        consumer, group = self.consumer, self.group
        info = follower_consumer_info(consumer, group.replica.stream.config, group.cluster_info(), self.engine.now)
        info.num_waiting, info.num_pending = self.service.waiting_request_count(), consumer.num_pending
        info.push_bound = bool(consumer.config.deliver_subject) and self.service.active()
        info.pinned = self.service.pinned()
        return info

    # -- timers -------------------------------------------------------------------------------------------------

    def _delete_if_inactive_or_wake(self, now: Nanos) -> None:
        if self._leadership.end_reason:
            return
        self._changes.anything = True
        if self._update_and_check_inactivity(now):
            if self.engine.router.observer is not None:
                self.engine.router.observer.on_consumer_inactive(self.account.name, self.group.name, self.consumer)
            self.delete()
        else:
            self.wake()

    def _update_and_check_inactivity(self, now: Nanos) -> bool:
        if self.service.active():
            self._idle.since = now
        return self._idle.is_over(now)

    def _set_timer(self) -> None:
        if not self._is_serving():
            return
        deadlines = [self._idle.deadline()]
        # While deliveries are uncommitted, no delivery timer is needed, because the commit triggers the next search for
        # messages.
        if self._in_flight is None:
            deadlines += [self._next_advance_time_deadline(), self.service.next_deadline()]
            deadlines.append(None if self._pace is None else self._pace.next_at)
        deadlines.append(self._pause.deadline())
        first = None
        for deadline in deadlines:
            if deadline is not None and (first is None or deadline < first):
                first = deadline
        self.engine.timers.set(self._timer, None if first is None else max(first, self.engine.now))
