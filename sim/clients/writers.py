"""Clients that write in company: contenders for the same keys, and bursts of publishes on one connection.

None of them tries a write again: whether it was done would not be known.
"""

from __future__ import annotations

from functools import partial
from typing import Final, final

from refjs.types.units import MILLISECOND, SECOND, Nanos, Seq
from refjs.wire import headers
from sim.clients.application import Application
from sim.clients.key_reader import KeyReader
from sim.clients.session import Answer, NoAnswer, no_responders
from sim.histories.records import Invoked, Outcome
from sim.histories.response import read_response
from sim.plans.actions import Burst, Contend

_TIMEOUT_NS: Final[Nanos] = 2 * SECOND
_IN_DOUBT: Final = frozenset({409, 503})


@final
class Contender:
    """Reads a key's last message, then writes the next one on the condition that no other client has done so."""

    def __init__(self, app: Application, action: Contend, number: int) -> None:
        self.up = False
        self._app = app
        self._action = action
        self._session = app.session(action.client, lambda: None, number)
        self._reader = KeyReader(app, self._session, action.client, action.stream)
        self._count = 0
        self._stopped = False

    def start(self) -> None:
        """Connect, and begin with the first key."""
        self.up = True
        self._session.open()
        self._read()

    def stop(self) -> None:
        """Begin nothing new."""
        self._stopped = True

    def crash(self) -> None:
        """End without a word; what is under way is of unknown outcome."""
        self.up = False
        self._session.crash()

    def _read(self) -> None:
        if self._stopped or self._count == self._action.count:
            return
        self._count += 1
        key = f"{self._action.stream.lower()}.k{self._count % self._action.keys}"
        self._reader.read(key, self._write, self._next)

    def _write(self, key: str, seq: Seq) -> None:
        client, history = self._action.client, self._app.history
        operation, body = history.number(), f"{client}-{self._count}"
        wish = Invoked(self._app.world.now, client, operation, self._action.stream, body, subject=key, expects=seq)
        history.add(wish)
        block = headers.build(b"", [(b"Nats-Expected-Last-Subject-Sequence", b"%d" % seq)])
        done = partial(self._wrote, operation)
        self._session.request(key.encode(), body.encode(), done, timeout_ns=_TIMEOUT_NS, headers=block)

    def _wrote(self, operation: int, answer: Answer) -> None:
        outcome, seq, error = outcome_of(answer)
        self._app.history.complete(self._action.client, operation, outcome, seq=seq, error=error)
        self._next()

    def _next(self) -> None:
        if not self._session.usable:
            self._session.later(SECOND, self._read)
        else:
            self._session.later(self._action.every_ms * MILLISECOND, self._read)


@final
class Burster:
    """Sends several publishes in a row without waiting for answers: each for itself, or as an atomic batch."""

    def __init__(self, app: Application, action: Burst, number: int) -> None:
        self.up = False
        self._app = app
        self._action = action
        self._session = app.session(action.client, self._connected, number)
        self._connections = 0
        self._under_way: set[int] = set()
        self._count = 0
        self._stopped = False

    def start(self) -> None:
        """Connect, and send the first burst when that has succeeded."""
        self.up = True
        self._session.open()
        self._burst()

    def stop(self) -> None:
        """Begin nothing new."""
        self._stopped = True

    def crash(self) -> None:
        """End without a word; what is under way is of unknown outcome."""
        self.up = False
        self._session.crash()
        for operation in sorted(self._under_way):
            self._ended(operation, NoAnswer.DISCONNECTED)

    def _connected(self) -> None:
        self._connections += 1

    def _burst(self) -> None:
        if self._stopped or self._count == self._action.count:
            return
        if self._session.usable:
            self._count += 1
            if self._action.together:
                self._session.hold()
            if self._action.atomic:
                self._send_batch()
            else:
                self._send_each()
            self._session.flush()
        self._session.later(self._action.every_ms * MILLISECOND, self._burst)

    def _send_each(self) -> None:
        for number in range(1, self._action.size + 1):
            value, operation = self._invoke(number)
            done = partial(self._ended, operation)
            often = self._action.headed_one_in
            block = headers.build(b"", [(b"Note", b"headed")]) if often and number % often == 0 else b""
            self._session.request(self._subject(), value.encode(), done, timeout_ns=_TIMEOUT_NS, headers=block)

    def _send_batch(self) -> None:
        operations: list[int] = []
        name = f"{self._action.client}-b{self._count}"
        for number in range(1, self._action.size + 1):
            value, operation = self._invoke(number, name)
            operations.append(operation)
            fields = [(b"Nats-Batch-Id", name.encode()), (b"Nats-Batch-Sequence", b"%d" % number)]
            if number < self._action.size:
                self._session.publish(self._subject(), value.encode(), headers=headers.build(b"", fields))
                continue
            block = headers.build(b"", [*fields, (b"Nats-Batch-Commit", b"1")])
            done = partial(self._committed, operations)
            self._session.request(self._subject(), value.encode(), done, timeout_ns=_TIMEOUT_NS, headers=block)

    def _invoke(self, number: int, batch: str = "") -> tuple[str, int]:
        value, operation = f"{self._action.client}-{self._count}.{number}", self._app.history.number()
        connection = "" if batch else f"{self._action.client}#{self._connections}"
        now, client = self._app.world.now, self._action.client
        self._app.history.add(
            Invoked(now, client, operation, self._action.stream, value, batch=batch, connection=connection)
        )
        self._under_way.add(operation)
        return value, operation

    def _subject(self) -> bytes:
        return f"{self._action.stream.lower()}.burst".encode()

    def _ended(self, operation: int, answer: Answer) -> None:
        self._under_way.remove(operation)
        outcome, seq, error = outcome_of(answer)
        self._app.history.complete(self._action.client, operation, outcome, seq=seq, error=error)

    def _committed(self, operations: list[int], answer: Answer) -> None:
        """Record what became of a batch; its acknowledgement names the sequence of its last message."""
        outcome, seq, error = outcome_of(answer)
        self._under_way.difference_update(operations)
        for behind, operation in enumerate(reversed(operations)):
            place = seq - behind if seq else 0
            self._app.history.complete(self._action.client, operation, outcome, seq=place, error=error)


def outcome_of(answer: Answer) -> tuple[Outcome, Seq, str]:
    """Return what a client knows of a write that it sent once."""
    if isinstance(answer, NoAnswer):
        return (Outcome.FAIL if answer is NoAnswer.UNSENT else Outcome.UNKNOWN), 0, answer.value
    if no_responders(answer):
        return Outcome.UNKNOWN, 0, "no responders"
    response = read_response(answer.payload)
    if response.error is None:
        return Outcome.OK, response.seq, ""
    return (Outcome.UNKNOWN if response.error.code in _IN_DOUBT else Outcome.FAIL), 0, response.error.description
