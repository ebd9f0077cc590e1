"""Clients that write concurrently, using conditional writes to shared keys or pipelined bursts of publishes.

The concurrent writers never retry a write, because they cannot know whether the first attempt succeeded.
"""

from functools import partial
from typing import Final, final

from refjs.core.types.units import MILLISECOND, SECOND, Nanos, Seq
from refjs.core.wire import headers
from sim.clients.application import Application
from sim.clients.key_reader import KeyReader
from sim.clients.session import Answer, NoAnswer, no_responders
from sim.histories.records import Invoked, Outcome
from sim.histories.response import read_response
from sim.plans.actions import Burst, Contend, KeyValue

_TIMEOUT_NS: Final[Nanos] = 2 * SECOND
_IN_DOUBT: Final = frozenset({409, 503})
_MARKERS: Final = (b"", b"", b"DEL", b"", b"PURGE")
"""The sequence of key-value operations that a writer repeats.

An empty string stands for a put, ``DEL`` deletes a key, and ``PURGE`` also removes the key's earlier values.
"""


class _Writer[A: Burst | Contend | KeyValue]:
    """The base class for clients that perform ``action.count`` rounds of writes over one session."""

    def __init__(self, app: Application, action: A, number: int) -> None:
        self.up = False
        self._app = app
        self._action = action
        self._session = app.create_session(action.client, self._count_connection, number)
        self._connections = 0
        self._count = 0
        self._stopped = False

    def start(self) -> None:
        """Connect to a server and start the first round of writes."""
        self.up = True
        self._session.connect_with_retries()
        self._run_round_unless_done()

    def stop(self) -> None:
        """Prevent the client from starting any further writes."""
        self._stopped = True

    def crash(self) -> None:
        """Crash the client. The outcome of any in-flight write is unknown."""
        self.up = False
        self._session.crash()

    def _count_connection(self) -> None:
        self._connections += 1

    def _run_round_unless_done(self) -> None:
        if not self._stopped and self._count != self._action.count:
            self._run_round()

    def _run_round(self) -> None:
        raise NotImplementedError

    def _record_outcome(self, operation: int, answer: Answer) -> None:
        outcome, seq, error = write_outcome_from_response(answer)
        self._app.history.complete(self._action.client, operation, outcome, seq=seq, error=error)


@final
class KeyWriter(_Writer[Contend | KeyValue]):
    """A client that reads a key, then writes a new value only if the key's revision has not changed.

    For a ``KeyValue`` action, the client cycles through puts, deletes and purges (ADR-8). Delete and purge markers also
    carry a unique value, so that a reader can identify each marker.
    """

    def __init__(self, app: Application, action: Contend | KeyValue, number: int) -> None:
        super().__init__(app, action, number)
        self._reader = KeyReader(app, self._session, action.client, action.stream)
        self._is_bucket = isinstance(action, KeyValue)

    def _run_round(self) -> None:
        self._count += 1
        key = f"{self._action.stream.lower()}.k{self._count % self._action.keys}"
        if self._is_bucket and self._count % len(_MARKERS) == 0:  # an unconditional put needs no read
            self._write_key(key, None)
        else:
            self._reader.read_latest_seq(key, self._write_key, self._schedule_next_round)

    def _write_key(self, key: str, revision: Seq | None) -> None:
        client, marker = self._action.client, _MARKERS[self._count % len(_MARKERS)] if self._is_bucket else b""
        operation, value = self._app.history.number(), f"{client}-{self._count}"
        fields: list[tuple[bytes, bytes]] = []
        if revision is not None:
            fields.append((b"Nats-Expected-Last-Subject-Sequence", b"%d" % revision))
        if marker:
            fields.append((b"KV-Operation", marker))
        if marker == b"PURGE":
            fields.append((b"Nats-Rollup", b"sub"))
        request = self._app.world.now, client, operation, self._action.stream, value
        self._app.history.add(Invoked(*request, subject=key, expects=revision, rolls_up=marker == b"PURGE"))
        block = headers.build(b"", fields) if fields else b""
        done = partial(self._on_write_response, operation)
        self._session.request(key.encode(), value.encode(), done, timeout_ns=_TIMEOUT_NS, headers=block)

    def _on_write_response(self, operation: int, answer: Answer) -> None:
        self._record_outcome(operation, answer)
        self._schedule_next_round()

    def _schedule_next_round(self) -> None:
        self._session.call_later(
            self._action.every_ms * MILLISECOND if self._session.is_connected_and_subscribed else SECOND,
            self._run_round_unless_done,
        )


