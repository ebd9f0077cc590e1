"""The reference's stream and consumers, with the little that a replay of a log needs beyond the rules."""

from bisect import bisect_left
from dataclasses import replace
from typing import Final, final

from refjs.reference.config import ConsumerConfig, StreamConfig
from refjs.reference.consumer import Consumer
from refjs.reference.message import Message
from refjs.reference.stream import Stream

Compared = tuple[str, object, object]
"""The name of a value, what the server has, and what the reference has."""

STREAM_INFO: Final = "stream info"
CONSUMER_INFO: Final = "consumer info"
NUM_PENDING: Final = "num_pending sent"
START: Final = "start of consumer"
GET: Final = "get"
REFUSAL: Final = "refusal"
"""The kinds of response. The name of each compared value starts with its kind."""


class UnmodelledError(Exception):
    """The reference has no rule for an entry, a state or a request. The text names it."""


@final
class ModelStream(Stream):
    """A stream that lists what it removes, and does not search its duplicate window without a reason."""

    def __init__(self, config: StreamConfig) -> None:
        super().__init__(config)
        self.removed: list[int] = []
        """The sequences that were removed since the replay last emptied this list."""
        self.used_ids: set[str] = set()
        self.marker_time: int | None = None
        """The time of the current entry's next delete marker, or None if the entry gives all markers one time."""

    def find(self, seq: int) -> Message | None:
        """Return the message with this sequence, if it is stored."""
        at = bisect_left(self.messages, seq, key=lambda message: message.seq)
        return next((message for message in self.messages[at : at + 1] if message.seq == seq), None)

    def remove(self, selected: list[Message]) -> int:
        self.removed += [message.seq for message in selected]
        return super().remove(selected) if selected else 0

    def _store_delete_marker(self, marker: Message, expired: Message) -> None:
        super()._store_delete_marker(replace(marker, timestamp=self.marker_time or marker.timestamp), expired)
        if self.marker_time is not None:
            self.marker_time += 1

    def find_duplicate(self, msg_id: str, now: int) -> int:
        return super().find_duplicate(msg_id, now) if msg_id in self.used_ids else 0

    def _record_last_seq_and_msg_id(self, message: Message) -> None:
        super()._record_last_seq_and_msg_id(message)
        if self.last_msg_id:
            self.used_ids.add(self.last_msg_id)

    def _expire_old_msg_ids(self, now: int) -> None:
        if self.recent and now - self.recent[0].timestamp >= self.config.window():
            super()._expire_old_msg_ids(now)


@final
class ModelConsumer(Consumer):
    """A consumer whose deliveries are chosen by a leader, and reach their client some time after they are committed."""

    def __init__(self, name: str, config: ConsumerConfig, stream: Stream, now: int) -> None:
        super().__init__(name, config, stream, now)
        self.revision = 0
        """The number of updates and resets. The consumer ignores deliveries that were chosen before the latest one."""
        self.now = now
        """The time of the latest delivery or timer."""
        self.unconfirmed: dict[int, int] = {}
        """The consumer sequence of each delivery that may not have been sent, by stream sequence (CON-DLV-011)."""

    def needs(self, message: Message) -> bool:
        return super().needs(message) or (message.seq in self.unconfirmed and self.config.accepts(message.subject))

    def on_removed(self, seqs: list[int]) -> None:
        super().on_removed(seqs)
        self.confirm(seqs)

    def skip_unmatched_before(self, seq: int) -> None:
        """Do what ``skip_unmatched`` does, but leave the messages that arrived after the leader had looked."""
        before = self.next_seq, self.delivered.stream_seq
        self.skip_unmatched()
        self.next_seq = max(before[0], min(self.next_seq, seq))
        self.delivered = self.delivered._replace(stream_seq=max(before[1], min(self.delivered.stream_seq, seq - 1)))

    def restart_timer(self, seq: int) -> None:
        """Take a message out of the redelivery queue, so that its deadline applies again."""
        self._cancel_redelivery(seq)

    def confirm(self, seqs: list[int]) -> None:
        """Stop waiting for the confirmation that these messages were sent."""
        for seq in seqs:
            self.unconfirmed.pop(seq, None)
