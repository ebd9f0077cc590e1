"""Makes sure that a stop loses no delivery that the consumer would not repeat by itself (CON-DLV-011).

A delivery is committed before it is sent. If no ack wait would bring the message again, the delivery therefore stays in
``Consumer.unconfirmed`` until the leader has a receipt and proposes ``ConfirmSent``. The next leader repeats what is
still unconfirmed, and so does the same leader if the subscriber's server stops. A repeated delivery has its original
consumer sequence and delivery count, so a client can recognise it.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable
from typing import final

from refjs.core.account.account import Account
from refjs.core.consumer.consumer import Consumer, Delivery
from refjs.core.consumer.entries import ConfirmSent, ConsumerEntry
from refjs.core.engine.engine import Engine
from refjs.core.engine.receipts import Receipt
from refjs.core.jetstream.consumers.leadership import Leadership
from refjs.core.types.config import AckPolicy, ConsumerConfig, StorageKind, StreamConfig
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
        self._batches: deque[tuple[Receipt, Seq]] = deque()
        """The receipt of each batch that is on its way, with the last consumer sequence that it covers."""
        self._arrived: Seq = 0
        """The consumer sequence up to which a ``ConfirmSent`` entry is due, or 0."""
        self._is_confirming = False
        self.start_over()

    def start_over(self) -> None:
        """Forget the open receipts, and repeat every unconfirmed delivery."""
        self._arrived = 0
        self._repeat_unconfirmed()

    def _repeat_unconfirmed(self) -> None:
        self._forget_receipts()
        self._repeats.clear()
        for delivery in self._consumer.unconfirmed.values():
            if delivery.consumer_seq > self._arrived:
                self._repeats[delivery.seq] = None

    def _forget_receipts(self) -> None:
        self._batches.clear()
        self._sending.discard(self._consumer.name)

    def record_sent(self, account: Account, deliveries: list[Delivery], targets: list[Subject]) -> None:
        """Await a receipt for deliveries that have just been queued for the subjects ``targets``."""
        if self._repeats:
            for delivery in deliveries:
                self._repeats.pop(delivery.seq, None)
        receipt = Receipt(self._confirm_or_repeat)
        receipt.add_subscribers(account, list(dict.fromkeys(targets)))
        receipt.is_lost = not all(account.has_interest(each) for each in receipt.targets)
        self._await_receipt(receipt)

    def drop_stale_repeats(self) -> None:
        """Drop the leading repeats whose message was acknowledged or removed, which may free later deliveries."""
        if self._repeats and self._find_first_repeat() is None:
            self._await_receipt(Receipt(self._confirm_or_repeat))

    def _await_receipt(self, receipt: Receipt) -> None:
        """Let ``receipt`` cover all deliveries so far, up to the first one that still has to be repeated."""
        waiting = self._find_first_repeat()
        last = self._consumer.delivered.consumer_seq if waiting is None else waiting.consumer_seq - 1
        self._batches.append((receipt, last))
        self._sending.add(self._consumer.name)
        self._engine.receipts.add(receipt)

    def _find_first_repeat(self) -> Delivery | None:
        while self._repeats:
            delivery = self._consumer.unconfirmed.get(next(iter(self._repeats)))
            if delivery is not None:
                return delivery
            self._repeats.popitem(last=False)
        return None

    def _confirm_or_repeat(self) -> None:
        batches = self._batches
        while batches and batches[0][0].is_settled:
            receipt, last = batches.popleft()
            if receipt.is_lost:
                self._repeat_unconfirmed()
                self._wake()
            else:
                self._arrived = max(self._arrived, last)
        if not batches:
            self._forget_receipts()
        if self._arrived and not self._is_confirming:
            arrived, self._arrived, self._is_confirming = self._arrived, 0, True
            self._propose(ConfirmSent(arrived))

    def on_confirmation_applied(self) -> None:
        """Confirm the deliveries that have arrived while the previous entry was being committed."""
        self._is_confirming = False
        self._confirm_or_repeat()

    def stop(self) -> None:
        """Ignore the open receipts, because this server no longer serves the consumer."""
        self._forget_receipts()
        self._arrived = 0