@final
class Burster(_Writer[Burst]):
    """A client that pipelines several publishes without waiting for replies, optionally as an atomic batch."""

    def __init__(self, app: Application, action: Burst, number: int) -> None:
        super().__init__(app, action, number)
        self._in_flight: set[int] = set()

    def crash(self) -> None:
        super().crash()
        for operation in sorted(self._in_flight):
            self._on_publish_response(operation, NoAnswer.DISCONNECTED)

    def _run_round(self) -> None:
        if self._session.is_connected_and_subscribed:
            self._count += 1
            if self._action.together:
                self._session.buffer_until_flush()
            if self._action.atomic:
                self._publish_atomic_batch()
            else:
                self._publish_individually()
            self._session.flush()
        self._session.call_later(self._action.every_ms * MILLISECOND, self._run_round_unless_done)

    def _publish_individually(self) -> None:
        for number in range(1, self._action.size + 1):
            value, operation = self._record_invocation(number)
            done = partial(self._on_publish_response, operation)
            often = self._action.headed_one_in
            block = headers.build(b"", [(b"Note", b"headed")]) if often and number % often == 0 else b""
            self._session.request(
                self._subject_for_publishes(), value.encode(), done, timeout_ns=_TIMEOUT_NS, headers=block
            )

    def _publish_atomic_batch(self) -> None:
        operations: list[int] = []
        name = f"{self._action.client}-b{self._count}"
        for number in range(1, self._action.size + 1):
            value, operation = self._record_invocation(number, name)
            operations.append(operation)
            fields = [(b"Nats-Batch-Id", name.encode()), (b"Nats-Batch-Sequence", b"%d" % number)]
            if number < self._action.size:
                self._session.publish(self._subject_for_publishes(), value.encode(), headers=headers.build(b"", fields))
                continue
            block = headers.build(b"", [*fields, (b"Nats-Batch-Commit", b"1")])
            done = partial(self._on_commit_response, operations)
            self._session.request(
                self._subject_for_publishes(), value.encode(), done, timeout_ns=_TIMEOUT_NS, headers=block
            )

    def _record_invocation(self, number: int, batch: str = "") -> tuple[str, int]:
        value, operation = f"{self._action.client}-{self._count}.{number}", self._app.history.number()
        connection = "" if batch else f"{self._action.client}#{self._connections}"
        now, client = self._app.world.now, self._action.client
        self._app.history.add(
            Invoked(now, client, operation, self._action.stream, value, batch=batch, connection=connection)
        )
        self._in_flight.add(operation)
        return value, operation

    def _subject_for_publishes(self) -> bytes:
        return f"{self._action.stream.lower()}.burst".encode()

    def _on_publish_response(self, operation: int, answer: Answer) -> None:
        self._in_flight.remove(operation)
        self._record_outcome(operation, answer)

    def _on_commit_response(self, operations: list[int], answer: Answer) -> None:
        """Record the outcome of an atomic batch, whose acknowledgement holds the sequence of its last message."""
        outcome, seq, error = write_outcome_from_response(answer)
        self._in_flight.difference_update(operations)
        for after, operation in enumerate(reversed(operations)):
            position = seq - after if seq else 0
            self._app.history.complete(self._action.client, operation, outcome, seq=position, error=error)


def write_outcome_from_response(answer: Answer) -> tuple[Outcome, Seq, str]:
    """Return the outcome, stream sequence and error text of a write that was sent exactly once."""
    if isinstance(answer, NoAnswer):
        return (Outcome.FAIL if answer is NoAnswer.UNSENT else Outcome.UNKNOWN), 0, answer.value
    if no_responders(answer):
        return Outcome.UNKNOWN, 0, "no responders"
    response = read_response(answer.payload)
    if response.error is None:
        return Outcome.OK, response.seq, ""
    return (Outcome.UNKNOWN if response.error.code in _IN_DOUBT else Outcome.FAIL), 0, response.error.description
