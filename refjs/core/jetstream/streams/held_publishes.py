"""Holds back the publishes whose outcome could depend on messages that are being removed in steps (STR-LIM-015)."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final, final

from refjs.core.engine.read_gate import ReadGate
from refjs.core.jetstream.streams.incremental import SweptStream
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.stream.store import stored_size
from refjs.core.types.config import Discard, StreamConfig
from refjs.core.types.message import Message

_HELD_BYTES_MAX: Final = 32 << 20
"""If more bytes or more than ``cached_messages`` publishes wait, the removal skips its steps. None is dropped."""
_OVERHEAD: Final = 1024
"""The bytes that a waiting publish counts in addition to its body."""
_ON_SUBJECT: Final = b"Nats-Expected-Last-Subject-Sequence"
_COMMIT: Final = b"Nats-Batch-Commit"


@final
class HeldPublishes:
    """The publishes to one stream that wait at a gate. Later publishes wait behind them, to keep their order."""

    def __init__(self, host: SweptStream, receive: Callable[[Message], bool]) -> None:
        self._host = host
        self._receive = receive
        self.messages: deque[Message] = deque()
        self._bytes = 0
        self._awaited = host.gate
        self._is_releasing = False
        self._persists: Callable[[], bool] = self._is_congested

    def hold_if_needed(self, message: Message) -> bool:
        """Return whether ``message`` must wait. If so, it is passed to ``receive`` after the removal."""
        trace = self._host.engine.router.trace
        if self._is_releasing or (trace is not None and trace.only):
            return False
        if not self.messages and not self._await_gate(message):
            return False
        self.messages.append(message)
        self._bytes += len(message.body) + _OVERHEAD
        self._limit_backlog()
        if self._is_congested():
            self._host.engine.router.congestion.persists = self._persists
        return True

    def _is_congested(self) -> bool:
        """Return whether the embedder should stop reading from the publishers until the stream's pause has ended."""
        return self._host.pause.is_on and self._bytes > _HELD_BYTES_MAX // 8

    def forget(self) -> None:
        """Discard the messages, because this server no longer leads the stream."""
        self.messages.clear()
        self._bytes = 0

    def _limit_backlog(self) -> None:
        most = self._host.engine.options.sizes.cached_messages
        if self._awaited.end and (len(self.messages) > most or self._bytes > _HELD_BYTES_MAX):
            self._awaited.is_urgent = True
            self._awaited.is_overfull |= self._bytes > _HELD_BYTES_MAX

    def _await_gate(self, message: Message) -> bool:
        """Return whether ``message`` must wait for a removal. If so, release the held messages after that removal."""
        gate = self._find_gate(message)
        if gate is not None:
            self._awaited = gate
            gate.defer_read(self._release_messages)
        return gate is not None

    def _find_gate(self, message: Message) -> ReadGate | None:
        host, block = self._host, message.headers()
        config, is_commit = host.replica.stream.config, _COMMIT in block  # A commit also checks the earlier messages.
        if host.gate.end and (host.pause.is_on or is_commit or _ON_SUBJECT in block or _checks_stored_messages(config)):
            return host.gate
        if not host.quota.bounds_bytes:
            return None
        # A removal in any of the account's streams can make room.
        gate = next((each for each in host.engine.gates.closed if each.account == host.gate.account), None)
        size = stored_size(config.storage, message.subject, message.header_size, message.body)
        if gate is None or is_commit or host.quota.would_exceed_limit(config, size):
            return gate
        return gate if host.quota.is_server_exhausted(config.storage, 0) else None

    def _release_messages(self) -> None:
        engine = self._host.engine
        while self.messages and not self._await_gate(self.messages[0]):
            message = self.messages.popleft()
            self._bytes -= len(message.body) + _OVERHEAD
            self._is_releasing = True
            try:
                self._receive(message)
            except UnreadableMessage as error:
                engine.hooks.lose_disk(error)
            finally:
                self._is_releasing = False
        self._limit_backlog()
        engine.router.propose_deferred()


def _checks_stored_messages(config: StreamConfig) -> bool:
    """Return whether the stored messages decide the outcome of every publish, as a counter's total or as a limit."""
    is_limited = config.max_msgs > 0 or config.max_bytes > 0 or config.discard_new_per_subject
    return config.allow_msg_counter or (config.discard is Discard.NEW and is_limited)
