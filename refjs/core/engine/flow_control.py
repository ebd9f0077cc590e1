"""Decides when the server stops reading from a connection, and when it refuses a read (docs/decisions/0037).

A disk, a Raft group, a paused stream and a write buffer each have a backlog. Whatever adds to a full one names it in
``FlowControl.backlog``. The connection whose input has caused that turn is then paused until the backlog has drained.
A route is never paused, because the acknowledgements that drain a Raft group arrive there too.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.connection_kind import LEAF_KINDS
from refjs.core.engine.connection import Connection
from refjs.core.engine.events import Effect, ReadingChanged
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.output import Output, describe_excess
from refjs.core.engine.outputs import Outputs
from refjs.core.engine.timers import Timer, Timers
from refjs.core.types.log_line import Level, LogLine
from refjs.core.types.message import Message
from refjs.core.types.units import MILLISECOND, ConnId, Nanos, Subject
from refjs.core.wire.leaf import LeafMessage
from refjs.core.wire.operations import Operation

type Backlog = Callable[[], bool]
"""Returns whether the senders must still wait."""

MESSAGE_OVERHEAD: Final = 64
"""The bytes that a message counts in addition to its body."""
_STALL: Final[Nanos] = 2 * MILLISECOND
_GRACES: Final = 64
"""A client is paused after it has added one such part of a full backlog, which spares a light publisher."""


@final
class FlowControl:
    """The connections that the server does not read, by the backlog for which they wait."""

    def __init__(self, options: BrokerOptions, outputs: Outputs, timers: Timers) -> None:
        self.backlog: Backlog | None = None
        """The full backlog to which the current turn has added."""
        self.replied = 0
        """The bytes of the server's own messages in the current turn, apart from deliveries and publish acks."""
        self.replies_max = min(options.sizes.backlog_bytes, options.flow.max_pending // 2)
        """The value of ``replied`` at which the rest of a client's input is left for a later turn."""
        self.paused: dict[Backlog, list[Connection]] = {}
        self.outputs = outputs
        self.stalls = 0
        """The number of times that a slow subscriber has stalled a publisher."""
        self.effects: list[Effect] = []
        self.handle_input: Callable[[ConnId, list[Operation]], None] = lambda _conn, _operations: None
        self.is_input_held: Callable[[], bool] = lambda: False
        """Returns whether postponed input must wait, because a leader is stepping down."""
        self._options = options
        self._timers = timers
        self._stall_timer = Timer(lambda _now: None)
        self._stall: Backlog = self._is_stalling

    def has_room_for_reply(self, account: Account, reply: Subject) -> bool:
        """Return whether a read may be answered. A client's own reads wait before they get this far."""
        waiting = self.outputs.count_backlog(account, reply) if self.outputs.full else 0
        return 2 * (self.replied + waiting) <= self._options.flow.held_bytes

    def record_sent(self, output: Output, size: int) -> None:
        """Count ``size`` bytes that the current turn adds to a write buffer that is not empty."""
        output.unwritten += size
        self.outputs.update_fullness(output)
        if output.is_link and output.is_over_limit():
            self.backlog = output.is_over_limit
        elif not output.is_link and 4 * output.unwritten > 3 * output.limit and self._options.flow.stalls_producers:
            self.backlog = self.backlog or self._stall

    def close_if_overflowing(self, connection: Connection) -> None:
        """Close a client for which the current turn has so many bytes that it gets no time to read them."""
        limits, waiting = self._options.flow, 0 if connection.output is None else connection.output.unwritten
        size = waiting + connection.out_bytes - connection.payload_seen
        if size > limits.max_pending + limits.held_bytes and not (connection.closing or connection.kind in LEAF_KINDS):
            connection.closing, connection.slow_consumer = describe_excess(limits.max_pending)

    def _is_stalling(self) -> bool:
        return self._stall_timer.deadline is not None

    def end_stall(self) -> None:
        """Let the stalled publishers continue. The clock of a test server may never reach the timer."""
        self._timers.set(self._stall_timer, None)

    def hold_input(self, backlog: Backlog) -> None:
        """Leave the rest of a client's input until ``backlog``, whose replies are still to come, has drained."""
        self.backlog, self.replied = backlog, max(self.replied, self.replies_max + 1)

    def postpone_input(self, connection: Connection, operations: list[Operation]) -> None:
        """Keep a client's operations until it has room for more replies."""
        connection.unhandled += operations
        if not connection.is_paused:
            self._pause(connection, self.backlog or partial(self._lacks_room, connection))

    def _lacks_room(self, connection: Connection) -> bool:
        return _has_full_output(connection) or self.is_input_held()

    def _continue_input(self, connection: Connection, _now: Nanos) -> None:
        if not self._lacks_room(connection):
            operations, connection.unhandled = connection.unhandled, []
            self.handle_input(connection.id, operations)
        self.paused.setdefault(self.backlog or partial(self._lacks_room, connection), []).append(connection)

    def pause_sender_if_needed(self, connection: Connection, operations: Sequence[object], now: Nanos) -> None:
        """Pause the connection that has sent ``operations``, if it has added too much to full backlogs."""
        if connection.is_paused or connection.closing or not operations:
            return
        is_leaf, backlog = connection.kind in LEAF_KINDS, self.backlog
        if backlog is None and not is_leaf:
            backlog = self._find_needed_output(connection, operations[-1])
        if backlog is None:
            return
        messages = [each for each in operations if isinstance(each, (Message, LeafMessage))]
        if is_leaf:  # A pause holds up everybody behind the leaf node, so it is only for what cannot be refused.
            connection.excess += sum([len(each.body) + MESSAGE_OVERHEAD for each in messages if not each.reply])
        else:
            connection.excess += sum([len(each.body) + MESSAGE_OVERHEAD for each in messages]) + self.replied
        grace = self._options.flow.held_bytes // 2 if is_leaf else self._options.sizes.backlog_bytes // _GRACES
        if connection.excess >= grace:
            if backlog is self._stall:
                self._begin_stall(connection, now)
            self._pause(connection, backlog)

    def _find_needed_output(self, connection: Connection, last: object) -> Backlog | None:
        """Return the full output that a client's requests or their replies must pass. The last request stands for all.

        A message without a reply subject needs no link, so that a service is not held up by one of its callers.
        """
        if not (isinstance(last, Message) and last.reply and self.outputs.full):
            return None
        if self.replied and _has_full_output(connection):
            return partial(_has_full_output, connection)
        is_waiting = partial(self.outputs.is_behind_full_links, connection.account, last.subject)
        return is_waiting if is_waiting() else None

    def _begin_stall(self, connection: Connection, now: Nanos) -> None:
        self.stalls += 1
        self.effects.append(LogLine(Level.DEBUG, f"{connection.label} - Timed out of fast producer stall (2ms)"))
        if not self._is_stalling():
            self._timers.set(self._stall_timer, now + _STALL)

    def _pause(self, connection: Connection, backlog: Backlog) -> None:
        connection.is_paused, connection.excess = True, 0
        self.paused.setdefault(backlog, []).append(connection)
        self.effects.append(ReadingChanged(connection.id, is_paused=True))

    def resume_drained(self) -> None:
        """Continue with the connections whose backlogs have drained."""
        for backlog in [each for each in self.paused if not each()]:
            for connection in self.paused.pop(backlog):
                if connection.unhandled:
                    self._timers.set_for_next_turn(Timer(partial(self._continue_input, connection)))
                else:
                    connection.is_paused = False
                    self.effects.append(ReadingChanged(connection.id, is_paused=False))


def _has_full_output(connection: Connection) -> bool:
    return connection.output is not None and connection.output.is_full
