"""Mirrors and sources, which copy the messages of another stream, called the origin.

A mirror copies one origin and keeps its sequences and timestamps. A stream with sources copies any number of origins,
and gives each message a new sequence and timestamp (STR-SEQ-005). Both read the origin through a consumer of their own
(STR-MIR-009). This model copies each message at once, whereas a server does so in the background.
"""

from dataclasses import replace

from refjs.reference import counters, markers, retention
from refjs.reference.config import SECOND, ConsumerConfig, Source
from refjs.reference.consumer import Consumer
from refjs.reference.jetstream import JetStream
from refjs.reference.message import Message

_HIDDEN_THRESHOLD = 10 * SECOND
"""The ``inactive_threshold`` of the hidden consumer on an origin with limits retention."""


class Copier:
    """Copies one origin into ``destination``, in the origin's order (STR-SRC-005)."""

    def __init__(self, source: Source, destination: JetStream) -> None:
        self.source = source
        self.destination = destination
        self.is_mirror = destination.stream.config.mirror is not None
        self.origin: JetStream | None = None
        self.consumer: Consumer | None = None
        self.last_copied = 0
        """The origin's sequence of the last copied message, after which copying resumes (STR-SRC-007)."""
        self.copied_from: JetStream | None = None
        self.copied_until = 0
        """The origin's timestamp of the last copied message."""
        self.offset = 0
        """How far a mirror's sequences are ahead of those of a recreated origin (STR-SRC-015)."""
        self.last_skipped = 0

    def update_source(self, source: Source) -> None:
        """Apply an update of the start options. A durable consumer keeps its earlier start position (CON-SRC-005)."""
        if source != self.source and self.consumer and not self.consumer.config.durable:
            self.switch_origin_stream(None)
        self.source = source

    def switch_origin_stream(self, origin: JetStream | None) -> None:
        """Start to read ``origin``, or stop reading if there is no origin (STR-CRT-010)."""
        if origin is self.origin:
            return
        origin = None if origin and _origin_limits_forbid_consumer(origin) else origin
        if self.origin and self.consumer:
            self.origin.remove_reader(self.consumer)
        self.origin, self.consumer = origin, None
        if origin is None:
            return
        # A server adds a hash to JS_MIRROR or JS_SRC. This model adds a description, which replies leave out.
        owner = self.destination.stream.config.name
        name = f"JS_MIRROR {owner}" if self.is_mirror else f"JS_SRC {owner} {self.source.describe()}"
        self.consumer = next((each for each in origin.readers if each.name == name), None)  # CON-SRC-005
        if self.consumer is None:
            self.consumer = Consumer(name, self._build_origin_consumer_config(origin), origin.stream, origin.now)
            origin.readers.append(self.consumer)
        origin.idle_readers.pop(self.consumer, None)
        _apply_origin_consumer_limits(self.consumer, origin)
        self._skip_unused_sequences()

    def _skip_unused_sequences(self) -> None:
        """Let a mirror that starts copying skip the sequences that it will not receive (STR-MIR-014)."""
        stream = self.destination.stream
        if self.is_mirror and self.consumer and self.consumer.delivered.stream_seq + self.offset > stream.last_seq:
            self.last_skipped = self.consumer.delivered.stream_seq + self.offset
            stream.skip_to(self.last_skipped)

    def recover_after_restart(self) -> None:
        """Continue after a restart, in which a consumer that is not durable is lost.

        If the destination is lost instead, its durable consumer stays on the origin, and still retains messages.
        That consumer expires only if it has inherited an ``inactive_threshold`` from the origin.
        """
        if self.origin and self.consumer and not self.consumer.config.durable:
            self.origin.readers.remove(self.consumer)
            self.origin = self.consumer = None
        if self.destination.stream.config.storage == "memory":
            if self.origin and self.consumer and self.consumer.config.inactive_threshold > 0:
                self.origin.start_reader_timer(self.consumer)
            self.origin = self.consumer = None
        self._skip_unused_sequences()

    def _build_origin_consumer_config(self, origin: JetStream) -> ConsumerConfig:
        """Return the settings of the consumer on the origin.

        The consumer is hidden, unless the origin must keep messages for it (CON-SRC-001, STR-INF-009).
        """
        source, is_durable = self.source, origin.stream.config.retention != "limits"
        is_filtered = source.filter_subject or any(each.src for each in source.subject_transforms)
        filters = source.filters() if is_filtered else ()  # ">" would skip a subject with an empty token.
        config = ConsumerConfig(filter_subjects=filters, durable=is_durable)
        if self.last_copied and self.copied_from is not origin and not self.is_mirror:
            return config  # The origin was deleted and created again, so a source starts over (STR-SRC-008).
        if self.last_copied or source.opt_start_seq:  # The start options apply only at first (STR-SRC-012).
            start = self._find_first_uncopied_seq(origin) if self.last_copied else source.opt_start_seq
            return replace(config, deliver_policy="by_start_sequence", opt_start_seq=start)
        if source.opt_start_time is not None:
            return replace(config, deliver_policy="by_start_time", opt_start_time=source.opt_start_time)
        return config

    def _find_first_uncopied_seq(self, origin: JetStream) -> int:
        """Return where copying resumes. A recreated origin has later messages at earlier sequences (STR-SRC-015)."""
        later = [each.seq for each in origin.stream.messages if each.timestamp > self.copied_until]
        return min(self.last_copied + 1, origin.stream.last_seq + 1, *later)

    def copy_backlog(self) -> bool:
        """Copy as many messages as possible before any of them is delivered, and return whether there were some."""
        has_copied = False
        while self._copy_next_message():
            has_copied = True
        if has_copied:
            self.destination.propagate()
        return has_copied

    def _copy_next_message(self) -> bool:
        """Copy one message, and return whether there was one. A rejected message is tried again (STR-SRC-010)."""
        if not (self.origin and self.consumer and (undelivered := self.consumer.undelivered())):
            return False
        original = undelivered[0]
        if not (copy := self._convert_message(original, self.origin)) or not self._store_copy(copy):
            return False
        self.last_copied, self.copied_from, self.copied_until = original.seq, self.origin, original.timestamp
        self.offset = copy.seq - original.seq if self.is_mirror else 0
        self.consumer.deliver(original.seq, self.origin.now)
        retention.after_ack(self.origin.stream, self.origin.consumers(), [original.seq])
        self.origin.propagate()
        return True

    def _convert_message(self, original: Message, origin: JetStream) -> Message | None:
        """Return the copy of a message, or None if a counter stream cannot use it."""
        stream = self.destination.stream
        renamed = (transform.apply(original.subject) for transform in self.source.subject_transforms)
        subject = stream.config.transform(next(filter(None, renamed), original.subject))
        copy = replace(original.without_headers("Nats-Expected-*", "Nats-Batch-*"), subject=subject)  # STR-BAT-013
        if self.is_mirror:  # STR-MIR-004
            seq = original.seq + self.offset
            is_reused = original.seq <= self.last_copied or seq <= self.last_skipped  # STR-SRC-015
            return replace(copy, seq=stream.last_seq + 1 if is_reused else seq)
        name, _, selection = self.source.describe().partition(" ")  # STR-SRC-003, STR-SRC-004
        header = f"{name} {original.seq} {selection} {original.subject} {origin.identity}"
        copy = copy.without_headers("Nats-Stream-Source").with_headers(("Nats-Stream-Source", header))
        copy = replace(copy, seq=stream.last_seq + 1, timestamp=self.destination.now)
        if not stream.config.allow_msg_counter:
            return markers.raise_ttl(stream.config, copy)
        last = stream.find_last(subject)
        if not original.header("Nats-Incr") or counters.check_total(stream.config, last):
            return None
        return counters.add_sourced(copy, last, name, original.subject)

    def _store_copy(self, copy: Message) -> bool:
        """Store a copy, and return False if the destination rejects it.

        The origin has already checked the message's headers, so only the limits apply here (STR-SRC-013, STR-MIR-008).
        """
        stream, has_interest = self.destination.stream, self.destination.has_interest(copy.subject)
        if stream.check_size(copy) or stream.check_discard_new(copy):
            return False
        # A mirror never deduplicates (STR-DUP-005, STR-MIR-007).
        if self.is_mirror or not stream.find_duplicate(copy.header("Nats-Msg-Id"), copy.timestamp):
            stream.skip_to(copy.seq - 1)
            if copy.seq > stream.last_seq:
                stream.store(copy, has_interest=has_interest)
            self.destination.process_accepted_messages()
        return True


def _apply_origin_consumer_limits(consumer: Consumer, origin: JetStream) -> None:
    """Give the consumer of a copy the two settings that the origin's ``consumer_limits`` restrict (STR-MIR-015)."""
    limits, is_durable = origin.stream.config.consumer_limits, consumer.config.durable
    consumer.config = replace(
        consumer.config,
        inactive_threshold=limits.inactive_threshold if is_durable else _HIDDEN_THRESHOLD,
        max_ack_pending=(limits.max_ack_pending or 1000) if is_durable else 0,
    )


def _origin_limits_forbid_consumer(origin: JetStream) -> bool:
    """Return whether the origin's ``consumer_limits`` rule out the consumer of a copy (STR-MIR-015).

    That consumer has an ``inactive_threshold`` of 10 seconds, and cannot have ``max_ack_pending``. A durable one
    inherits the threshold, and must have a positive ``max_ack_pending``.
    """
    limits = origin.stream.config.consumer_limits
    if origin.stream.config.retention != "limits":
        return limits.max_ack_pending < 0
    return limits.max_ack_pending > 0 or 0 < limits.inactive_threshold < _HIDDEN_THRESHOLD
