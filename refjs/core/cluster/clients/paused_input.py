"""Delaying the input of connections that address a Raft group while the group's leadership moves (CLU-PUB-009).

A connection is paused at its first message for such a group, and everything that it sends later waits as well. The
connection's operations therefore keep their order, and a pause has the same effect as a delay in the network.
"""

from collections import deque
from collections.abc import Sequence
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.sharing_rules import local_service_subject
from refjs.core.broker.broker import Broker
from refjs.core.cluster.routes.messages import HandoverScope
from refjs.core.engine.events import ConnectionClosed, LeafReceived, Received
from refjs.core.subject.grammar import matches, patterns_overlap
from refjs.core.subject.interest import Interest
from refjs.core.types.message import Message
from refjs.core.types.rng import Rng
from refjs.core.types.units import ConnId, Nanos, Subject
from refjs.core.wire.leaf import LeafMessage
from refjs.core.wire.operations import Connect

type Input = Received | LeafReceived | ConnectionClosed

_OPERATION_BYTES: Final = 256
"""The approximate memory that an operation needs in addition to its payload."""

_JETSTREAM: Final = b"$JS."
_API: Final = b"$JS.API."
_NOT_FOR_META: Final = (b"$JS.API.CONSUMER.MSG.NEXT.", b"$JS.API.DIRECT.GET.")


@final
class _PausedStreams:
    """The names and subjects of one account's paused streams. Both indexes map to Raft group names."""

    def __init__(self) -> None:
        self.groups = 0
        self.names: Interest[str] = Interest()
        self.subjects: Interest[str] = Interest()

    def is_subject_paused(self, subject: Subject) -> bool:
        """Return whether a paused stream stores ``subject``, or a JetStream subject names a paused stream."""
        if self.subjects.has_interest(subject):
            return True
        return subject.startswith(_JETSTREAM) and any(self.names.has_interest(each) for each in subject.split(b"."))


