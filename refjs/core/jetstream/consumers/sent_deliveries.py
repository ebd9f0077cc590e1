"""Makes sure that a stop loses no delivery that the consumer would not repeat by itself (CON-DLV-011).

A delivery is committed before it is sent. If no ack wait would bring the message again, the delivery therefore stays in
``Consumer.unconfirmed`` until the leader has a receipt and proposes ``ConfirmSent``. The next leader repeats what is
still unconfirmed. If a subscriber or its server goes away, the same leader repeats only the deliveries to that
subscriber. A repeated delivery has its original consumer sequence and delivery count, so a client can recognise it.
"""

from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from heapq import heappop, heappush
from typing import final

from refjs.core.account.account import Account
from refjs.core.consumer.consumer import Consumer, Delivery
from refjs.core.consumer.entries import ConfirmSent, ConsumerEntry
from refjs.core.engine.engine import Engine
from refjs.core.engine.receipts import Receipt
from refjs.core.jetstream.consumers.leadership import Leadership
from refjs.core.types.config import AckPolicy, ConsumerConfig, StorageKind, StreamConfig
from refjs.core.types.message import Message
from refjs.core.types.rule_set import RULES_11
from refjs.core.types.units import Seq, Subject


def needs_receipts(engine: Engine, stream: StreamConfig, config: ConsumerConfig) -> bool:
    """Return whether a stop could lose a delivery of this consumer for good."""
    if config.ack_policy is AckPolicy.EXPLICIT and config.max_deliver <= 0:
        return False
    if config.direct or config.sourcing:  # A mirror or a source detects a gap, and asks for the message again.
        return False
    view = engine.cluster_view
    ends_with_process = view.is_standalone and (config.mem_storage or stream.storage is StorageKind.MEMORY)
    return view.rules >= RULES_11 and not ends_with_process


@final
class SentDeliveries:
    """The leader's record of one consumer's unconfirmed deliveries.

    ``repeats`` belongs to the consumer's delivery service. It lists the deliveries to send again, oldest first.
    """

    def __init__(
        self,
        engine: Engine,
        consumer: Consumer,
        leadership: Leadership,
        repeats: OrderedDict[Seq, None],
        propose: Callable[[ConsumerEntry], None],
        wake: Callable[[], None],
    ) -> None:
        self._engine = engine
        self._consumer = consumer
        self._sending = leadership.sending
        self._repeats = repeats
        self._propose = propose
        self._wake = wake
        self._batches: dict[int, list[tuple[Delivery, Message]]] = {}
        """The deliveries of each open receipt, by a running number."""
        self._firsts: list[tuple[Seq, int]] = []
        """A heap of the first consumer sequence and the number of each batch. It keeps some that are settled."""
        self._count = 0
        self._is_confirming = self._is_stopped = False
        self.start_over()

    def start_over(self) -> None:
        """Forget the open receipts, and repeat every unconfirmed delivery."""
        self._forget_receipts()
        self._repeats.clear()
        for seq in self._consumer.unconfirmed:
            self._repeats[seq] = None

    def record_sent(self, account: Account, deliveries: list[Delivery], messages: list[Message]) -> None:
        """Await a receipt for each subject to which the ``messages`` of ``deliveries`` have just been queued."""
        batches: dict[Subject, list[tuple[Delivery, Message]]] = {}
        for delivery, message in zip(deliveries, messages, strict=True):
            batches.setdefault(message.target, []).append((delivery, message))
        if self._repeats:
            for delivery in deliveries:
                self._repeats.pop(delivery.seq, None)
        if self._consumer.config.deliver_group:
            self._engine.router.chosen_members.update(dict.fromkeys(messages))
        self._sending.add(self._consumer.name)
        for target, batch in batches.items():
            self._count += 1
            self._batches[self._count] = batch
            heappush(self._firsts, (batch[0][0].consumer_seq, self._count))
            receipt = Receipt(partial(self._repeat_if_lost, self._count))
            receipt.add_subscribers(account, [target])
            receipt.is_lost = not account.has_interest(target)
            self._engine.receipts.add(receipt)

    def drop_stale_repeats(self) -> None:
        """Drop the leading repeats whose message was acknowledged or removed, which may free later deliveries."""
        if self._repeats and self._find_first_repeat() is None:
            self._engine.receipts.add(Receipt(lambda _receipt: self._confirm_arrived()))

    def _find_first_repeat(self) -> Delivery | None:
        while self._repeats:
            delivery = self._consumer.unconfirmed.get(next(iter(self._repeats)))
            if delivery is not None:
                return delivery
            self._repeats.popitem(last=False)
        return None

    def _repeat_if_lost(self, number: int, receipt: Receipt) -> None:
        batch, chosen = self._batches.pop(number, None), self._engine.router.chosen_members
        if batch is None:
            return
        if receipt.is_lost:
            self._repeat([each for each, message in batch if receipt.may_have_missed(chosen.get(message))])
        self._forget_chosen_members(batch)
        if not self._batches:
            self._sending.discard(self._consumer.name)
        self._confirm_arrived()

    def _repeat(self, lost: list[Delivery]) -> None:
        unconfirmed = self._consumer.unconfirmed
        due = [each for each in lost if _is_same_delivery(unconfirmed.get(each.seq), each)]
        due += [unconfirmed[seq] for seq in self._repeats if seq in unconfirmed]
        self._repeats.clear()
        for delivery in sorted(due, key=lambda each: each.consumer_seq):
            self._repeats[delivery.seq] = None
        self._wake()

    def _forget_chosen_members(self, batch: list[tuple[Delivery, Message]]) -> None:
        chosen = self._engine.router.chosen_members
        for _, message in batch if chosen else []:
            chosen.pop(message, None)

    def _confirm_arrived(self) -> None:
        """Confirm the deliveries up to the first one that is on its way or has to be repeated."""
        while self._firsts and self._firsts[0][1] not in self._batches:
            heappop(self._firsts)
        arrived, waiting = self._consumer.delivered.consumer_seq, self._find_first_repeat()
        if self._firsts:
            arrived = min(arrived, self._firsts[0][0] - 1)
        if waiting is not None:
            arrived = min(arrived, waiting.consumer_seq - 1)
        oldest = next(iter(self._consumer.unconfirmed.values()), None)
        if oldest is not None and oldest.consumer_seq <= arrived and not (self._is_confirming or self._is_stopped):
            self._is_confirming = True
            self._propose(ConfirmSent(arrived))

    def on_confirmation_applied(self) -> None:
        """Confirm the deliveries that have arrived while the previous entry was being committed."""
        self._is_confirming = False
        self._confirm_arrived()

    def stop(self) -> None:
        """Ignore the open receipts, because this server no longer serves the consumer."""
        self._forget_receipts()
        self._is_stopped = True

    def _forget_receipts(self) -> None:
        for batch in self._batches.values():
            self._forget_chosen_members(batch)
        self._batches, self._firsts = {}, []
        self._sending.discard(self._consumer.name)


def _is_same_delivery(unconfirmed: Delivery | None, sent: Delivery) -> bool:
    return unconfirmed is not None and unconfirmed.consumer_seq == sent.consumer_seq
