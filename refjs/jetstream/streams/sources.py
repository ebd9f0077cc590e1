"""All that one stream copies from others, as a mirror or by sources, while its replica here leads (STR-MIR, STR-SRC).

A ``SourceReader`` is an internal client of one origin's API (docs/decisions/0025).  It asks the origin for a consumer,
wherever the origin is, and proposes what arrives to the log of its own stream; how far that came is part of the
stream's state, so that the next leader goes on from there.  Silence, a gap, a refusal and a full stream all have the
same cure: to ask again, later.
"""

from __future__ import annotations

from abc import abstractmethod
from collections import deque
from dataclasses import replace
from enum import Enum, unique
from typing import Final, final

from refjs.account.account import Account
from refjs.account.subscription import Receiver, Subscription
from refjs.api_json.source_requests import CopyAnswer, CopyRequest, decode_copy_answer
from refjs.engine.engine import Engine, Worker
from refjs.engine.timers import Timer
from refjs.errors import table
from refjs.errors.table import ApiError
from refjs.jetstream.consumers.consumer_host import StreamGroup
from refjs.jetstream.consumers.reply_subjects import read_delivered
from refjs.jetstream.streams.direct_get import read_directly
from refjs.jetstream.streams.subject_mapping import make_transform
from refjs.replica.outcomes import GroupOutcome
from refjs.stream.copied import MIRROR, Copied, PassOver, Unexpected
from refjs.stream.entries import Publish, Refused
from refjs.stream.origins import as_copied, as_sourced, filters_of, source_key
from refjs.stream.sequence_limits import COPIED_TOO_FAR, LAST_COPIED
from refjs.subject.account_hash import short_hash
from refjs.types.config import StreamConfig, StreamSource
from refjs.types.digits import read_u64
from refjs.types.log_line import Level
from refjs.types.message import Message
from refjs.types.profile import Profile
from refjs.types.records import SourceInfo, StreamInfo
from refjs.types.units import SECOND, Nanos, Seq, Subject
from refjs.wire import headers

_LAG_MAX: Final = 10
"""How many messages a mirror may lack, less one, and answer in the place of its origin (STR-MIR-012)."""
IDENTITY: Final = b"Nats-Stream-Identity"
"""The header that tells an origin from an older one of its name (STR-SRC-008)."""

_SILENCE_MAX: Final[Nanos] = 10 * SECOND
_ANSWER_MAX: Final[Nanos] = 5 * SECOND
_RETRY_FIRST: Final[Nanos] = 1 * SECOND
_RETRY_MAX: Final[Nanos] = 60 * SECOND
_TOKEN: Final = 8
_UNKNOWN: Final = 1 << 62
_LEVELS: Final = (b"5", b"4", b"")
"""What an origin must know: identities, consumers made for copying, or nothing that is newer than mirrors."""


def _known_level(profile: Profile) -> int:
    """Return the place of the highest level that a release itself has."""
    return next(index for index, level in enumerate(_LEVELS) if int(level or b"0") <= profile.api_level)


class SourcingGroup(StreamGroup):
    """What a copier asks of the stream that it copies into, beside what consumers ask."""

    @abstractmethod
    def stored_as(self, subject: Subject) -> Subject:
        """Return the subject under which the stream stores a message."""

    @abstractmethod
    def why_not_copied(self, message: Publish) -> ApiError | None:
        """Return why the stream cannot store ``message`` now, or None."""


@unique
class _Phase(Enum):
    """What is waited for."""

    NOTHING = 0
    RETRY = 1
    ANSWER = 2
    MESSAGES = 3


