"""Counts the messages that a server routes to each peer, until the peer has read them (docs/decisions/0037).

The size of the write buffer is not enough, because the kernels can hold tens of megabytes more. A stream's leader would
have to accept them all after it has reported a full backlog. A receipt therefore follows each part of the messages.
"""

from functools import partial
from typing import Final, final

from refjs.core.cluster.routes.roster import Roster
from refjs.core.engine.engine import Engine
from refjs.core.engine.flow_control import MESSAGE_OVERHEAD
from refjs.core.engine.output import Output
from refjs.core.engine.receipts import Receipt
from refjs.core.engine.router import RouteTo
from refjs.core.engine.undeliverable import refuse_for_full_link
from refjs.core.types.rule_set import RULES_11

_RECEIPTS_PER_BACKLOG: Final = 4


@final
class RouteFlow:
    """Keeps the ``Output`` of each route up to date."""

    def __init__(self, engine: Engine, roster: Roster) -> None:
        self._engine = engine
        self._outputs = engine.outputs
        self._roster = roster
        self._part = engine.options.sizes.backlog_bytes // _RECEIPTS_PER_BACKLOG
        self._unasked: dict[str, int] = {}
        """The bytes to each peer that no receipt covers yet."""

    def admit_message(self, routed: RouteTo) -> bool:
        """Count a message, and return whether its route has room for it."""
        peer, size = routed.peer, len(routed.message.body) + MESSAGE_OVERHEAD
        output = self._outputs.routes.get(peer)
        if output is not None and output.unwritten:
            if output.is_overflowing():
                self._refuse_message(routed)
                return False
            self._engine.flow.record_sent(output, size)
        unasked = self._unasked[peer] = self._unasked.get(peer, 0) + size
        if unasked >= self._part:
            self._ask_for_receipt(peer)
        return True

    def _refuse_message(self, routed: RouteTo) -> None:
        engine = self._engine
        engine.receipts.lose_peer(routed.peer)
        if (account := engine.accounts.get(routed.account)) is not None:
            refuse_for_full_link(engine, account, routed.message, routed.peer)
            engine.timers.request_next_turn()

    def _ask_for_receipt(self, peer: str) -> None:
        size, output = self._unasked.pop(peer), self._outputs.get_route_output(peer)
        if self._roster.can_follow(peer, RULES_11):  # An older server knows no receipts.
            output.unread += size
            self._outputs.update_fullness(output)
            receipt = Receipt(partial(self._record_read, output, size))
            receipt.peers[peer] = None
            self._engine.receipts.add(receipt)

    def _record_read(self, output: Output, size: int, _receipt: Receipt) -> None:
        output.unread = max(output.unread - size, 0)
        self._outputs.update_fullness(output)

    def forget_route(self, peer: str) -> None:
        """Release the senders that wait for a route that has closed or was replaced."""
        self._unasked.pop(peer, None)
        if (output := self._outputs.routes.pop(peer, None)) is not None:
            output.unread = 0
            self._outputs.discard(output)
