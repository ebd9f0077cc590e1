"""Bugs that nats-server has had, as changes to both the core and the reference.

The two then agree with each other, so only a theorem can notice the bug.
"""

from typing import Final, NamedTuple

from refjs.models.injection import CodeChange
from refjs.models.proofs.theorem import Theorem
from refjs.models.proofs.theorems import acks, limits, publishing, replay


class Bug(NamedTuple):
    """A bug, the rule that describes it, and the theorem that it breaks in one obligation with so many messages."""

    name: str
    rule: str
    theorem: Theorem
    obligation: str
    messages: int
    changes: tuple[CodeChange, CodeChange]


_CORE_ACK: Final = ("refjs.core.consumer.consumer", "Consumer.acknowledge_through")
_REFERENCE_ACK: Final = ("refjs.reference.consumer", "Consumer._ack_all_up_to_seq")

BUGS: Final = (
    Bug(
        "discard new refuses a message that fills the stream exactly (up to 2.12.8)",
        "STR-LIM-005",
        limits.discard_new_refuses_what_does_not_fit,
        "limits: Publish",
        1,
        (
            CodeChange("refjs.core.stream.limits", "find_limit_error", "< store.bytes + size", "<= store.bytes + size"),
            CodeChange(
                "refjs.reference.stream",
                "Stream.check_discard_new",
                "< self.total_bytes() + size",
                "<= self.total_bytes() + size",
            ),
        ),
    ),
    Bug(
        "the ID of a refused message is remembered (up to 2.11.11)",
        "CLU-PUB-006",
        publishing.an_id_is_remembered_for_its_window,
        "retried updates: Publish",
        1,
        (
            CodeChange(
                "refjs.core.stream.stream",
                "Stream._check_header_conditions",
                "return refusal",
                "known or self._remember(wanted, self.store.last_seq + 1, entry.timestamp); return refusal",
            ),
            CodeChange(
                "refjs.reference.stream",
                "Stream.publish",
                "self._check_headers_before_dedup(message):\n",
                "self._check_headers_before_dedup(message):\n"
                "            if (text := message.header('Nats-Msg-Id')) and not self.find_duplicate(text, message.timestamp):\n"  # noqa: E501
                "                self.recent = [*self.recent, message]\n",
            ),
        ),
    ),
    Bug(
        "a start time skips the messages of one of several filters (2.15.1)",
        "CON-POS-005",
        replay.a_consumer_starts_where_its_policy_says,
        "replay: CreateConsumer",
        2,
        (
            CodeChange(
                "refjs.core.replica.start_position",
                "_adjust_time_start_for_filters",
                "find_next_message(store, filters,",
                "find_next_message(store, filters[-1:],",
            ),
            CodeChange(
                "refjs.reference.consumer",
                "start_position",
                "time = config.opt_start_time or 0",
                "time, matching = config.opt_start_time or 0, stream.matching((config.filters() or '>')[-1])",
            ),
        ),
    ),
    Bug(
        "with ack policy all, removing a message acknowledges the earlier ones (2.15.1)",
        "CON-PRG-007",
        acks.an_unacknowledged_message_is_never_forgotten,
        "ack all: Delete",
        2,
        (
            CodeChange(
                "refjs.core.consumer.consumer",
                "Consumer.removed",
                "            self._remove_pending(seq)\n",
                "            for each in list(self.pending.seqs()):\n"
                "                if each == seq or (each < seq and self.config.ack_policy is AckPolicy.ALL):\n"
                "                    self._remove_pending(each)\n",
            ),
            CodeChange(
                "refjs.reference.consumer",
                "Consumer.on_removed",
                "self.finish(seqs)",
                "last = max((each for each in seqs if each in self.ack_pending), default=0)\n"
                "        earlier = [each for each in self.ack_pending if each < last]\n"
                "        self.finish(seqs + earlier if self.config.ack_policy == 'all' else seqs)",
            ),
        ),
    ),
    Bug(
        "with ack policy all, the ack of a redelivery makes later acks get lost (up to 2.15.2)",
        "CON-ACK-004",
        acks.the_ack_floor_stays_below_what_is_unacknowledged,
        "ack all: Ack",
        2,
        (
            CodeChange(*_CORE_ACK, "SequenceInfo(first, seq)", "SequenceInfo(consumer_seq, seq)"),
            CodeChange(*_REFERENCE_ACK, "min(first_delivery, *below_pending)", "consumer_seq"),
        ),
    ),
    Bug(
        "with ack policy all, the ack of a removed redelivery makes later acks get lost (2.15.4)",
        "CON-ACK-004",
        acks.the_ack_floor_stays_below_what_is_unacknowledged,
        "ack all: Ack",
        2,
        (
            CodeChange(*_CORE_ACK, "min(first, lowest.consumer_seq - 1)", "first"),
            CodeChange(*_REFERENCE_ACK, "min(first_delivery, *below_pending)", "first_delivery"),
        ),
    ),
)
