"""Tells a consumer when its deliveries have reached the connections of their subscribers (CON-DLV-011).

The embedder writes a turn's output before the next turn, so a local subscriber has its messages one turn after they
have passed the fsync gate. For a subscriber on another server of the cluster, that server must confirm the same. The
question travels behind the messages, because a route keeps their order.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import final

from refjs.core.account.account import Account
from refjs.core.engine.fsync_gate import FsyncGate
from refjs.core.engine.timers import Timer, Timers
from refjs.core.types.units import Nanos, Subject


@final
class Receipt:
    """Messages that are on their way. ``on_settled`` is called once, when they have arrived or may have been lost."""

    __slots__ = ("is_lost", "is_settled", "is_synced", "on_settled", "peers")

    def __init__(self, on_settled: Callable[[], None]) -> None:
        self.on_settled = on_settled
        self.peers: dict[str, None] = {}
        """The other servers that have not confirmed the messages yet."""
        self.is_lost = False
        self.is_settled = False
        self.is_synced = False
        """Whether the receipt has already waited for the fsync that held its messages back."""

    def add_subscribers(self, account: Account, target: Subject) -> None:
        """Await the servers of the subscribers of ``target``. Without any subscriber, the messages are lost."""
        route = account.route(target)
        routes, shared = [route], route.cross_account
        if shared is not None:
            routes += [each.route for each in shared.accounts]
            routes += [each.route for group in shared.groups for each in group]
        for each in routes:
            for members in [each.plain, *each.groups] if each.spreads else []:
                self.peers.update({member.peer: None for member in members if member.peer})
        self.is_lost |= not account.has_interest(target)

    def settle(self) -> None:
        """Report the result, unless it has been reported before."""
        if not self.is_settled:
            self.is_settled = True
            self.on_settled()


@final
class Receipts:
    """The open receipts of one server. ``ask_peer`` sends a numbered question to another server."""

    def __init__(self, timers: Timers, fsyncs: FsyncGate) -> None:
        self.ask_peer: Callable[[str, int], None] = _ask_nobody
        self._timers = timers
        self._timer = Timer(self._settle_or_ask_peers)
        self._queued: list[tuple[int, Receipt]] = []
        """The receipts whose messages have not left this server yet, each after the number of its turn."""
        self._fsyncs = fsyncs
        self._held: list[tuple[int, Receipt]] = []
        """The receipts whose messages may be waiting for an fsync, each after the ticket of that fsync."""
        self._number = 0
        self._asked: dict[str, dict[int, tuple[Nanos, list[Receipt]]]] = {}
        """The time and the receipts of each unanswered question, by server and number."""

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
        self._number += 1
        for receipt in written:
            if self._fsyncs.has_held() and not receipt.is_synced:
                self._held.append((self._fsyncs.needed, receipt))
            elif receipt.is_lost or not receipt.peers:
                receipt.settle()
            else:
                self._ask_peers(receipt, now)

    def _ask_peers(self, receipt: Receipt, now: Nanos) -> None:
        for peer in receipt.peers:
            questions = self._asked.setdefault(peer, {})
            if self._number not in questions:
                questions[self._number] = now, []
                self.ask_peer(peer, self._number)
            questions[self._number][1].append(receipt)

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

    def record_answer(self, peer: str, number: int) -> None:
        """Record that ``peer`` has written everything that preceded a question to its clients."""
        for receipt in self._asked.get(peer, {}).pop(number, (0, []))[1]:
            del receipt.peers[peer]
            if not receipt.peers:
                receipt.settle()

    def lose_peer(self, peer: str) -> None:
        """Give up the messages that were on their way to ``peer``."""
        for _, receipt in self._queued:
            receipt.is_lost |= peer in receipt.peers
        for _, receipts in self._asked.pop(peer, {}).values():
            for receipt in receipts:
                receipt.is_lost = True
                receipt.settle()

    def has_question_before(self, peer: str, time: Nanos) -> bool:
        """Return whether ``peer`` has not answered a question that was sent before ``time``."""
        return next(iter(self._asked.get(peer, {}).values()), (time, []))[0] < time


def _ask_nobody(_peer: str, _number: int) -> None:
    raise AssertionError("a standalone server has no subscribers on other servers")
