"""The advisories and metrics that JetStream publishes on ``$JS.EVENT.>`` (the EVT rules).

The server publishes an event only if its subject has a subscriber at that moment (EVT-GEN-002).
"""

from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.api_json.answers import stream_state_json
from refjs.core.engine.engine import Engine
from refjs.core.engine.event_header import begin_event_json
from refjs.core.types.json_members import Members
from refjs.core.types.records import NEVER, StreamState
from refjs.core.types.time_text import format_time
from refjs.core.types.units import Nanos, Seq


@final
class Raw:
    """An advisory field value that is already encoded as JSON.

    A field with an empty value is left out of the advisory.
    """

    __slots__ = ("text",)

    def __init__(self, text: str) -> None:
        self.text = text


Member = tuple[str, str | int | Raw]

_PERCENT: Final = 100


@final
class Advisories:
    """The publisher of the advisories for one stream and its consumers."""

    def __init__(self, engine: Engine, account: Account, stream: str) -> None:
        self._engine = engine
        self._account = account
        self._stream = stream

    def stream_action(self, action: str) -> None:
        """Announce that the stream was created, modified or deleted (EVT-ADV-002)."""
        word = {"create": "CREATED", "modify": "UPDATED", "delete": "DELETED"}[action]
        self._engine.cluster_view.note_consumer(self._account.name, self._stream, "")
        self._publish_advisory(
            f"STREAM.{word}.{self._stream}", "stream_action", [("stream", self._stream), ("action", action)]
        )

    def snapshot_create(self, state: StreamState, client: str) -> None:
        """Announce that a backup has started. ``client`` describes the requester as JSON (EVT-ADV-010)."""
        members: list[Member] = [
            ("stream", self._stream),
            ("state", Raw(stream_state_json(state))),
            ("client", Raw(client)),
        ]
        self._publish_advisory(f"STREAM.SNAPSHOT_CREATE.{self._stream}", "snapshot_create", members)

    def snapshot_complete(self, start: Nanos, client: str, error: str) -> None:
        """Announce that a backup has ended, and include the error if it failed (EVT-ADV-010)."""
        members = self._start_and_end_time_fields(start)
        if error:
            members.append(("error", error))
        members.append(("client", Raw(client)))
        self._publish_advisory(f"STREAM.SNAPSHOT_COMPLETE.{self._stream}", "snapshot_complete", members)

    def restore_create(self, client: str) -> None:
        """Announce that a restore has started (EVT-ADV-011)."""
        members: list[Member] = [("stream", self._stream), ("client", Raw(client))]
        self._publish_advisory(f"STREAM.RESTORE_CREATE.{self._stream}", "restore_create", members)

    def restore_complete(self, start: Nanos, size: int, client: str) -> None:
        """Announce that a restore has ended after ``size`` bytes, whether or not it succeeded (EVT-ADV-011)."""
        members = [*self._start_and_end_time_fields(start), ("bytes", size), ("client", Raw(client))]
        self._publish_advisory(f"STREAM.RESTORE_COMPLETE.{self._stream}", "restore_complete", members)

    def _start_and_end_time_fields(self, start: Nanos) -> list[Member]:
        return [("stream", self._stream), ("start", format_time(start)), ("end", format_time(self._engine.now))]

    def consumer_action(self, consumer: str, action: str) -> None:
        """Announce that a consumer was created or deleted (EVT-ADV-003)."""
        self._engine.cluster_view.note_consumer(self._account.name, self._stream, consumer)
        word = {"create": "CREATED", "delete": "DELETED"}[action]
        members: list[Member] = [("stream", self._stream), ("consumer", consumer), ("action", action)]
        self._publish_advisory(f"CONSUMER.{word}.{self._stream}.{consumer}", "consumer_action", members)

    def publish_batch_abandoned(self, batch: str, reason: str) -> None:
        """Announce that an atomic batch was abandoned (EVT-ADV-009)."""
        members: list[Member] = [("stream", self._stream), ("batch", batch), ("reason", reason)]
        self._publish_advisory(f"STREAM.BATCH_ABANDONED.{self._stream}", "stream_batch_abandoned", members)

    def publish_pause_state(self, consumer: str, until: Nanos | None, *, paused: bool) -> None:
        """Announce that a consumer was paused or resumed (EVT-ADV-004)."""
        members: list[Member] = [
            ("stream", self._stream),
            ("consumer", consumer),
            ("paused", paused),
            ("pause_until", format_time(NEVER if until is None else until)),
        ]
        self._publish_advisory(f"CONSUMER.PAUSE.{self._stream}.{consumer}", "consumer_pause", members)

    def publish_pinned(self, consumer: str, group: str, pin: str) -> None:
        """Announce that a client was pinned with the ID ``pin`` (EVT-ADV-008)."""
        members = [*self._priority_group_fields(consumer, group), ("pinned_id", pin)]
        self._publish_advisory(f"CONSUMER.PINNED.{self._stream}.{consumer}", "consumer_group_pinned", members)

    def publish_unpinned(self, consumer: str, group: str, reason: str) -> None:
        """Announce that the pinned client was unpinned (EVT-ADV-008)."""
        members = [*self._priority_group_fields(consumer, group), ("reason", reason)]
        self._publish_advisory(f"CONSUMER.UNPINNED.{self._stream}.{consumer}", "consumer_group_unpinned", members)

    def _priority_group_fields(self, consumer: str, group: str) -> list[Member]:
        return [("account", self._account.name), ("stream", self._stream), ("consumer", consumer), ("group", group)]

    def max_deliver(self, consumer: str, seq: Seq, deliveries: int) -> None:
        """Announce that a message has reached ``max_deliver`` (EVT-ADV-005)."""
        members: list[Member] = [
            ("stream", self._stream),
            ("consumer", consumer),
            ("stream_seq", seq),
            ("deliveries", deliveries),
        ]
        self._publish_advisory(f"CONSUMER.MAX_DELIVERIES.{self._stream}.{consumer}", "max_deliver", members)

    def publish_nak(self, consumer: str, seq: Seq, consumer_seq: Seq, deliveries: int) -> None:
        """Announce that a client sent a nak for a message (EVT-ADV-006)."""
        members = self._delivery_fields(consumer, seq, consumer_seq, deliveries)
        self._publish_advisory(f"CONSUMER.MSG_NAKED.{self._stream}.{consumer}", "nak", members)

    def publish_terminated(self, consumer: str, seq: Seq, consumer_seq: Seq, deliveries: int, reason: str) -> None:
        """Announce that the delivery of a message was terminated. ``reason`` can be empty (EVT-ADV-007)."""
        members = self._delivery_fields(consumer, seq, consumer_seq, deliveries)
        if reason:
            members.append(("reason", reason))
        self._publish_advisory(f"CONSUMER.MSG_TERMINATED.{self._stream}.{consumer}", "terminated", members)

    def publish_unacked_deleted(self, consumer: str, seq: Seq, consumer_seq: Seq, deliveries: int) -> None:
        """Announce that an unacknowledged message was removed from the stream (CON-PRG-004)."""
        reason = "Unacknowledged message was deleted"
        self.publish_terminated(consumer, seq, consumer_seq, max(deliveries - 1, 1), reason)

    def publish_ack_metric(
        self, consumer: str, seq: Seq, consumer_seq: Seq, deliveries: int, ack_time: Nanos, percent: int
    ) -> None:
        """Publish a metric event for an ack, sampling ``percent`` percent of the acks (CON-MET-001, EVT-MET-001)."""
        if percent < _PERCENT and self._engine.rng.below(_PERCENT) >= percent:
            return
        members: list[Member] = [
            ("stream", self._stream),
            ("consumer", consumer),
            ("consumer_seq", consumer_seq),
            ("stream_seq", seq),
            ("ack_time", ack_time),
            ("deliveries", deliveries),
        ]
        self._publish_event(
            f"$JS.EVENT.METRIC.CONSUMER.ACK.{self._stream}.{consumer}",
            "io.nats.jetstream.metric.v1.consumer_ack",
            members,
        )

    def _delivery_fields(self, consumer: str, seq: Seq, consumer_seq: Seq, deliveries: int) -> list[Member]:
        return [
            ("stream", self._stream),
            ("consumer", consumer),
            ("consumer_seq", consumer_seq),
            ("stream_seq", seq),
            ("deliveries", deliveries),
        ]

    def _publish_advisory(self, subject: str, kind: str, members: list[Member]) -> None:
        self._publish_event(f"$JS.EVENT.ADVISORY.{subject}", f"io.nats.jetstream.advisory.v1.{kind}", members)

    def _publish_event(self, subject: str, kind: str, members: list[Member]) -> None:
        target = subject.encode()
        if not self._account.has_interest(target):
            return
        event = begin_event_json(kind, self._engine.rng, self._engine.now)
        for name, value in members:
            _add_field(event, name, value)
        event.add_string_if_set("domain", self._engine.options.domain)
        self._engine.router.post(self._account, target, b"", 0, event.to_json().encode())


def _add_field(event: Members, name: str, value: str | int | Raw) -> None:
    if isinstance(value, Raw):
        event.add_raw_json_if_set(name, value.text)
    elif isinstance(value, str):
        event.text(name, value)
    elif isinstance(value, bool):
        event.add_bool(name, value=value)
    else:
        event.number(name, value)
