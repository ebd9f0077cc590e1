"""Tells a consumer when its deliveries have reached the connections of their subscribers (CON-DLV-011).

A message passes the fsync gate, the end of its turn, and the write buffer of its connection. A receipt follows it
through these stages. For a subscriber on another server of the cluster, that server must confirm the same. The
question travels behind the messages, because a route keeps their order.
"""

from collections.abc import Callable
from functools import partial
from typing import final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.engine.connection import Connection
from refjs.core.engine.fsync_gate import FsyncGate
from refjs.core.engine.outputs import list_receivers
from refjs.core.engine.timers import FAR, Timer, Timers
from refjs.core.types.units import Nanos, Subject


@final
class Receipt:
    """Messages that are on their way. ``on_settled`` is called once, when they have arrived or may have been lost."""

    __slots__ = (
        "account", "connections", "is_lost", "is_settled", "is_synced", "lost", "on_buffered", "on_settled", "peers",
        "targets",
    )  # fmt: skip

    def __init__(self, on_settled: Callable[[Receipt], None]) -> None:
        self.on_settled = on_settled
        self.on_buffered: Callable[[], None] | None = None
        """Called if the messages have to wait in a write buffer."""
        self.account = ""
        self.targets: list[Subject] = []
        self.connections: dict[Connection, None] = {}
        """The connections of this server that have not written the messages yet."""
        self.peers: dict[str, None] = {}
        """The other servers that have not confirmed the messages yet."""
        self.is_lost = False
        self.lost: list[Connection | str] = []
        """The connections and the servers that may not have passed on the messages."""
        self.is_settled = False
        self.is_synced = False
        """Whether the receipt has already waited for the fsync that held its messages back."""

    def add_subscribers(self, account: Account, targets: list[Subject]) -> None:
        """Await the connections and the servers of the subscribers of ``targets``."""
        self.account, self.targets = account.name, targets
        for target in targets:
            for member in list_receivers(account, target):
                client = member.client if member.link is None else member.link.client
                if member.peer:
                    self.peers[member.peer] = None
                elif isinstance(client, Connection):
                    self.connections[client] = None

    def lose(self, receiver: Connection | str) -> None:
        """Stop waiting for a connection or a server that may not have passed on the messages."""
        self.is_lost = True
        self.lost.append(receiver)
        if isinstance(receiver, str):
            del self.peers[receiver]
        else:
            del self.connections[receiver]

    def may_have_missed(self, member: Subscription | None) -> bool:
        """Return whether a lost receipt concerns ``member``. None stands for any subscriber."""
        if member is None or not self.lost:
            return True
        return (member.peer or (member.client if member.link is None else member.link.client)) in self.lost

    def settle(self) -> None:
        """Report the result, unless it has been reported before."""
        if not self.is_settled:
            self.is_settled = True
            self.on_settled(self)


@final
class Receipts:
    """The open receipts of one server. ``ask_peer`` sends a numbered question to another server."""

    def __init__(self, timers: Timers, fsyncs: FsyncGate, now: Callable[[], Nanos]) -> None:
        self._now = now
        self.ask_peer: Callable[[str, int, Receipt], None] = _ask_nobody
        self._buffered: dict[Receipt, None] = {}
        self._timers = timers
        self._timer = Timer(self._settle_or_ask_peers)
        self._queued: list[tuple[int, Receipt]] = []
        """The receipts whose messages have not left this server yet, each after the number of its turn."""
        self._fsyncs = fsyncs
        self._held: list[tuple[int, Receipt]] = []
        """The receipts whose messages may be waiting for an fsync, each after the ticket of that fsync."""
        self._number = 0
        self._asked: dict[str, dict[int, tuple[Nanos, Receipt]]] = {}
        """The time and the receipt of each unanswered question, by server and number."""

    def add(self, receipt: Receipt) -> None:
        """Open a receipt for messages that have just been queued."""
        self._queued.append((self._timers.turns, receipt))
        if self._timer.deadline is None:
            self._timers.set_for_next_turn(self._timer)

    def _settle_or_ask_peers(self, now: Nanos) -> None:
        written = [receipt for at, receipt in self._queued if at < self._timers.turns]
        self._queued = self._queued[len(written) :]
        if self._queued:
            self._timers.set_for_next_turn(self._timer)
        for receipt in written:
            if self._fsyncs.has_held() and not receipt.is_synced:
                self._held.append((self._fsyncs.needed, receipt))
            else:
                self._await_buffers(receipt, now)

    def _await_buffers(self, receipt: Receipt, now: Nanos) -> None:
        receipt.connections = {each: None for each in receipt.connections if each.output is not None}
        for connection in [each for each in receipt.connections if each.stopped]:
            receipt.lose(connection)
        if not receipt.connections:
            self._ask_peers(receipt, now)
            return
        self._buffered[receipt] = None
        for connection in receipt.connections:
            assert connection.output is not None
            connection.output.waiting.append((connection.flushed, partial(self._record_written, receipt, connection)))
        if receipt.on_buffered is not None:
            receipt.on_buffered()

    def _record_written(self, receipt: Receipt, connection: Connection, now: Nanos | None) -> None:
        if now is None:
            receipt.lose(connection)
        else:
            del receipt.connections[connection]
        if not receipt.connections:
            del self._buffered[receipt]
            self._ask_peers(receipt, self._now())

    def _ask_peers(self, receipt: Receipt, now: Nanos) -> None:
        if not receipt.peers:
            receipt.settle()
            return
        self._number += 1
        for peer in receipt.peers:
            self._asked.setdefault(peer, {})[self._number] = now, receipt
            self.ask_peer(peer, self._number, receipt)

    def resume_after_fsync(self) -> None:
        """Let the receipts wait for one more turn, because an fsync has just released messages in this one."""
        held, self._held = self._held, []
        self._queued = [(self._timers.turns, receipt) for _, receipt in self._queued]
        for ticket, receipt in held:
            if ticket > self._fsyncs.synced:
                self._held.append((ticket, receipt))
            else:
                receipt.is_synced = True
                self.add(receipt)

    def record_answer(self, peer: str, number: int, *, is_lost: bool) -> None:
        """Record whether ``peer`` has written the messages of a question to its clients."""
        question = self._asked.get(peer, {}).pop(number, None)
        if question is not None:
            receipt = question[1]
            if is_lost:
                receipt.lose(peer)
            else:
                del receipt.peers[peer]
            if not receipt.peers:
                receipt.settle()

    def wait_for_answer(self, peer: str, number: int) -> None:
        """Record that ``peer`` has received a question, so that no delay of its answer counts as a loss."""
        questions = self._asked.get(peer, {})
        if number in questions:
            questions[number] = FAR, questions[number][1]

    def lose_peer(self, peer: str) -> None:
        """Give up the messages that were on their way to ``peer``."""
        for receipt in [*[receipt for _, receipt in self._queued], *self._buffered]:
            if peer in receipt.peers:
                receipt.lose(peer)
        for number in list(self._asked.get(peer, {})):
            self.record_answer(peer, number, is_lost=True)

    def has_question_before(self, peer: str, time: Nanos) -> bool:
        """Return whether ``peer`` has not reacted to a question that was sent before ``time``."""
        return any(at < time for at, _ in self._asked.get(peer, {}).values())


def _ask_nobody(_peer: str, _number: int, _receipt: Receipt) -> None:
    raise AssertionError("a standalone server has no subscribers on other servers")