@final
class PausedInput:
    """The paused Raft groups of one server, and the input that waits for them."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._scopes: dict[str, HandoverScope] = {}
        self._accounts: dict[str, _PausedStreams] = {}
        self._is_meta_paused = False
        self._waiting: dict[ConnId, deque[Input]] = {}
        self._size = 0
        self._rng = Rng(0)
        """Chooses between the destinations of a weighted subject mapping, without affecting the actual routing."""

    def pause(self, group: str, scope: HandoverScope) -> None:
        """Start delaying the messages in ``scope``."""
        self.unpause_group(group)
        self._scopes[group] = scope
        if not scope.account:
            self._is_meta_paused = True
            return
        paused = self._accounts.setdefault(scope.account, _PausedStreams())
        paused.groups += 1
        for name in scope.streams:
            paused.names.insert(name, group)
        for subject in scope.subjects:
            paused.subjects.insert(subject, group)

    def paused_scope_of(self, group: str) -> HandoverScope | None:
        """Return the account, streams and subjects that are paused for ``group``, or None if it is not paused."""
        return self._scopes.get(group)

    def unpause_group(self, group: str) -> None:
        """Stop delaying the messages for ``group``. The input that already waits is processed by ``release``."""
        scope = self._scopes.pop(group, None)
        if scope is None:
            return
        if not scope.account:
            self._is_meta_paused = False
            return
        paused = self._accounts[scope.account]
        paused.groups -= 1
        for name in scope.streams:
            paused.names.remove(name, group)
        for subject in scope.subjects:
            paused.subjects.remove(subject, group)
        if not paused.groups:
            del self._accounts[scope.account]

    def is_full(self) -> bool:
        """Return whether so much input is waiting that all pauses must end early."""
        return 2 * self._size > self._broker.options.flow.held_bytes

    def process_or_delay(self, event: Input, now: Nanos) -> None:
        """Pass ``event`` to the broker, except for the part that must wait."""
        waiting = self._waiting.get(event.conn)
        rest = event if waiting is not None else self._forward_up_to_paused_message(event, now)
        if rest is not None:
            self._waiting.setdefault(event.conn, deque()).append(rest)
            self._size += _estimated_event_bytes(rest)

    def release(self, now: Nanos) -> None:
        """Process the waiting input of each connection, up to its first message for a group that is still paused."""
        for conn, waiting in list(self._waiting.items()):
            while waiting:
                rest = self._forward_up_to_paused_message(waiting[0], now)
                if rest is not None:
                    waiting[0] = rest
                    break
                waiting.popleft()
            if not waiting:
                del self._waiting[conn]
        if not self._waiting:
            self._size = 0

    def _forward_up_to_paused_message(self, event: Input, now: Nanos) -> Input | None:
        """Pass the operations before the first paused message to the broker, and return the remaining operations."""
        if isinstance(event, Received) and len(event.operations) > 1 and isinstance(event.operations[0], Connect):
            self._broker.take(Received(event.conn, event.operations[:1]), now)  # This determines the account.
            event = Received(event.conn, event.operations[1:])
        count = (
            -1
            if isinstance(event, ConnectionClosed)
            else self._find_first_paused_message_index(event.conn, event.operations)
        )
        if count == 0:
            return event
        if count > 0 and isinstance(event, Received):
            self._broker.take(Received(event.conn, event.operations[:count]), now)
            return Received(event.conn, event.operations[count:])
        if count > 0 and isinstance(event, LeafReceived):
            self._broker.take(LeafReceived(event.conn, event.operations[:count]), now)
            return LeafReceived(event.conn, event.operations[count:])
        self._broker.take(event, now)
        return None

    def _find_first_paused_message_index(self, conn: ConnId, operations: Sequence[object]) -> int:
        """Return the index of the first message that must wait, or -1 if there is none."""
        account = self._account_if_connection_pausable(conn) if self._scopes else None
        if account is not None:
            for index, each in enumerate(operations):
                if isinstance(each, (Message, LeafMessage)) and self._may_target_paused_group(account, each.subject):
                    return index
        return -1

    def _account_if_connection_pausable(self, conn: ConnId) -> Account | None:
        """Return the account of a connection that may be paused.

        A link to a hub is never paused. A hub sends each server of a leaf cluster its own copy of a request, so both
        the old leader and the new leader could execute a request if only one of the copies were delayed.
        """
        link = self._broker.leafnodes.links.get(conn)
        if link is not None:
            return None if link.neighbour.is_hub else link.connection.account
        connection = self._broker.engine.router.connections.get(conn)
        return None if connection is None else connection.account

    def _may_target_paused_group(self, account: Account, subject: Subject) -> bool:
        """Return whether a message that is published in ``account`` may be addressed to a paused group."""
        if account.mappings is not None:
            subject = account.mappings.map_subject(subject, self._rng)
        if self._is_meta_paused and subject.startswith(_API) and not subject.startswith(_NOT_FOR_META):
            return True
        if self.is_subject_paused(account.name, subject):
            return True
        cross_account = account.route(subject).cross_account
        if cross_account is None:
            return False
        if any(self.is_subject_paused(each.name, each.subject) for each in cross_account.accounts):
            return True
        imports = [each for each in account.config.service_imports if matches(local_service_subject(each), subject)]
        return any(self._import_may_reach_paused_group(each.account, each.subject.encode()) for each in imports)

    def is_subject_paused(self, account: str, subject: Subject) -> bool:
        """Return whether ``subject`` addresses a paused stream of ``account``."""
        paused = self._accounts.get(account)
        return paused is not None and paused.is_subject_paused(subject)

    def _import_may_reach_paused_group(self, account: str, pattern: Subject) -> bool:
        """Return whether a request through the imported service ``pattern`` of ``account`` may reach a paused group."""
        if self._is_meta_paused and patterns_overlap(pattern, _API + b">"):
            return True
        paused = self._accounts.get(account)
        if paused is None:
            return False
        return patterns_overlap(pattern, _JETSTREAM + b">") or len(paused.subjects.overlapping_patterns(pattern)) > 0


def _estimated_event_bytes(event: Input) -> int:
    if isinstance(event, ConnectionClosed):
        return _OPERATION_BYTES
    operations: Sequence[object] = event.operations
    payloads = [len(each.body) for each in operations if isinstance(each, (Message, LeafMessage))]
    return _OPERATION_BYTES * len(operations) + sum(payloads)
