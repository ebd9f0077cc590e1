"""Tells a consumer when its deliveries have reached the connections of their subscribers (CON-DLV-011).

A message passes the fsync gate, the end of its turn, and the write buffer of its connection. A receipt follows it
through these stages. For a subscriber on another server of the cluster, that server must confirm the same. The
question travels behind the messages, because a route keeps their order.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import final

from refjs.core.account.account import Account
from refjs.core.engine.connection import Connection
from refjs.core.engine.fsync_gate import FsyncGate
from refjs.core.engine.timers import FAR, Timer, Timers
from refjs.core.engine.write_buffers import WriteBuffers
from refjs.core.types.units import Nanos, Subject


@final
class Receipt:
    """Messages that are on their way. ``on_settled`` is called once, when they have arrived or may have been lost."""

    __slots__ = (
        "account", "connections", "is_lost", "is_settled", "is_synced", "on_buffered", "on_settled", "peers", "targets",
    )  # fmt: skip

    def __init__(self, on_settled: Callable[[], None]) -> None:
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
        self.is_settled = False
        self.is_synced = False
        """Whether the receipt has already waited for the fsync that held its messages back."""

    def add_subscribers(self, account: Account, targets: list[Subject]) -> None:
        """Await the connections and the servers of the subscribers of ``targets``."""
        self.account, self.targets = account.name, targets
        for target in targets:
            route = account.route(target)
            routes, shared = [route], route.cross_account
            if shared is not None:
                routes += [each.route for receivers in [shared.accounts, *shared.groups] for each in receivers]
            for member in [member for each in routes for group in [each.plain, *each.groups] for member in group]:
                client = member.client if member.link is None else member.link.client
                if member.peer:
                    self.peers[member.peer] = None
                elif isinstance(client, Connection):
                    self.connections[client] = None

    def settle(self) -> None:
        """Report the result, unless it has been reported before."""
        if not self.is_settled:
            self.is_settled = True
            self.on_settled()


@final
class Receipts:
    """The open receipts of one server. ``ask_peer`` sends a numbered question to another server."""

    def __init__(self, timers: Timers, fsyncs: FsyncGate) -> None:
        self.ask_peer: Callable[[str, int, Receipt], None] = _ask_nobody
        self.buffers = WriteBuffers(timers)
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
        receipt.connections = {each: None for each in receipt.connections if self.buffers.count_unwritten(each.id)}
        if not receipt.connections:
            self._ask_peers(receipt, now)
            return
        self._buffered[receipt] = None
        for connection in receipt.connections:
            self.buffers.call_when_written(connection, partial(self._record_written, receipt, connection), now)
        if receipt.on_buffered is not None:
            receipt.on_buffered()

    def _record_written(self, receipt: Receipt, connection: Connection, now: Nanos | None) -> None:
        del receipt.connections[connection]
        if now is None:
            receipt.is_lost = True
        if not receipt.connections:
            del self._buffered[receipt]
            self._ask_peers(receipt, now or 0)

    def _ask_peers(self, receipt: Receipt, now: Nanos) -> None:
        if receipt.is_lost or not receipt.peers:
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
            del receipt.peers[peer]
            receipt.is_lost |= is_lost
            if is_lost or not receipt.peers:
                receipt.settle()

    def wait_for_answer(self, peer: str, number: int) -> None:
        """Record that ``peer`` has received a question, so that no delay of its answer counts as a loss."""
        questions = self._asked.get(peer, {})
        if number in questions:
            questions[number] = FAR, questions[number][1]

    def lose_peer(self, peer: str) -> None:
        """Give up the messages that were on their way to ``peer``."""
        for receipt in [*[receipt for _, receipt in self._queued], *self._buffered]:
            receipt.is_lost |= peer in receipt.peers
        for _, receipt in self._asked.pop(peer, {}).values():
            receipt.is_lost = True
            receipt.settle()

    def has_question_before(self, peer: str, time: Nanos) -> bool:
        """Return whether ``peer`` has not reacted to a question that was sent before ``time``."""
        return any(at < time for at, _ in self._asked.get(peer, {}).values())


def _ask_nobody(_peer: str, _number: int, _receipt: Receipt) -> None:
    raise AssertionError("a standalone server has no subscribers on other servers")