@final
class SourceReader(Worker):
    """Copies one origin; ``key`` is ``MIRROR``, or that of the source."""

    def __init__(self, engine: Engine, account: Account, group: SourcingGroup, source: StreamSource, key: str) -> None:
        self.source = source
        self.key = key
        self._engine = engine
        self._account = account
        self._group = group
        self._transforms = [make_transform(each.src, each.dest) for each in source.subject_transforms]
        self._kind = "MIRROR" if key == MIRROR else "SRC"
        hashed = short_hash(f"{group.name} {account.name}{' ' if key else ''}{key}")
        self._name = f"JS_{self._kind}_{hashed}"
        self._level = max(_known_level(engine.profile), 1 if key == MIRROR else 0)
        self._timer = Timer(self._on_timeout)
        self._answering = Timer(self._confirm)
        self._phase = _Phase.NOTHING
        self._subscriptions: list[Subscription] = []
        self._unheard: Subject = b""
        """What was asked without a receiver; the reader is woken when there is one."""
        self._made = ""
        """The consumer that the origin made for us; empty while there is none."""
        self._identity = b""
        self._is_new_origin = False  # the origin is another one than the one that was copied so far
        self._failures = 0
        self._error: ApiError | None = None
        self._heard: Nanos | None = None
        self._lag = 0
        self._delivery: Seq = 0
        """The last delivery of the consumer that was taken."""
        self._seq: Seq = 0
        """The origin's message that was proposed last, or copied before."""
        self._early: list[Message] = []
        """What arrived before the answer that says where it stands."""
        self._in_flight: deque[Seq] = deque()
        self._held: Publish | None = None
        """The message for which there was no room."""
        self._held_until: Nanos = 0
        """When the origin is asked again all the same: it may not have the message any more."""
        self._flow: Subject = b""
        """Where the origin wants to hear how far we are, once everything proposed is stored."""

    # -- coming and going ---------------------------------------------------------------------------------------

    def start(self) -> None:
        """Begin, or go on where the stream's log left off."""
        self._wait(_Phase.RETRY, 0)

    def stop(self, *, for_good: bool = False) -> None:
        """Stop copying; ``for_good`` lets the origin forget us, too."""
        self._hang_up()
        self._phase = _Phase.NOTHING
        self._engine.timers.set(self._timer, None)
        self._engine.timers.set(self._answering, None)
        self._in_flight.clear()
        if for_good and self._made and self.source.consumer is None:
            self._request(f"CONSUMER.DELETE.{self.source.name}.{self._made}", b"", b"", b"")
        self._made = ""

    def info(self) -> SourceInfo:
        """Return how the copying goes (STR-MIR-006, STR-SRC-006)."""
        position = self._group.replica.positions.find(self.key)
        active = -1 if self._heard is None else self._engine.now - self._heard
        reports_origin = position is not None and self.key != MIRROR and self._engine.profile.sources_report_origin
        seq = position.seq if reports_origin and position is not None else 0
        error = "" if self._error is None else self._error.to_json()
        return SourceInfo(self.source, self._lag, active, seq, error)

    def lag(self) -> int:
        """Return how many messages of the origin are missing here, as far as it is known."""
        return _UNKNOWN if self._heard is None else self._lag + len(self._in_flight)

    def _hang_up(self) -> None:
        for subscription in self._subscriptions:
            self._account.unsubscribe(subscription)
        self._subscriptions = []
        self._early = []
        self._flow = b""
        if self._unheard:
            self._engine.stop_listening(self._unheard, self)
            self._unheard = b""

    def work(self) -> None:
        """Ask again at once where there is a receiver now."""
        if self._unheard and self._account.has_interest(self._unheard):
            self._again()

    def _wait(self, phase: _Phase, duration: Nanos) -> None:
        self._phase = phase
        self._engine.timers.set(self._timer, self._engine.now + duration)

    def _again(self, duration: Nanos = 0) -> None:
        """Leave the consumer that there is, and ask for another one after ``duration``."""
        self._hang_up()
        self._wait(_Phase.RETRY, duration)

    def _fail(self, error: ApiError | None) -> None:
        """Note why there is nothing to copy, and ask again, ever later (STR-MIR-010)."""
        self._error = error
        self._wait(_Phase.RETRY, min(_RETRY_FIRST << self._failures, _RETRY_MAX))
        self._failures = min(self._failures + 1, 16)

    def _on_timeout(self, _: Nanos) -> None:
        match self._phase:
            case _Phase.RETRY if (
                self._held is not None
                and self._engine.now < self._held_until
                and self._group.why_not_copied(self._held) is not None
            ):
                self._wait(_Phase.RETRY, _RETRY_FIRST)
            case _Phase.RETRY:
                self._ask()
            case _Phase.ANSWER:
                self._fail(self._error)
            case _Phase.MESSAGES:
                self._watch()
            case _Phase.NOTHING:
                pass

    def _watch(self) -> None:
        """See whether the origin was silent for too long."""
        heard = self._engine.now if self._heard is None else self._heard
        left = heard + _SILENCE_MAX - self._engine.now
        if left > 0:
            self._wait(_Phase.MESSAGES, left)
        else:
            self._again()

    # -- asking -------------------------------------------------------------------------------------------------

    def _ask(self) -> None:
        """Ask the origin for a consumer that begins behind what is copied."""
        self._hang_up()
        self._held = None
        position = self._group.replica.positions.find(self.key)
        if position is not None and position.identity == self._identity:
            self._is_new_origin = False
        self._seq = 0 if position is None or self._is_new_origin else position.seq
        inbox = b"$JSC.R." + self._engine.rng.token(_TOKEN)
        deliver = self._deliver_subject()
        self._subscriptions = [Subscription(inbox, sink=self._answered), Subscription(deliver, sink=self._receive)]
        self._account.subscribe_all(self._subscriptions)
        level = _LEVELS[self._level]
        pairs = [(b"Nats-Required-Api-Level", level)] if level else []
        if level == _LEVELS[0]:
            pairs.append((IDENTITY, position.identity if position is not None and not self._is_new_origin else b""))
        block = headers.build(b"", pairs) if pairs else b""
        if self.source.consumer is not None:
            self._request(f"CONSUMER.RESET.{self.source.name}.{self.source.consumer.name}", inbox, block, b"")
        else:
            request = self._copy_request(deliver)
            request.knows_sourcing = level != b""
            if not request.knows_sourcing:  # there the last one may still be, and does not begin elsewhere
                request.name += f"-{self._engine.rng.token(_TOKEN).decode()}"
            self._request(request.subject(), inbox, block, request.body())
        self._wait(_Phase.ANSWER, _ANSWER_MAX)

    def _copy_request(self, deliver: Subject) -> CopyRequest:
        request = CopyRequest(self.source.name, self._name, deliver.decode(), filters_of(self.source))
        if self._seq:
            request.start_seq = self._seq + 1
        elif not self._is_new_origin:
            request.start_seq, request.start_time = self.source.opt_start_seq, self.source.opt_start_time
        kind = "mirror" if self.key == MIRROR else "src"
        request.metadata = {f"_nats.{kind}.acc": self._account.name, f"_nats.{kind}.stream": self._group.name}
        return request

    def _deliver_subject(self) -> Subject:
        if self.source.consumer is not None:
            return self.source.consumer.deliver_subject.encode()
        external = self.source.external
        prefix = external.deliver.encode() if external is not None and external.deliver else b"$JS"
        return b"%b.%b.%b" % (prefix, self._kind[:1].encode(), self._engine.rng.token(_TOKEN))

    def _request(self, tokens: str, reply: Subject, block: bytes, body: bytes) -> None:
        """Send a request to the API that answers for the origin."""
        external = self.source.external
        prefix = external.api if external is not None and external.api else "$JS.API"
        subject = f"{prefix}.{tokens}".encode()
        if self._account.mappings is not None:
            subject = self._account.mappings.apply(subject, self._engine.rng)
        if reply and not self._unheard and not self._account.has_interest(subject):
            self._unheard = subject
            self._engine.listen_for_interest(subject, self)
        self._engine.router.post(self._account, subject, reply, len(block), block + body)

    def _answered(self, message: Message) -> bool:
        if self._phase is not _Phase.ANSWER:
            return True
        answer = decode_copy_answer(message.payload())
        if answer.error is not None:
            self._refused(answer.error)
            return True
        if self.source.consumer is not None and not answer.flow_control:
            mirrors = self.key == MIRROR
            self._refused(table.MIRROR_CONSUMER_REQUIRES_ACK_FC if mirrors else table.SOURCE_CONSUMER_REQUIRES_ACK_FC)
            return True
        self._made = answer.name
        if self._engine.profile.sources_report_origin:
            self._identity = headers.get(message.headers(), IDENTITY) or b""
        self._begin(answer)
        return True

    def _refused(self, error: ApiError) -> None:
        """See what an origin's refusal asks for: an older form, another beginning, or patience."""
        if error.is_kind(table.CONSUMER_STREAM_IDENTITY_MISMATCH) and not self._is_new_origin:
            text = f'JetStream source stream "{self.source.name}" for stream {self._label()} was recreated'
            self._engine.log(Level.WARN, text)
            self._is_new_origin, self._identity = True, b""
            self._again()
        elif error.is_kind(table.REQUIRED_API_LEVEL) and self._level + 1 < len(_LEVELS):
            self._level += 1
            self._again()
        else:
            text = f"JetStream cannot copy {self.source.name} into stream {self._label()}: {error.text} ({error.code})"
            self._engine.log_rate_limited(Level.WARN, text)
            self._fail(error)

    def _label(self) -> str:
        return f"'{self._account.name} > {self._group.name}'"

    def _begin(self, answer: CopyAnswer) -> None:
        self._error = None
        self._failures = 0
        self._heard = self._engine.now
        self._lag = answer.num_pending
        self._delivery = answer.consumer_seq
        if self.key == MIRROR and self._group.replica.stream.store.last_seq < answer.stream_seq <= LAST_COPIED:
            self._group.propose(PassOver(answer.stream_seq))
        self._wait(_Phase.MESSAGES, _SILENCE_MAX)
        early, self._early = self._early, []
        for message in early:
            self._receive(message)

    # -- copying ------------------------------------------------------------------------------------------------

    def _receive(self, message: Message) -> bool:
        """Take what the origin sends."""
        if self._phase is _Phase.ANSWER:
            self._early.append(message)
            return True
        if self._phase is not _Phase.MESSAGES:
            return True
        self._heard = self._engine.now
        delivered = read_delivered(message.reply)
        if delivered is None:
            self._control(message.reply, message.headers())
        elif delivered.consumer_seq != self._delivery + 1:
            self._again()
        else:
            self._delivery = delivered.consumer_seq
            self._lag = delivered.pending
            if delivered.seq > self._seq:
                self._copy(message, delivered.seq, delivered.ts)
        return True

    def _copy(self, copied: Message, seq: Seq, ts: Nanos) -> None:
        """Propose a message as it is to be stored."""
        subject, header_size, body = copied.subject, copied.header_size, copied.body
        previous, self._seq = self._seq, seq
        if self.key == MIRROR:
            if seq > LAST_COPIED:
                self._hang_up()
                self._refused(table.STREAM_STORE_FAILED.filled(COPIED_TOO_FAR))
                return
            header_size, body = as_copied(header_size, body)
        else:
            ts = self._group.timestamp()
            reports_origin = subject if self._engine.profile.source_reports_subject else b""
            header_size, body = as_sourced(self.key, seq, reports_origin, self._identity, header_size, body)
        message = Publish(self._group.stored_as(self._renamed(subject)), header_size, body, ts)
        refused = self._group.why_not_copied(message)
        if refused is not None:
            self._hold_up(message, refused)
            return
        self._in_flight.append(seq)
        self._group.propose(Copied(self.key, previous, seq, self._identity, message), self._applied)

    def _renamed(self, subject: Subject) -> Subject:
        for transform in self._transforms:
            renamed = None if transform is None else transform.apply(subject, self._engine.rng)
            if renamed is not None:
                return renamed
        return subject

    def _hold_up(self, message: Publish, refused: ApiError) -> None:
        """Wait until ``message`` can be stored; whatever follows it waits with it (STR-SRC-010)."""
        text = f"Stream {self._label()} cannot store what it copies from {self.source.name}: {refused.text}"
        self._engine.log_rate_limited(Level.WARN, text)
        self._held = message
        self._held_until = self._engine.now + _SILENCE_MAX
        self._again(_RETRY_FIRST)

    def _applied(self, outcome: GroupOutcome) -> None:
        """Learn what became of the oldest proposal, unless it is another copier's concern by now."""
        if not self._in_flight:
            return
        seq = self._in_flight.popleft()
        position = self._group.replica.positions.find(self.key)
        copied = position is not None and position.seq >= seq
        if isinstance(outcome, Refused | Unexpected) and not copied and self._phase is _Phase.MESSAGES:
            self._again(_RETRY_FIRST)
        self._confirm_soon()

    # -- flow control -------------------------------------------------------------------------------------------

    def _control(self, reply: Subject, block: bytes) -> None:
        """Answer what the origin says beside its messages (CON-PSH-003, CON-PSH-004)."""
        last = read_u64(headers.get(block, b"Nats-Last-Consumer") or b"")
        if last is not None and last > self._delivery:
            self._again()
            return
        flow = reply or headers.get(block, b"Nats-Consumer-Stalled") or b""
        if flow:
            self._flow = flow
            self._confirm_soon()

    def _confirm_soon(self) -> None:
        """Answer in a turn of its own, once all is stored: an origin on this server goes on at once."""
        if self._flow and not self._in_flight:
            self._engine.timers.set(self._answering, self._engine.now)

    def _confirm(self, _: Nanos) -> None:
        """Tell the origin how far we are: what it kept for us may go (CON-PSH-007)."""
        flow, self._flow = self._flow, b""
        if not flow or self._in_flight:
            self._flow = flow
            return
        pairs = [(b"Nats-Last-Consumer", b"%d" % self._delivery), (b"Nats-Last-Stream", b"%d" % self._seq)]
        block = headers.build(b"", pairs)
        self._engine.router.post(self._account, flow, b"", len(block), block)


