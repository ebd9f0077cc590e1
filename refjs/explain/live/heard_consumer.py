"""Turns the overheard acks, pull requests and advisories of one consumer into events. Deliveries are not overheard."""

from dataclasses import replace
from typing import final

from refjs.core.api_json.delivery_requests import decode_nak_delay
from refjs.core.consumer.consumer import ack_wait_of
from refjs.core.jetstream.consumers import acks
from refjs.core.types.config import ConsumerConfig
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import Seq
from refjs.core.wire.client import MsgReceived
from refjs.explain.live.fields import Fields
from refjs.explain.live.live_facts import LiveFacts
from refjs.explain_rules import ack_mistakes, advice, consumer_log
from refjs.explain_rules.advice import ACK_SOONER
from refjs.explain_rules.causes import Severity
from refjs.explain_rules.fixes import format_command
from refjs.explain_rules.phrases import backtick, describe_duration, printable
from refjs.explain_rules.record import Decision, single_seq_ranges


@final
class HeardConsumer:
    """What a listener knows about the consumers that have had one name."""

    def __init__(self, facts: LiveFacts, stream: str, name: str) -> None:
        self.config = ConsumerConfig()
        """The configuration, which is empty until the consumer is listed or created."""
        self._facts, self._stream, self._name = facts, stream, name
        self._acked: dict[Seq, int] = {}
        """The number of the delivery whose ack was heard last, for each message."""
        self._naks: dict[Seq, bool] = {}
        """Whether the nak of each message was heard itself, and not only its advisory."""
        self._pull_bytes = 0
        self._end: Decision | None = None

    def record_event(self, event: Decision, seq: Seq = 0) -> Decision:
        """Record an event of this consumer."""
        event.at, event.account, event.stream = self._facts.now(), self._facts.account, self._stream
        event.consumer, event.seqs = self._name, single_seq_ranges(seq) if seq else ()
        return self._facts.record.add(event, is_routine=bool(seq or event.subject))

    def note_creation(self, config: ConsumerConfig) -> None:
        """Record a successful create request, which may also have updated or merely confirmed the consumer."""
        if self._end is not None or self.config == ConsumerConfig():
            self._end, self._acked, self._naks = None, {}, {}
            said = (
                f"Consumer {backtick(self._name)} was created with the deliver policy `{config.deliver_policy.value}`."
            )
            self.record_event(
                Decision("consumer_created", said, consumer_log.START_RULES[config.deliver_policy], config=config)
            )
        elif config != self.config:
            self.record_event(
                Decision("consumer_updated", f"Consumer {backtick(self._name)} was updated.", "CON-CFG-034")
            )
        self.config = config

    def note_deletion(self, client: str = "") -> None:
        """Record the deletion. Its advisory and the audit of the ``client``'s request can arrive in either order."""
        if self._end is None:
            end = Decision("consumer_deleted", f"Consumer {backtick(self._name)} was deleted.", "CON-PUL-017")
            if self.config.inactive_threshold:
                end = consumer_log.inactivity_decision(self._name, self.config, 0)
                end.mark_as_inferred("The consumer was deleted, and no client requested that.")
            end.level = None if self.config.durable_name else Severity.NOTE
            self._end = self.record_event(end)
        if client:
            end = self._end
            end.cause, end.text = "consumer_deleted", f"Consumer {backtick(self._name)} was deleted by `{client}`."
            end.rule, end.change, end.evidence, end.is_inferred = "CON-PUL-017", "", "", False

    def note_nak(self, seq: Seq) -> None:
        """Remember the advisory of a nak, which does not say whether the nak had a delay."""
        self._naks.setdefault(seq, False)

    def note_termination(self, seq: Seq, reason: str) -> None:
        """Record the advisory of a terminated message, unless the server ended it because it was removed."""
        if "deleted" not in reason.lower():
            self.record_event(consumer_log.termination_decision(self._name, seq), seq)

    def record_ack(self, message: MsgReceived) -> None:
        """Record an ack of any kind."""
        ack, payload = ack_mistakes.parse_ack_subject(message.subject), message.payload
        if ack is None:
            return
        seq = ack.seq
        if (mistake := ack_mistakes.check_ack_payload(ack, payload)) is not None:
            self.record_event(mistake, seq)
        elif payload.startswith(acks.NAK):
            delay = payload.removeprefix(acks.NAK).strip()
            self._naks[seq] = True
            self.record_event(
                consumer_log.nak_decision(self.config, seq, decode_nak_delay(delay) if delay else None), seq
            )
        elif payload.startswith(b"+WPI"):
            self.record_event(
                Decision("in_progress", f"A client extended the ack wait of message {seq}.", "CON-ACK-007"), seq
            )
        elif not payload.startswith(b"+TERM"):
            if self._acked.get(seq, ack.delivery) != ack.delivery and seq not in self._naks:
                said = (
                    f"The ack of message {seq} arrived after consumer {backtick(self._name)} had already sent "
                    "the message "
                    f"again. The ack wait is {describe_duration(ack_wait_of(self.config, 1))}."
                )
                seen = f"Clients acknowledged both delivery {self._acked[seq]} and delivery {ack.delivery}."
                self.record_event(Decision("late_ack", said, "CON-ACK-010", ACK_SOONER, evidence=seen), seq)
            self._acked[seq] = ack.delivery
            self.record_event(
                Decision(
                    "acked", f"Message {seq} was acknowledged for consumer {backtick(self._name)}.", "CON-ACK-001"
                ),
                seq,
            )

    def record_pull_request(self, message: MsgReceived) -> None:
        """Record a pull request, and the limit that it exceeds."""
        request, config = Fields.from_json(message.payload), self.config
        self._pull_bytes = max(self._pull_bytes, request.get_integer("max_bytes"))
        self.record_event(
            Decision(
                "pulled",
                f"A client sent a pull request to consumer {backtick(self._name)}.",
                subject=printable(message.reply),
            )
        )
        if config.deliver_subject:
            self._record_pull_rejection("push based", "it is a push consumer")
        for field, setting, limit, status, flag in (
            ("batch", "max_batch", config.max_batch, "MaxRequestBatch", "--max-pull-batch"),
            ("expires", "max_expires", config.max_expires, "MaxRequestExpires", "--max-pull-expire"),
            ("max_bytes", "max_bytes", config.max_bytes, "MaxRequestMaxBytes", "--max-pull-bytes"),
        ):
            if 0 < limit < (wanted := request.get_integer(field)):
                show = describe_duration if field == "expires" else str
                why = f"its `{field}` ({show(wanted)}) exceeds the consumer's `{setting}` ({show(limit)})"
                # Clients derive ``expires`` from a deadline, so it varies a little.
                value = format_duration(2 * wanted) if field == "expires" else wanted
                self._record_pull_rejection(status, why, f"{flag}={value}")
        if config.priority_groups and request.get_string("group") not in config.priority_groups:
            self._record_pull_rejection("Bad Request", "it names none of the consumer's priority groups")

    def _record_pull_rejection(self, status: str, why: str, flag: str = "") -> None:
        said = f"A pull request to consumer {backtick(self._name)} was rejected, because {why}."
        rule, change = advice.advice_for_pull_status(status) or ("", "")
        found = Decision("pull_rejected", said, rule, change)
        if flag and self.config.durable_name:
            found.command = format_command("consumer edit", [self._stream, self._name], flag)
        self.record_event(found.mark_as_inferred("The request was heard, but not its response."))

    def record_inferred_events(self, later: LiveFacts) -> None:
        """Record the naks that only advisories reported, and a pull request without room for the next message."""
        if self._naks and not any(self._naks.values()):
            seq = max(self._naks)
            self.record_event(
                replace(
                    consumer_log.nak_decision(ConsumerConfig(max_deliver=self.config.max_deliver), seq, None),
                    text=f"A client sent a nak for message {seq}.",
                ),
                seq,
            )
        stream = later.stream(later.account, self._stream) if self._pull_bytes > 0 else None
        if stream is not None and (consumer := stream.consumers.get(self._name)) and consumer.num_pending:
            message = stream.find_next_matching_message(consumer.filters, consumer.position + 1)
            if (
                message is not None
                and not self.config.headers_only
                and len(message.headers + message.payload) > self._pull_bytes
            ):
                self._record_pull_rejection(
                    "Size Exceeds MaxBytes",
                    f"message {message.seq} is larger than its `max_bytes` ({self._pull_bytes:,})",
                )
