"""The rules for one consumer: what it skips, what it awaits, and what it has done with each message."""

from dataclasses import replace
from typing import Final, final

from refjs.core.subject.grammar import matches
from refjs.core.types.config import AckPolicy, DeliverPolicy, Retention
from refjs.core.types.time_text import format_time
from refjs.core.types.units import Seq
from refjs.explain_rules import about_repeats, consumer_log
from refjs.explain_rules.about_blockers import Blockers
from refjs.explain_rules.about_removals import infer_removal_reason
from refjs.explain_rules.causes import Severity
from refjs.explain_rules.facts import FIRST_ELECTION, ConsumerFacts, Facts, StreamFacts, Unacked, collect_rule_findings
from refjs.explain_rules.phrases import backtick, describe_duration, join_first_few, printable
from refjs.explain_rules.record import CONSUMER_CREATED, Decision, decisions_since_creation
from refjs.explain_rules.servers import advise_for_stated_reason
from refjs.support.wording import format_count

_NOTEWORTHY: Final = (
    *("fault", "late_ack", "malformed_ack", "needless_ack", "nak_ignores_backoff", "redelivered", "terminated"),
    *("acked_by_later_ack", "started_later", "consumer_reset", "request_failed"),
)
"""The causes of past decisions that often surprise a user, most informative first."""
_BACKGROUND: Final = ("nak", "nak_with_delay", "pull_rejected", "max_deliver", "ack_without_consumer")