@final
class Sources:
    """The readers of one stream's origins."""

    def __init__(self, engine: Engine, account: Account, group: SourcingGroup) -> None:
        self._engine = engine
        self._account = account
        self._group = group
        self._readers: dict[str, SourceReader] = {}

    def follow(self, config: StreamConfig) -> None:
        """Copy what ``config`` names, and nothing else."""
        wanted = _origins(config)
        for key in [key for key, reader in self._readers.items() if wanted.get(key) != reader.source]:
            self._readers.pop(key).stop(for_good=key not in wanted)
        for key, source in wanted.items():
            if key not in self._readers:
                reader = SourceReader(self._engine, self._account, self._group, source, key)
                self._readers[key] = reader
                reader.start()

    def stop(self, *, for_good: bool = False) -> None:
        """Copy nothing any more; ``for_good`` lets the origins forget the stream."""
        for reader in self._readers.values():
            reader.stop(for_good=for_good)
        self._readers = {}

    def stand_in(self, config: StreamConfig, receive: Receiver) -> list[Subscription]:
        """Return what a mirror has to hear of to answer the direct reads of its origin (STR-MIR-012)."""

        def receive_where_current(message: Message) -> bool:
            reader = self._readers.get(MIRROR)
            lag = _LAG_MAX if reader is None else reader.lag()
            return lag < _LAG_MAX and receive(message)

        mirror = config.mirror
        if mirror is None or not config.mirror_direct or config.subject_transform is not None or not _is_whole(mirror):
            return []
        return read_directly(mirror.name, receive_where_current)

    def show(self, info: StreamInfo) -> None:
        """Tell how the copying goes; a replica that does not lead knows nothing of it.

        The answer to the creation of a mirror comes before the copying, and tells nothing of its filter (STR-MIR-006).
        """
        for key, source in _origins(info.config).items():
            reader = self._readers.get(key)
            if reader is not None:
                shown = reader.info()
            else:
                shown = SourceInfo(replace(source, filter_subject="") if key == MIRROR else source)
            if key == MIRROR:
                info.mirror = shown
            else:
                info.sources.append(shown)


def _is_whole(mirror: StreamSource) -> bool:
    """Tell whether a mirror has all that its origin has, and under the same subjects."""
    begins = mirror.opt_start_seq or mirror.opt_start_time is not None
    return not (begins or mirror.filter_subject or mirror.subject_transforms or mirror.external is not None)


def _origins(config: StreamConfig) -> dict[str, StreamSource]:
    """Return the origins of a stream by their keys."""
    if config.mirror is not None:
        return {MIRROR: config.mirror}
    return {source_key(source): source for source in config.sources}
