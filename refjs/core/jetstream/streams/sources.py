"""Mirrors and sources, through which a stream's leader copies messages from origin streams (STR-MIR, STR-SRC).

A ``SourceReader`` is an internal JetStream client for one origin stream (docs/decisions/0025). A ``SourceReader``
creates a consumer on the origin stream, which may be on any server, and proposes each delivered message to the log of
the destination stream. The sequence of the last copied message is replicated, so a new leader resumes copying where the
previous leader stopped. After a timeout, a sequence gap, an error response or a full destination stream, a
``SourceReader`` recovers by requesting a new consumer.
"""

from abc import abstractmethod
from collections import deque
from dataclasses import replace
from enum import Enum, unique
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Receiver, Subscription
from refjs.core.api_json.source_requests import CopyAnswer, CopyRequest, decode_copy_response
from refjs.core.engine.engine import Engine, Worker
from refjs.core.engine.timers import Timer
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.consumers.reply_subjects import parse_ack_subject
from refjs.core.jetstream.streams.direct_get import direct_get_subscriptions
from refjs.core.jetstream.streams.lost_copies import LostCopies, Origin
from refjs.core.jetstream.streams.schedule_endings import raise_rules_if_ends_schedule
from refjs.core.jetstream.streams.stream_identity import COPIED_UNTIL
from refjs.core.jetstream.streams.stream_pause import PausedStream
from refjs.core.jetstream.streams.subject_mapping import make_transform
from refjs.core.replica.entries import GroupEntry
from refjs.core.replica.outcomes import GroupOutcome
from refjs.core.storage.log import Log
from refjs.core.stream.copied import MIRROR, Copied, PassOver, Position, Unexpected
from refjs.core.stream.entries import Publish, Refused
from refjs.core.stream.expiry import parse_ttl
from refjs.core.stream.origins import source_filter_subjects, source_key, with_source_header, without_origin_headers
from refjs.core.stream.sequence_limits import COPIED_TOO_FAR, LAST_COPIED
from refjs.core.subject.account_hash import short_hash
from refjs.core.types.config import StreamConfig, StreamSource
from refjs.core.types.digits import parse_u64
from refjs.core.types.log_line import Level
from refjs.core.types.message import LostMessage, Message
from refjs.core.types.records import SourceInfo, StreamInfo
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.rule_set import ORIGINAL_RULES, RULES_8, RULES_11
from refjs.core.types.units import SECOND, Nanos, Seq, Subject
from refjs.core.wire import headers

_LAG_MAX: Final = 10
"""A mirror answers direct get requests for its origin only if its lag is below this many messages (STR-MIR-012)."""
IDENTITY: Final = b"Nats-Stream-Identity"
"""The header that distinguishes an origin stream from an earlier stream with the same name (STR-SRC-008)."""

_SILENCE_MAX: Final[Nanos] = 10 * SECOND
_ANSWER_MAX: Final[Nanos] = 5 * SECOND
_FIRST_ANSWER_MAX: Final[Nanos] = 1 * SECOND
"""The timeout of the first requests in a cluster. After a restart, the origin may not have a leader yet."""
_RETRY_FIRST: Final[Nanos] = 1 * SECOND
_RETRY_MAX: Final[Nanos] = 60 * SECOND
_SLOW_ANSWER_MAX: Final[Nanos] = 30 * SECOND
_SLOW_RETRY_STEP: Final[Nanos] = 10 * SECOND
_SLOW_RETRY_MAX: Final[Nanos] = 120 * SECOND
"""These three apply with ``resumes_copying_slowly``, which also checks for silence only once per ``_SILENCE_MAX``."""
_STALLS_MAX: Final = 3
"""The number of heartbeats that report a missing flow control reply before the stream info shows an error."""
_TOKEN: Final = 8
_UNKNOWN: Final = 1 << 62
_LEVELS: Final = (b"5", b"4", b"")
"""The API levels to request from the server of an origin stream, from newest to oldest.

API level 5 can detect a recreated origin stream, and API level 4 adds dedicated consumers for mirrors and sources. A
request without an API level works with any server that supports mirrors.
"""