@final
class ConsumerState:
    """The explanations for one existing consumer."""

    def __init__(self, facts: Facts, stream: StreamFacts, consumer: ConsumerFacts) -> None:
        self._facts, self._stream, self._consumer = facts, stream, consumer
        self._config, self._name = consumer.config, backtick(consumer.name)
        self._history = decisions_since_creation(facts.consumer_history(stream, consumer.name), CONSUMER_CREATED)
        self._latest = {each.cause: each for each in self._history}
        self._blockers = Blockers(facts, stream, consumer, self._history)

    def explain_conditions(self, *, reads_messages: bool = True) -> list[Decision]:
        """Return the consumer's conditions, with the one that most likely answers a user's question first.

        Without ``reads_messages``, skip the rules that would read messages of a healthy consumer.
        """
        if offline := self._explain_offline():
            return offline
        consumer, unacked = self._consumer, self._consumer.unacked
        is_due = consumer.num_ack_pending and not consumer.has_reader and consumer.idle_for > consumer.ack_wait
        has_work = consumer.num_pending > 0 or bool(is_due if unacked is None else unacked.due - unacked.last_attempts)
        blockers = self._blockers.find_all() if has_work else self._blockers.explain_pause()
        found = collect_rule_findings(self._blockers.explain_oversized_delivery)
        found += [each for each in blockers if each.cause != "no_pull_request"]
        found += consumer_log.find_misconfigurations(consumer.name, self._config, self._stream.config)
        found += self._explain_future_start() + self._explain_max_deliver()
        waiting = self._infer_pending_acks() if unacked is None else self._explain_pending_acks(unacked)
        found += [each for each in waiting if each.cause == "held_for_closed_client"]
        found += collect_rule_findings(self._explain_filter_mismatch, self._infer_late_start) if reads_messages else []
        found += [self._latest[cause] for cause in _NOTEWORTHY if cause in self._latest]
        found += about_repeats.explain_redeliveries(consumer, self._history)
        found += collect_rule_findings(self._explain_missed_message)
        found += [each for each in blockers if each.cause == "no_pull_request"]
        found += [each for each in waiting if each.cause != "held_for_closed_client"]
        found += self._explain_shared_consumer() if reads_messages else []
        found = self._blockers.report_standstill(found)
        if not has_work and not consumer.num_ack_pending:
            said = (
                f"Consumer {self._name} has nothing left to deliver. "
                f"Its position is after sequence {consumer.position}."
            )
            change = (
                "A consumer keeps its position when clients reconnect, and its deliver policy applies only once. "
                "To read again, create a new consumer."
            )
            seen = f"It has delivered {format_count(consumer.deliveries, 'message')}." if consumer.deliveries else ""
            found.append(Decision("caught_up", said, "CON-POS-009", change, evidence=seen))
        return self._tag_findings_with_consumer(
            found or [Decision("delivering", f"Nothing blocks consumer {self._name}.", "CON-DLV-001")]
        )

    def explain_events_and_settings(self) -> list[Decision]:
        """Return the events and settings that are often intended, but that can explain a symptom."""
        facts, stream, consumer = self._facts, self._stream, self._consumer
        found = [self._latest[cause] for cause in _BACKGROUND if cause in self._latest]
        found += collect_rule_findings(
            self._blockers.explain_pull_limits,
            self._explain_surprising_settings,
            self._explain_partial_filter,
            lambda: about_repeats.explain_fan_out_duplicates(facts, stream, consumer),
            lambda: about_repeats.explain_replay_by_new_consumer(stream, consumer),
        )
        return self._tag_findings_with_consumer(found)

    def explain_message(self, seq: Seq, subject: bytes) -> list[Decision]:
        """Return what the consumer has done with the stored message at ``seq``, or why it has not delivered it."""
        if offline := self._explain_offline():
            return offline
        consumer, unacked = self._consumer, self._consumer.unacked
        past = [each for each in self._history if each.is_about_seq(seq)]
        latest = {each.cause: each for each in past}
        notes = [latest[cause] for cause in _NOTEWORTHY if cause in latest and cause != "started_later"]
        done = [each for each in past if each.cause in ("acked", "delivered", "max_deliver")]
        if unacked is not None and seq in unacked.exhausted:
            found = [self._explain_exhausted_messages([seq], past), *notes]
        elif unacked is not None and seq in unacked.due:
            found = [*notes, *self._blockers.find_all(is_new=False)]
        elif unacked is not None and seq in unacked.deadlines:
            found = [*notes, self._explain_unacked_message(unacked, seq)]
        elif not consumer.filter_matches_subject(subject):
            said = (
                "Not delivered: "
                f"{backtick(subject)} does not match the filter of consumer {self._name} ({self._format_filters()})."
            )
            found = [Decision("filtered", said, "CON-POS-009", "Change the filter, or use another consumer.")]
        elif seq > consumer.position if unacked is None else unacked.awaits(seq):
            said = f"Consumer {self._name} has not reached message {seq} yet."
            found = self._blockers.find_all() or [
                Decision("not_reached", said, "CON-DLV-006", "Request more messages.")
            ]
        elif notes or done:
            found = [*notes, *done[-1:]]
        elif unacked is None:
            found = self._infer_past_message_outcome(seq)
        else:
            said = f"Consumer {self._name} has passed message {seq}, and the record holds no delivery of it."
            found = [latest.get("started_later") or Decision("passed", said, "CON-POS-008", "Create a new consumer.")]
        return self._tag_findings_with_consumer(found)

    def _tag_findings_with_consumer(self, found: list[Decision]) -> list[Decision]:
        account, stream = self._stream.account, self._stream.config.name
        return [replace(each, account=account, stream=stream, consumer=self._consumer.name) for each in found]

    # -- acks ---------------------------------------------------------------------------------------------------

    def _infer_past_message_outcome(self, seq: Seq) -> list[Decision]:
        """Return what may have happened to a message that lies behind the consumer's position."""
        consumer = self._consumer
        found = collect_rule_findings(lambda: self._infer_late_start(seq)) or [
            replace(each, text=f"{each.text} The API does not tell whether message {seq} is one of them.")
            for each in self._explain_max_deliver()
            if each.is_inferred
        ]
        found += self._infer_pending_acks() if seq > consumer.ack_floor else []
        seen = f"Its ack floor is {consumer.ack_floor}, and its position is {consumer.position}."
        said = f"Consumer {self._name} has finished with message {seq}."
        return found or [Decision("acked", said, "CON-ACK-001").mark_as_inferred(seen)]

    def _explain_exhausted_messages(self, seqs: list[Seq], history: list[Decision]) -> Decision:
        """Return the reason for ``seqs``, with the time at which the last of them reached ``max_deliver``, if known."""
        decision = consumer_log.max_deliver_decision(self._consumer.name, self._config.max_deliver, seqs)
        decision.at = max([each.at for each in history if each.cause == "max_deliver"], default=0)
        return decision

    def _explain_max_deliver(self) -> list[Decision]:
        consumer, limit = self._consumer, self._config.max_deliver
        heard = [each.seqs[0].start for each in self._history if each.cause == "max_deliver"]
        if seqs := heard if consumer.unacked is None else consumer.unacked.exhausted:
            return [self._explain_exhausted_messages(seqs, self._history)]
        if consumer.unacked is not None or limit <= 0 or not consumer.ack_wait:
            return []
        if consumer.num_redelivered > consumer.num_ack_pending:
            seen = (
                f"`num_redelivered` is {consumer.num_redelivered:,}, "
                f"but `num_ack_pending` is only {consumer.num_ack_pending:,}."
            )
        elif (
            consumer.deliveries >= limit
            and consumer.delivered_at
            and not (consumer.acked_at or consumer.num_ack_pending)
        ):
            seen = "The consumer has delivered messages and received no ack, but it awaits none."
        else:
            return []
        return [consumer_log.max_deliver_decision(consumer.name, limit, []).mark_as_inferred(seen)]

    def _infer_pending_acks(self) -> list[Decision]:
        consumer = self._consumer
        if not consumer.num_ack_pending or not consumer.ack_wait:
            return []
        nak = self._latest.get("nak_with_delay")
        if nak is not None and nak.seqs[0].start > consumer.ack_floor:
            return [replace(nak, cause="delayed", change="Use a shorter delay in the nak.")]
        said = (
            f"Consumer {self._name} has delivered {format_count(consumer.num_ack_pending, 'message')} that no client "
            "has acknowledged. "
        )
        longest = consumer.longest_ack_wait
        wait = describe_duration(longest)
        if longest > consumer.ack_wait:
            wait = f"up to {wait}"
        hold_fewer = self._advise_holding_fewer_messages()
        change = f"Acknowledge each message, {hold_fewer}, and send a nak for the rest before stopping."
        if not consumer.delivered_at or consumer.seen_at - consumer.delivered_at <= longest:
            said += (
                f"Such a message is not delivered again until the ack wait ({wait}) ends, "
                "even if its client has only buffered it or has disconnected."
            )
        else:
            said += f"The ack wait ({wait}) has passed since the last delivery."
            if not consumer.has_reader:
                said += f" A redelivery needs a {'subscriber' if self._config.deliver_subject else 'pull request'}."
            elif not self._blockers.explain_pause():
                said += " A delayed nak or in-progress acks can hold a message for longer."
                change = "Acknowledge or terminate each message, or use a shorter delay in a nak."
        return [Decision("awaiting_ack", said, "CON-ACK-010", change)]

    def _advise_holding_fewer_messages(self) -> str:
        """Return a clause that says how a client can hold fewer messages."""
        return "lower `max_ack_pending`" if self._config.deliver_subject else "fetch fewer at once"

    def _explain_pending_acks(self, unacked: Unacked) -> list[Decision]:
        """Describe the oldest unacknowledged message, and the oldest one whose client has disconnected."""
        found = dict[bool, Decision]()
        for seq in sorted(unacked.deadlines.keys() - unacked.due):
            delivery = self._blockers.find_last_delivery(seq)
            is_orphan = delivery is not None and self._facts.is_connection_closed(delivery.decision.connection)
            if is_orphan not in found:
                found[is_orphan] = self._explain_unacked_message(unacked, seq)
        return list(found.values())

    def _explain_unacked_message(self, unacked: Unacked, seq: Seq) -> Decision:
        delivery = self._blockers.find_last_delivery(seq)
        left = describe_duration(unacked.deadlines[seq] - self._consumer.seen_at)
        if delivery is not None and delivery.nak_delay:
            said = f"A nak has delayed message {seq}. Consumer {self._name} delivers it again in {left}."
            return Decision("delayed", said, "CON-ACK-005", "Use a shorter delay in the nak.")
        said = f"Consumer {self._name} awaits the ack of message {seq}{self._blockers.describe_delivery(seq)}."
        then = "gives up on it" if seq in unacked.last_attempts else "delivers it again"
        if delivery is not None and self._facts.is_connection_closed(delivery.decision.connection):
            said += f" That client has disconnected, but a disconnect releases nothing. The consumer {then} in {left}."
            change = "Send a nak before closing the connection, or shorten `ack_wait`."
            return Decision("held_for_closed_client", said, "CON-ACK-010", change)
        said += f" Without an ack, the consumer {then} in {left}."
        if len(unacked.deadlines) == 1:
            return Decision("awaiting_ack", said, "CON-ACK-010", "Acknowledge the message.")
        said += f" Clients hold {len(unacked.deadlines):,} such messages, which no other request can receive meanwhile."
        return Decision(
            "awaiting_ack",
            said,
            "CON-ACK-010",
            f"Acknowledge each message, and {self._advise_holding_fewer_messages()}.",
        )

    # -- messages that the consumer does not deliver --------------------------------------------------------------

    def _explain_offline(self) -> list[Decision]:
        """Return the only finding about a consumer whose state cannot be read."""
        if self._consumer.has_reader is not None or self._facts.is_recorded:
            return []
        said = f"Consumer {self._name} has no leader, or its server does not answer. Its state cannot be read."
        found = Decision("consumer_offline", said, "CLU-RD-002", "Restore the servers that hold the consumer.")
        if reason := self._consumer.offline_reason:
            found.text = f"Consumer {self._name} is offline. The server's reason is: {printable(reason).rstrip('.')}."
            found.cause, found.change = "consumer_stopped", advise_for_stated_reason(reason)
        elif self._facts.now() - self._consumer.created < FIRST_ELECTION and not self._stream.replicas.offline:
            found.text, found.level = f"Consumer {self._name} is being created, and has no leader yet.", Severity.NOTE
            found.change = "Wait for the election."
        return self._tag_findings_with_consumer([found])

    def _explain_future_start(self) -> list[Decision]:
        consumer, last = self._consumer, self._stream.contents.last_seq
        # The stream is read before its consumers, so only a consumer that has been idle since then can be compared.
        if consumer.position <= last or consumer.deliveries or not self._config.opt_start_seq:
            return []
        said = (
            f"Not delivered: consumer {self._name} starts at sequence {consumer.position + 1}, "
            f"but the stream ends at {last}."
        )
        return [Decision("ahead_of_stream", said, "CON-POS-004", "Create the consumer with a lower `opt_start_seq`.")]

    def _infer_late_start(self, seq: Seq = 0) -> list[Decision]:
        consumer, config, policy = self._consumer, self._config, self._config.deliver_policy
        if policy is DeliverPolicy.ALL or self._facts.is_recorded:
            return []
        first = self._stream.find_next_matching_message(consumer.filters, seq)
        if (
            first is None
            or first.at >= (config.opt_start_time or consumer.created)
            or 0 < config.opt_start_seq <= first.seq
        ):
            return []
        if policy in (DeliverPolicy.LAST, DeliverPolicy.LAST_PER_SUBJECT):
            later = self._stream.find_next_matching_message(
                consumer.filters if policy is DeliverPolicy.LAST else [first.subject], first.seq + 1
            )
            if later is None or later.at > consumer.created:
                return []
        start = format_time(config.opt_start_time) if config.opt_start_time else config.opt_start_seq
        said = f"Consumer {self._name} skips older messages, because its deliver policy is `{policy.value}`"
        said += f" ({start})." if start else "."
        seen = f"Message {first.seq} was stored at {format_time(first.at)}, before the consumer's starting point."
        change = "Create a consumer with the deliver policy `all`."
        return [Decision("started_later", said, consumer_log.START_RULES[policy], change).mark_as_inferred(seen)]

    def _explain_filter_mismatch(self) -> list[Decision]:
        consumer, stream = self._consumer, self._stream
        if not consumer.filters or consumer.deliveries or consumer.num_pending or not stream.contents.messages:
            return []
        if stream.find_next_matching_message(consumer.filters, 0) is not None:
            return []
        said = (
            f"Not delivered: the filter of consumer {self._name} ({self._format_filters()}) matches none of the "
            f"stream's {format_count(stream.contents.messages, 'message')}. "
            f"Their subjects are {join_first_few(map(backtick, stream.message_counts_by_subject()))}."
        )
        transform = stream.config.subject_transform
        if transform is not None and transform.dest:
            said += (
                f" The stream's `subject_transform` changes {backtick(transform.src or '>')} to "
                f"{backtick(transform.dest)} "
                "before a message is stored."
            )
            return [Decision("filtered", said, "STR-TRF-001", "Filter on the transformed subject.")]
        return [Decision("filtered", said, "CON-POS-009", "Change the filter, or publish on a matching subject.")]

    def _explain_partial_filter(self) -> list[Decision]:
        consumer = self._consumer
        if not consumer.filters or not consumer.deliveries:
            return []
        others = [
            each for each in self._stream.message_counts_by_subject() if not consumer.filter_matches_subject(each)
        ]
        if not others:
            return []
        said = (
            f"The filter of consumer {self._name} ({self._format_filters()}) excludes the stored messages on "
            f"{join_first_few(map(backtick, others))}."
        )
        if "consumer_updated" in self._latest:
            said += " A client has updated the consumer, and all clients that use its name share the new settings."
        return [Decision("partly_filtered", said, "CON-POS-009", "Widen the filter, or use another consumer.")]

    def _explain_missed_message(self) -> list[Decision]:
        """Describe the latest matching message that the stream dropped before the consumer could deliver it."""
        consumer, stream = self._consumer, self._stream
        if not self._facts.is_recorded:
            return self._infer_missed_messages()
        past = self._facts.stream_history(stream)
        delivered = {each.seqs[0].start for each in self._history if each.cause == "delivered"}
        created = max((each.serial for each in self._history if each.cause in CONSUMER_CREATED), default=0)
        start = 0 if self._config.deliver_policy is DeliverPolicy.ALL else created
        for offer in reversed(past):
            if offer.cause not in ("stored", "no_interest") or offer.serial < start:
                continue
            seq = offer.seqs[0].start
            if (
                seq in delivered
                or not consumer.filter_matches_subject(offer.subject.encode())
                or stream.get_message(seq) is not None
            ):
                continue
            ends = [each for each in past if each.is_removal and each.is_about_seq(seq)]
            said = f"Consumer {self._name} never delivered message {seq}. "
            return [replace(each, text=said + each.text) for each in ends[:1]]
        return []

    def _infer_missed_messages(self) -> list[Decision]:
        consumer, stream = self._consumer, self._stream
        is_overtaken = consumer.deliveries and consumer.position + 1 < stream.contents.first_seq
        is_log = stream.config.retention is Retention.LIMITS and stream.config.max_msgs_per_subject <= 0
        if consumer.filters or not (is_overtaken and is_log and self._config.durable_name):
            return []
        said = f"Consumer {self._name} never delivered message {consumer.position + 1}. "
        found = infer_removal_reason(self._facts, stream, consumer.position + 1)
        return [replace(each, text=said + each.text, level=Severity.WARNING) for each in found]

    def _explain_surprising_settings(self) -> list[Decision]:
        found = []
        if self._config.headers_only:
            said = f"Consumer {self._name} has `headers_only`, so it delivers messages without their payloads."
            found.append(Decision("headers_only", said, "CON-DLV-001", "Turn `headers_only` off."))
        if self._config.ack_policy is AckPolicy.NONE and self._consumer.deliveries:
            said = (
                f"Consumer {self._name} has the ack policy `none`, "
                "so it never repeats a message that a client loses or fails on."
            )
            found.append(
                Decision("no_acks", said, "CON-DLV-004", "Create the consumer with the ack policy `explicit`.")
            )
        if self._config.ack_policy is AckPolicy.ALL and self._consumer.acked_at and not self._facts.is_recorded:
            said = f"An ack for consumer {self._name} has also acknowledged all earlier messages."
            change = "Use the ack policy `explicit` to acknowledge each message separately."
            found.append(
                Decision("acked_by_later_ack", said, "CON-ACK-004", change).mark_as_inferred("Its ack policy is `all`.")
            )
        return found

    def _explain_shared_consumer(self) -> list[Decision]:
        if not self._consumer.deliveries:
            return []
        config, waiting = self._config, self._consumer.num_waiting
        clients = list(
            {
                each.connection: each.client for each in self._history if each.cause == "delivered" and each.client
            }.values()
        )
        inboxes = {each.subject.encode() for each in self._history[-100:] if each.cause == "pulled"}
        inboxes |= {config.deliver_subject.encode()} if config.deliver_group else set()
        if inboxes and not self._facts.is_recorded:
            readers = [each for each in self._facts.list_subscriptions() if each.subject != b">"]
            clients = list(
                {each.client: 0 for each in readers if any(matches(each.subject, inbox) for inbox in inboxes)}
            )
        change = "To receive every message in each application, give each application its own consumer."
        if config.deliver_group:
            change = (
                f"The deliver group {backtick(config.deliver_group)} divides messages by design. "
                "Only if each member needs every message, give each member its own consumer."
            )
        if len(clients) > 1:
            said = (
                f"Consumer {self._name} has divided its messages among {len(clients)} connections "
                f"({join_first_few(f'`{each}`' for each in clients)})."
            )
            return [Decision("shared", said, "CON-PUL-012", change)]
        if waiting <= 1:
            return []
        said = f"Consumer {self._name} divides its messages among several readers."
        evidence = f"{waiting:,} pull requests are waiting."
        return [Decision("shared", said, "CON-PUL-012", change).mark_as_inferred(evidence)]

    def _format_filters(self) -> str:
        return join_first_few(map(backtick, self._consumer.filters))