def _highest_api_level_index(profile: ReleaseBehaviour) -> int:
    """Return the index in ``_LEVELS`` of the highest API level that the emulated nats-server version supports."""
    return next(index for index, level in enumerate(_LEVELS) if int(level or b"0") <= profile.api_level)


class SourcingGroup(PausedStream):
    """The additional operations that a mirror or source needs from the stream that it copies messages into."""

    log: Log[GroupEntry]

    @abstractmethod
    def transformed_subject(self, subject: Subject) -> Subject:
        """Return the subject under which a message is stored, after applying the stream's subject transform."""

    @abstractmethod
    def check_can_store(self, message: Publish) -> ApiError | None:
        """Return an error if the stream cannot currently store ``message``, and otherwise None."""

    @abstractmethod
    def resume_after_unreadable_message(self) -> None:
        """Continue the deliveries and schedules that waited for an unreadable message."""


@unique
class _Phase(Enum):
    """The event that a source reader is waiting for."""

    NOTHING = 0
    RETRY = 1
    ANSWER = 2
    MESSAGES = 3


@final
class SourceReader(Worker):
    """Copies messages from one origin stream; ``key`` identifies the source, or is ``MIRROR`` for a mirror."""

    __slots__ = (
        "_account",
        "_answering",
        "_delivery",
        "_early",
        "_engine",
        "_error",
        "_failures",
        "_flow",
        "_group",
        "_heard",
        "_held",
        "_held_until",
        "_identity",
        "_in_flight",
        "_is_new_origin",
        "_kind",
        "_lag",
        "_level",
        "_made",
        "_name",
        "_offset",
        "_origin_time",
        "_phase",
        "_seq",
        "_skipped",
        "_stalls",
        "_subscriptions",
        "_timer",
        "_transforms",
        "_unheard",
        "_waiting",
        "_was_refused",
        "key",
        "source",
    )  # fmt: skip

    def __init__(  # noqa: PLR0915 - one statement per field
        self, engine: Engine, account: Account, group: SourcingGroup, source: StreamSource, key: str
    ) -> None:
        self.source = source
        self.key = key
        self._engine = engine
        self._account = account
        self._group = group
        self._transforms = [make_transform(each.src, each.dest) for each in source.subject_transforms]
        self._kind = "MIRROR" if key == MIRROR else "SRC"
        hashed = short_hash(f"{group.name} {account.name}{' ' if key else ''}{key}")
        self._name = f"JS_{self._kind}_{hashed}"
        self._level = max(_highest_api_level_index(engine.profile), 1 if key == MIRROR else 0)
        self._timer = Timer(self._advance_phase_on_timeout)
        self._answering = Timer(self._reply_to_flow_control)
        self._phase = _Phase.NOTHING
        self._subscriptions: list[Subscription] = []
        self._unheard: Subject = b""
        """The API subject on which a request to the origin stream had no responder.

        The request is retried when the API subject gets a subscriber.
        """
        self._made = ""
        """The name of this reader's consumer on the origin stream, or an empty string if no consumer exists."""
        self._identity = b""
        self._is_new_origin = False  # Whether the origin stream has been deleted and recreated.
        self._skipped: Seq = 0
        """The last message of a restored origin that this stream had already copied."""
        self._failures = 0
        self._error: ApiError | None = None
        self._heard: Nanos | None = None
        self._lag = 0
        self._delivery: Seq = 0
        """The consumer sequence of the last accepted delivery."""
        self._seq: Seq = 0
        """The sequence, in the origin stream, of the last message that was copied or proposed for copying."""
        self._origin_time: Nanos = 0
        self._offset = 0
        """These two fields describe the same message, as in ``Position``."""
        self._early: list[Message] = []
        """The messages that the origin stream delivered before it responded to the request to create the consumer."""
        self._waiting: deque[Message] = deque()
        """The messages that wait for the stream's pause. Flow control requests wait too, which bounds their number."""
        self._in_flight: deque[Seq] = deque()
        self._held: Publish | None = None
        """The copied message that the destination stream had no room to store."""
        self._held_until: Nanos = 0
        """The time at which to request a new consumer on the origin stream, even if the destination stream is still too
        full for the next message.

        The origin stream may have removed the message that did not fit, in which case copying can continue with the
        following message.
        """
        self._was_refused = False
        """Whether the next consumer is requested in order to retry a message that the destination stream refused."""
        self._flow: Subject = b""
        """The flow control subject to reply to after all proposed messages have been stored."""
        self._stalls = 0
        self._early_requests = 2
        """How many more requests are repeated at once if the origin does not answer them in time."""

    # -- lifecycle ----------------------------------------------------------------------------------------------

    def start(self) -> None:
        """Start copying messages, resuming from the position recorded in the stream's log."""
        self._enter_phase_with_timeout(_Phase.RETRY, 0)

    def stop(self, *, for_good: bool = False) -> None:
        """Stop copying messages; if ``for_good`` is true, also delete the consumer that this reader created."""
        self._close_subscriptions()
        self._phase = _Phase.NOTHING
        self._engine.timers.set(self._timer, None)
        self._engine.timers.set(self._answering, None)
        self._in_flight.clear()
        if for_good and self._made and self.source.consumer is None:
            self._send_api_request(f"CONSUMER.DELETE.{self.source.name}.{self._made}", b"", b"", b"")
        self._made = ""

    def info(self) -> SourceInfo:
        """Return the status of this mirror or source for a stream info response (STR-MIR-006, STR-SRC-006)."""
        position = self._group.replica.positions.copied_position(self.key)
        active = -1 if self._heard is None else self._engine.now - self._heard
        reports_origin = position is not None and self.key != MIRROR and self._engine.profile.sources_report_origin
        seq = position.seq - position.offset if reports_origin and position is not None else 0
        error = self._error or (table.SOURCE_CONSUMER_FLOW_CONTROL_STALLED if self._stalls >= _STALLS_MAX else None)
        return SourceInfo(self.source, self._count_uncopied(), active, seq, "" if error is None else error.to_json())

    def _count_uncopied(self) -> int:
        return self._lag + len(self._in_flight) + len(self._waiting)

    def lag(self) -> int:
        """Return the known number of messages in the origin stream that have not been copied yet."""
        return _UNKNOWN if self._heard is None else self._count_uncopied()

    def _close_subscriptions(self) -> None:
        for subscription in self._subscriptions:
            self._account.unsubscribe(subscription)
        self._subscriptions = []
        self._early = []
        self._lag += len(self._waiting)
        self._waiting.clear()
        self._flow, self._stalls = b"", 0
        if self._unheard:
            self._engine.unwatch_interest(self._unheard, self)
            self._unheard = b""

    def work(self) -> None:
        """Retry the consumer request immediately if the origin's API subject now has a subscriber."""
        is_waiting = self._is_slow() and self._phase is _Phase.ANSWER
        if self._unheard and not is_waiting and self._account.has_interest(self._unheard):
            self._recreate_consumer_after_delay()

    def _is_slow(self) -> bool:
        """Return whether the timeouts of nats-server apply. They do after the origin has answered once."""
        return self._engine.options.resumes_copying_slowly and self._heard is not None

    def _enter_phase_with_timeout(self, phase: _Phase, duration: Nanos) -> None:
        self._phase = phase
        self._engine.timers.set(self._timer, self._engine.now + duration)

    def _recreate_consumer_after_delay(self, duration: Nanos = 0) -> None:
        """Abandon the current consumer on the origin stream, and request a new consumer after ``duration``."""
        self._close_subscriptions()
        self._enter_phase_with_timeout(_Phase.RETRY, duration)

    def _retry_with_backoff(self, error: ApiError | None) -> None:
        """Record an error and retry the consumer request with exponential backoff (STR-MIR-010)."""
        self._error = error
        delay = min(_RETRY_FIRST << self._failures, _RETRY_MAX)
        self._failures = min(self._failures + 1, 16)
        if self._is_slow():
            delay = min(self._failures * _SLOW_RETRY_STEP, _SLOW_RETRY_MAX)
        self._enter_phase_with_timeout(_Phase.RETRY, delay)

    def _advance_phase_on_timeout(self, _: Nanos) -> None:
        match self._phase:
            case _Phase.RETRY if (
                self._held is not None
                and self._engine.now < self._held_until
                and self._group.check_can_store(self._held) is not None
            ):
                self._enter_phase_with_timeout(_Phase.RETRY, _RETRY_FIRST)
            case _Phase.RETRY:
                self._ask()
            case _Phase.ANSWER if self._may_origin_be_electing():
                self._early_requests -= 1
                self._ask()
            case _Phase.ANSWER:
                self._retry_with_backoff(self._error)
            case _Phase.MESSAGES:
                self._recreate_consumer_if_stalled()
            case _Phase.NOTHING:
                pass

    def _recreate_consumer_if_stalled(self) -> None:
        """Request a new consumer if no message or heartbeat has arrived from the origin for too long."""
        heard = self._engine.now if self._heard is None else self._heard
        left = heard + _SILENCE_MAX - self._engine.now
        if left > 0:
            self._enter_phase_with_timeout(_Phase.MESSAGES, _SILENCE_MAX if self._is_slow() else left)
        else:
            self._recreate_consumer_after_delay()

    # -- requesting a consumer ----------------------------------------------------------------------------------

    def _ask(self) -> None:
        """Request a consumer on the origin stream that starts after the last copied message."""
        self._close_subscriptions()
        self._held, self._skipped = None, 0
        position = self._group.replica.positions.copied_position(self.key)
        if position is not None and position.identity == self._identity:
            self._is_new_origin = False
        last = Position(0, b"") if position is None or self._is_new_origin else position
        self._seq, self._origin_time, self._offset = last.seq - last.offset, self._find_origin_time(last), last.offset
        inbox = b"$JSC.R." + self._engine.rng.token(_TOKEN)
        deliver = self._choose_deliver_subject()
        self._subscriptions = [
            Subscription(inbox, sink=self._on_consumer_create_response),
            Subscription(deliver, sink=self._receive),
        ]
        self._account.add_subscriptions(self._subscriptions)
        level = _LEVELS[self._level]
        pairs = [(b"Nats-Required-Api-Level", level)] if level else []
        if level == _LEVELS[0]:
            pairs.append((IDENTITY, last.identity))
        if self._origin_time > 0:
            pairs.append((COPIED_UNTIL, b"%d" % self._origin_time))
        block = headers.build(b"", pairs) if pairs else b""
        if self.source.consumer is not None:
            self._send_api_request(f"CONSUMER.RESET.{self.source.name}.{self.source.consumer.name}", inbox, block, b"")
        else:
            request = self._copy_request(deliver)
            request.knows_sourcing = level != b""
            # Give the consumer a new name. An older nats-server may still have the previous consumer, and cannot change
            # the start position of an existing consumer.
            if not request.knows_sourcing:
                request.name += f"-{self._engine.rng.token(_TOKEN).decode()}"
            self._send_api_request(request.subject(), inbox, block, request.encode_body())
        timeout = _SLOW_ANSWER_MAX if self._is_slow() and self.source.consumer is None else _ANSWER_MAX
        self._enter_phase_with_timeout(_Phase.ANSWER, _FIRST_ANSWER_MAX if self._may_origin_be_electing() else timeout)

    def _may_origin_be_electing(self) -> bool:
        """Return whether this leader has only just started. The origin often changes its leader at the same time."""
        is_first = self._heard is None and not self._failures and self.source.external is None
        return is_first and self._early_requests > 0 and not self._engine.cluster_view.is_standalone

    def _detects_reused_seqs(self) -> bool:
        return self._engine.profile.sources_report_origin and self._engine.cluster_view.rules >= RULES_11

    def _find_origin_time(self, last: Position) -> Nanos:
        """Return when the origin stored the last copied message, or 0. A mirror's own message has that time too."""
        if last.origin_time or self.key != MIRROR or not self._detects_reused_seqs():
            return last.origin_time
        message = self._group.replica.stream.store.get(last.seq)
        return 0 if message is None else message.ts

    def _copy_request(self, deliver: Subject) -> CopyRequest:
        request = CopyRequest(self.source.name, self._name, deliver.decode(), source_filter_subjects(self.source))
        if self._seq:
            request.start_seq = self._seq + 1
        elif not self._is_new_origin:
            request.start_seq, request.start_time = self.source.opt_start_seq, self.source.opt_start_time
        kind = "mirror" if self.key == MIRROR else "src"
        request.metadata = {f"_nats.{kind}.acc": self._account.name, f"_nats.{kind}.stream": self._group.name}
        return request

    def _choose_deliver_subject(self) -> Subject:
        if self.source.consumer is not None:
            return self.source.consumer.deliver_subject.encode()
        external = self.source.external
        prefix = external.deliver.encode() if external is not None and external.deliver else b"$JS"
        return b"%b.%b.%b" % (prefix, self._kind[:1].encode(), self._engine.rng.token(_TOKEN))

    def _build_api_subject(self, tokens: str) -> Subject:
        external = self.source.external
        prefix = external.api if external is not None and external.api else "$JS.API"
        subject = f"{prefix}.{tokens}".encode()
        mappings = self._account.mappings
        return subject if mappings is None else mappings.map_subject(subject, self._engine.rng)

    def _send_api_request(self, tokens: str, reply: Subject, block: bytes, body: bytes) -> None:
        """Send a request to the JetStream API that serves the origin stream."""
        subject = self._build_api_subject(tokens)
        if reply and not self._unheard and not self._account.has_interest(subject):
            self._unheard = subject
            self._engine.watch_interest(subject, self)
        self._engine.router.post(self._account, subject, reply, len(block), block + body)

    def _on_consumer_create_response(self, message: Message) -> bool:
        if self._phase is not _Phase.ANSWER:
            return True
        answer = decode_copy_response(message.payload())
        if answer.error is not None:
            self._retry_after_api_error(answer.error)
            return True
        if self.source.consumer is not None and not answer.flow_control:
            mirrors = self.key == MIRROR
            self._retry_after_api_error(
                table.MIRROR_CONSUMER_REQUIRES_ACK_FC if mirrors else table.SOURCE_CONSUMER_REQUIRES_ACK_FC
            )
            return True
        self._made = answer.name
        if self._engine.profile.sources_report_origin:
            self._identity = headers.get(message.headers(), IDENTITY) or b""
        self._start_copying(answer)
        return True

    def _retry_after_api_error(self, error: ApiError) -> None:
        """Handle an error response from the origin stream by starting over, lowering the API level, or retrying."""
        if error.has_same_error_code(table.CONSUMER_STREAM_IDENTITY_MISMATCH) and not self._is_new_origin:
            text = f'JetStream source stream "{self.source.name}" for stream {self._log_label()} was recreated'
            self._engine.log(Level.WARN, text)
            self._is_new_origin, self._identity = True, b""
            self._recreate_consumer_after_delay()
        elif error.has_same_error_code(table.REQUIRED_API_LEVEL) and self._level + 1 < len(_LEVELS):
            self._level += 1
            self._recreate_consumer_after_delay()
        else:
            text = (
                f"JetStream cannot copy {self.source.name} into stream {self._log_label()}: {error.text} ({error.code})"
            )
            self._engine.log_rate_limited(Level.WARN, text)
            self._retry_with_backoff(error)

    def _log_label(self) -> str:
        return f"'{self._account.name} > {self._group.name}'"

    def _start_copying(self, answer: CopyAnswer) -> None:
        self._error = None
        self._failures = 0
        self._heard = self._engine.now
        self._lag = answer.num_pending
        self._delivery = answer.consumer_seq
        # nats-server does not retry a refused message, so a retry must not raise the last sequence (STR-MIR-014).
        may_skip, self._was_refused = self.key == MIRROR and not self._was_refused, False
        skipped = answer.stream_seq + self._offset
        if may_skip and self._group.replica.stream.store.last_seq < skipped <= LAST_COPIED:
            self._group.propose(PassOver(skipped, RULES_11 if self._detects_reused_seqs() else ORIGINAL_RULES))
        self._enter_phase_with_timeout(_Phase.MESSAGES, _SILENCE_MAX)
        early, self._early = self._early, []
        for message in early:
            self._receive(message)

    # -- copying ------------------------------------------------------------------------------------------------

    def _receive(self, message: Message) -> bool:
        """Handle a delivery or control message from the consumer on the origin stream."""
        if self._phase is _Phase.ANSWER:
            self._early.append(message)
            return True
        if self._phase is not _Phase.MESSAGES:
            return True
        self._heard = self._engine.now
        if self._waiting or self._group.waiting.must_wait:
            if not self._waiting:
                self._group.waiting.add(self._release_waiting_messages)
            self._waiting.append(message)
        else:
            self._handle_delivery_or_status(message)
        return True

    def _release_waiting_messages(self) -> None:
        while self._waiting and not self._group.waiting.must_wait:
            self._handle_delivery_or_status(self._waiting.popleft())
        if self._waiting:
            self._group.waiting.add(self._release_waiting_messages)

    def _handle_delivery_or_status(self, message: Message) -> None:
        delivered = parse_ack_subject(message.reply)
        if delivered is None:
            self._control(message.reply, message.headers())
        elif delivered.consumer_seq != self._delivery + 1:
            self._recreate_consumer_after_delay()
        else:
            self._delivery, self._stalls = delivered.consumer_seq, 0
            self._lag = delivered.pending
            if self._is_new_origin and not self._seq and self._was_copied_before_restore(delivered.seq, delivered.ts):
                self._skipped = delivered.seq
            elif delivered.seq > self._seq or 0 < self._origin_time < delivered.ts:
                self._copy_message(message, delivered.seq, delivered.ts)

    def _was_copied_before_restore(self, seq: Seq, ts: Nanos) -> bool:
        """Return whether a new origin's message is an old one. A restore changes the identity, but no timestamp."""
        positions = self._group.replica.positions
        last = positions.copied_position(self.key)
        is_old = (
            last is not None and seq <= last.seq - last.offset and ts <= positions.find_latest_origin_time(self.key)
        )
        return is_old and self._engine.profile.corrects_faults

    def _copy_message(self, copied: Message, seq: Seq, ts: Nanos) -> None:
        """Convert a message from the origin to its stored form and propose it to the stream's log."""
        subject, header_size, body = copied.subject, copied.header_size, copied.body
        previous = self._seq + self._offset
        if seq <= self._seq or (self.key == MIRROR and self._group.replica.positions.was_passed(seq + self._offset)):
            self._continue_after_reused_seq(previous, seq)
        self._seq, self._origin_time = seq, ts if self._detects_reused_seqs() else 0
        if self.key == MIRROR:
            if seq + self._offset > LAST_COPIED:
                self._close_subscriptions()
                self._retry_after_api_error(table.STREAM_STORE_FAILED.filled(COPIED_TOO_FAR))
                return
            header_size, body = without_origin_headers(header_size, body)
        else:
            ts = self._group.timestamp()
            reports_origin = subject if self._engine.profile.source_reports_subject else b""
            header_size, body = with_source_header(self.key, seq, reports_origin, self._identity, header_size, body)
        message = Publish(self.subject_of_copy(subject), header_size, body, ts)
        stream = self._group.replica.stream
        if stream.config.subject_delete_marker_ttl:
            message = stream.raise_ttl(message, parse_ttl(headers.get(body[:header_size], b"Nats-TTL")))
        refused = self._group.check_can_store(message)
        if refused is not None:
            self._pause_copying(message, refused)
            return
        self._in_flight.append(seq + self._offset)
        if stream.config.allow_rollup_hdrs:
            raise_rules_if_ends_schedule(self._engine, message)
        entry = Copied(self.key, previous, seq + self._offset, self._identity, message)
        entry.origin_time, entry.offset = self._origin_time, self._offset
        if self.key == MIRROR and stream.config.duplicate_window > 0:
            entry.rules = RULES_8
        self._group.propose(entry, self._on_proposal_applied)

    def _continue_after_reused_seq(self, previous: Seq, seq: Seq) -> None:
        """Count on from ``previous``, because the origin has stored a new message at ``seq`` again (STR-SRC-015)."""
        last = max(previous, self._group.replica.stream.store.last_seq) if self.key == MIRROR else previous
        self._offset = last + 1 - seq
        text = f'JetStream stream "{self.source.name}" has lost messages and uses sequence {seq} again'
        self._engine.log_rate_limited(Level.WARN, f"{text}; stream {self._log_label()} copies the new messages")

    def has_origin_seqs(self) -> bool:
        """Return whether the copies still have the sequences of their originals."""
        return not self._offset

    def request_original(self, seq: Seq, reply: Subject) -> None:
        """Ask the origin for its message ``seq``."""
        self._engine.router.post(
            self._account, self._build_api_subject(f"STREAM.MSG.GET.{self.source.name}"), reply, 0, b'{"seq":%d}' % seq
        )

    def subject_of_copy(self, subject: Subject) -> Subject:
        """Return the subject under which a message of the origin is stored."""
        return self._group.transformed_subject(self._transform_subject(subject))

    def _transform_subject(self, subject: Subject) -> Subject:
        for transform in self._transforms:
            renamed = None if transform is None else transform.apply(subject, self._engine.rng)
            if renamed is not None:
                return renamed
        return subject

    def _pause_copying(self, message: Publish, refused: ApiError) -> None:
        """Pause copying until the destination stream can store ``message`` (STR-SRC-010)."""
        text = f"Stream {self._log_label()} cannot store what it copies from {self.source.name}: {refused.text}"
        self._engine.log_rate_limited(Level.WARN, text)
        self._held, self._was_refused = message, True
        self._lag += self._engine.profile.corrects_faults
        self._held_until = self._engine.now + _SILENCE_MAX
        self._recreate_consumer_after_delay(_RETRY_FIRST)

    def _on_proposal_applied(self, outcome: GroupOutcome) -> None:
        """Handle the result of the oldest in-flight proposal, unless this reader has been stopped."""
        if not self._in_flight:
            return
        seq = self._in_flight.popleft()
        position = self._group.replica.positions.copied_position(self.key)
        copied = position is not None and position.seq >= seq
        is_missing = isinstance(outcome, Refused | Unexpected) and not copied
        self._lag += is_missing and self._engine.profile.corrects_faults
        if is_missing and self._phase is _Phase.MESSAGES:
            self._was_refused = isinstance(outcome, Refused)
            self._recreate_consumer_after_delay(_RETRY_FIRST)
        self._confirm_soon()

    # -- flow control -------------------------------------------------------------------------------------------

    def _control(self, reply: Subject, block: bytes) -> None:
        """Handle a heartbeat or flow control request from the origin (CON-PSH-003, CON-PSH-004)."""
        last = parse_u64(headers.get(block, b"Nats-Last-Consumer") or b"")
        if last is not None and last > self._delivery:
            self._recreate_consumer_after_delay()
            return
        flow = reply or headers.get(block, b"Nats-Consumer-Stalled") or b""
        if not reply:  # A reply that waits for messages to be stored has not been lost.
            self._stalls = self._stalls + 1 if flow and not self._in_flight else 0
        if self._stalls == _STALLS_MAX:
            text = f"JetStream stream {self._log_label()}: flow control replies do not reach {self.source.name}"
            self._engine.log(Level.WARN, f"{text}; check that the account imports $JS.FC.>")
        if flow:
            self._flow = flow
            self._confirm_soon()

    def _confirm_soon(self) -> None:
        """Schedule the flow control reply for a later event loop turn, after all copied messages are stored.

        If the origin stream is on the same server, an immediate flow control reply would trigger more deliveries within
        the same call.
        """
        if self._flow and not self._in_flight:
            self._engine.timers.set(self._answering, self._engine.now)

    def _reply_to_flow_control(self, _: Nanos) -> None:
        """Send a flow control reply, which acknowledges the copied messages to the origin stream (CON-PSH-007)."""
        flow, self._flow = self._flow, b""
        if not flow or self._in_flight:
            self._flow = flow
            return
        pairs = [
            (b"Nats-Last-Consumer", b"%d" % self._delivery),
            (b"Nats-Last-Stream", b"%d" % (self._seq or self._skipped)),
        ]
        block = headers.build(b"", pairs)
        self._engine.router.post(self._account, flow, b"", len(block), block)


@final
class Sources:
    """The readers for all origin streams of one mirror or sourcing stream."""

    def __init__(self, engine: Engine, account: Account, group: SourcingGroup) -> None:
        self._engine = engine
        self._account = account
        self._group = group
        self._readers: dict[str, SourceReader] = {}
        self._lost = LostCopies(engine, account, group, self._resume_after_repair)

    def _resume_after_repair(self) -> None:
        self._group.log.begin_checkpoint()  # No log entry names the new place of a restored body.
        self._group.resume_after_unreadable_message()

    def take_over_lost_copy(self, loss: LostMessage) -> bool:
        """Return whether the stream has an origin. If so, the message is now restored from it, or given up."""
        readers = list(self._readers.values())
        if readers:
            is_sole = len(readers) == 1 and not self._group.replica.stream.config.subjects
            only = readers[0]
            self._lost.add(loss, Origin(only.key, only.request_original, only.subject_of_copy) if is_sole else None)
        return len(readers) > 0

    def follow(self, config: StreamConfig) -> None:
        """Start and stop copying from origin streams to match the mirror or sources in ``config``."""
        wanted = _sources_by_key(config)
        for key in [key for key, reader in self._readers.items() if wanted.get(key) != reader.source]:
            self._readers.pop(key).stop(for_good=key not in wanted)
        for key, source in wanted.items():
            if key not in self._readers:
                reader = SourceReader(self._engine, self._account, self._group, source, key)
                self._readers[key] = reader
                reader.start()

    def stop(self, *, for_good: bool = False) -> None:
        """Stop copying from all origin streams.

        If ``for_good`` is true, also delete the consumers that were created on the origin streams.
        """
        for reader in self._readers.values():
            reader.stop(for_good=for_good)
        self._readers = {}
        self._lost.stop()

    def mirror_direct_subscriptions(self, config: StreamConfig, receive: Receiver) -> list[Subscription]:
        """Return the subscriptions with which a mirror answers direct get requests for its origin (STR-MIR-012)."""

        def receive_where_current(message: Message) -> bool:
            reader = self._readers.get(MIRROR)
            lag = _LAG_MAX if reader is None or not reader.has_origin_seqs() else reader.lag()
            return lag < _LAG_MAX and receive(message)

        mirror = config.mirror
        if (
            mirror is None
            or not config.mirror_direct
            or config.subject_transform is not None
            or not _is_full_local_mirror(mirror)
        ):
            return []
        return direct_get_subscriptions(mirror.name, receive_where_current)

    def add_status_to_info(self, info: StreamInfo) -> None:
        """Add the status of the mirror or sources to a stream info.

        A follower does not copy messages from origin streams, so a follower reports default values for each mirror or
        source. The response to a request that creates a mirror is sent before copying starts, and omits the mirror's
        filter subject (STR-MIR-006).
        """
        for key, source in _sources_by_key(info.config).items():
            reader = self._readers.get(key)
            if reader is not None:
                shown = reader.info()
            else:
                shown = SourceInfo(replace(source, filter_subject="") if key == MIRROR else source)
            if key == MIRROR:
                info.mirror = shown
            else:
                info.sources.append(shown)


def _is_full_local_mirror(mirror: StreamSource) -> bool:
    """Return whether a mirror copies every message of a local origin stream without changing subjects."""
    begins = mirror.opt_start_seq or mirror.opt_start_time is not None
    return not (begins or mirror.filter_subject or mirror.subject_transforms or mirror.external is not None)


def _sources_by_key(config: StreamConfig) -> dict[str, StreamSource]:
    """Return the mirror or sources of a stream, keyed by source key."""
    if config.mirror is not None:
        return {MIRROR: config.mirror}
    return {source_key(source): source for source in config.sources}
