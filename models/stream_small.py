"""Exhaustive comparison of the core's ``Stream`` with the reference stream, in small configurations.

The model explores every order of publishes, duplicates, purges, deletions and clock ticks. After each step, the core's
stream and the reference stream must have given the same reply and must hold the same messages. Each step restores the
core's stream from a snapshot, so recovery is checked too.

Property-based tests cover message sizes, configuration updates and headers other than message IDs, which this model
omits.
"""

from __future__ import annotations

from copy import copy
from dataclasses import dataclass, replace
from typing import Final, final

from refjs import reference
from refjs.core.storage.codec import Reader, Writer
from refjs.core.stream.entries import DeleteMessage, Expire, Purge, StreamEntry
from refjs.core.stream.snapshot import read_stream, write_stream
from refjs.core.stream.stream import Stream
from refjs.core.types.profile import DEFAULT
from refjs.core.types.units import SECOND, Nanos
from refjs.models.explorer import Model
from refjs.models.reference_bridge import (
    Reply,
    stream_fingerprint,
    to_core_config,
    to_publish_entry,
    to_reference_reply,
)
from refjs.reference import PubAck, StreamConfig
from refjs.reference.message import Message

PROPERTY_IDS: Final = {
    "P2": "each sequence identifies one message, and the stream holds the same messages as the reference (every state)",
    "P6": "a message ID is stored once per window, and a duplicate gets the original sequence (every publish)",
    "P8": "the limits hold, and every reply equals the reply of the reference (every step)",
    "P9": "the first and last sequences never decrease (every step)",
}

SUBJECTS: Final = ("a", "b")
TICK: Final[Nanos] = SECOND
WINDOW: Final = 2 * TICK


@final
@dataclass(frozen=True, slots=True)
class Scope:
    """The bounds of a search. To inject a bug, ``core_rules`` gives the core a different stream configuration."""

    name: str
    rules: StreamConfig
    publishes: int = 3
    time_max: int = 2
    ids: tuple[str, ...] = ("",)
    removes: bool = False
    core_rules: StreamConfig | None = None


@final
@dataclass(frozen=True, slots=True)
class Known:
    """One state, with the core's snapshot, the reference stream, the time and any violated property."""

    data: bytes
    model: reference.Stream
    now: Nanos
    fault: str
    step: str


@final
class SmallStream(Model[int]):
    """The model of one stream within a scope. States are numbered in the order of their discovery."""

    def __init__(self, scope: Scope) -> None:
        self.scope = scope
        self._known: list[Known] = []
        self._numbers: dict[tuple[object, ...], int] = {}

    def initial(self) -> int:
        stream = Stream(to_core_config(self.scope.core_rules or self.scope.rules), 0, DEFAULT)
        return self._intern_state(Known(_encode_stream(stream), reference.Stream(self.scope.rules), 0, "", ""))

    def successors(self, state: int) -> list[int]:
        known, found = self._known[state], list[int]()
        if known.fault:
            return found
        if known.model.last_seq < self.scope.publishes:
            found += [
                self._publish_and_compare_to_model(known, subject, msg_id)
                for subject in SUBJECTS
                for msg_id in self.scope.ids
            ]
        if known.now < self.scope.time_max * TICK:
            now = known.now + TICK
            later = replace(known, now=now)
            model = copy(known.model)
            found.append(
                self._apply_and_compare_to_model(
                    later, Expire(now), model, model.expire(now), f"the clock advances to tick {now // TICK}"
                )
            )
        if self.scope.removes:
            found += self._states_after_removal(known)
        return [successor for successor in found if successor != state]

    def _publish_and_compare_to_model(self, known: Known, subject: str, msg_id: str) -> int:
        headers = (("Nats-Msg-Id", msg_id),) if msg_id else ()
        message = Message(known.model.last_seq + 1, known.now, subject, b"", headers)
        model = copy(known.model)  # The reference stream replaces its lists and never changes them in place.
        label = f"a message{f' with the ID {msg_id}' if msg_id else ''} is published to {subject}"
        return self._apply_and_compare_to_model(known, to_publish_entry(message), model, model.publish(message), label)

    def _states_after_removal(self, known: Known) -> list[int]:
        found: list[int] = []
        for message in known.model.messages:
            model = copy(known.model)
            entry = DeleteMessage(message.seq)
            label = f"message {message.seq} is deleted"
            found.append(self._apply_and_compare_to_model(known, entry, model, model.delete(message.seq) or 1, label))
        for subject, keep in (("", 0), ("a", 0), ("", 1)):
            model = copy(known.model)
            label = f"{subject or 'everything'} is purged{f', keeping {keep}' if keep else ''}"
            entry_ = Purge(subject.encode(), 0, keep)
            found.append(self._apply_and_compare_to_model(known, entry_, model, model.purge(subject, 0, keep), label))
        return found

    def _apply_and_compare_to_model(
        self, before: Known, entry: StreamEntry, model: reference.Stream, expected: Reply, label: str
    ) -> int:
        stream = read_stream(Reader(before.data), DEFAULT)
        answered = to_reference_reply(stream.apply(entry))
        fault = self._find_violation(before, stream, model)
        if answered != expected:
            fault = (
                "P6" if any(isinstance(reply, PubAck) and reply.duplicate for reply in (answered, expected)) else "P8"
            )
        return self._intern_state(Known(_encode_stream(stream), model, before.now, fault, label))

    def _find_violation(self, before: Known, stream: Stream, model: reference.Stream) -> str:
        rules, state = self.scope.rules, stream.state()
        counts = stream.subject_counts(b">").values()
        if 0 < rules.max_msgs < state.messages or 0 < rules.max_msgs_per_subject < max(counts, default=0):
            return "P8"
        if state.first_seq < before.model.first_seq or state.last_seq < before.model.last_seq:
            return "P9"
        held = [(message.seq, message.subject.decode(), message.ts) for message in stream.store.messages()]
        same = held == [(message.seq, message.subject, message.timestamp) for message in model.messages]
        return "" if same and (state.first_seq, state.last_seq) == (model.first_seq, model.last_seq) else "P2"

    def _intern_state(self, known: Known) -> int:
        key = (known.data, stream_fingerprint(known.model), known.now, known.fault)
        number = self._numbers.setdefault(key, len(self._known))
        if number == len(self._known):
            self._known.append(known)
        return number

    def violated_property(self, state: int) -> str:
        return self._known[state].fault

    def explain(self, before: int, after: int) -> str:
        del before
        return self._known[after].step


def _encode_stream(stream: Stream) -> bytes:
    writer = Writer()
    write_stream(writer, stream)
    return writer.to_bytes()


_OLD: Final = StreamConfig(max_msgs=2, duplicate_window=WINDOW)
_NEW: Final = StreamConfig(max_msgs=2, max_msgs_per_subject=1, discard="new", duplicate_window=WINDOW)

SCOPES: Final = (
    Scope("old: the stream keeps two messages and discards the oldest", _OLD, publishes=6, removes=True),
    Scope(
        "new: the stream rejects messages beyond two in total and keeps one per subject",
        _NEW,
        publishes=6,
        removes=True,
    ),
    Scope(
        "subjects: a second message on a subject is rejected",
        replace(_NEW, discard_new_per_subject=True),
        publishes=6,
        removes=True,
    ),
    Scope(
        "duplicates: two message IDs are retried, and the duplicate window lasts two ticks",
        _OLD,
        publishes=4,
        time_max=4,
        ids=("1", "2"),
    ),
    Scope("age: max_age of two ticks", StreamConfig(max_age=2 * TICK, duplicate_window=TICK), time_max=4, removes=True),
)
MUTANTS: Final = (
    (Scope("keeps one message too many", _OLD, core_rules=replace(_OLD, max_msgs=3)), "P8"),
    (Scope("forgets a message ID too early", _OLD, ids=("1",), core_rules=replace(_OLD, duplicate_window=TICK)), "P6"),
    (
        Scope(
            "keeps messages too long",
            StreamConfig(max_age=TICK, duplicate_window=TICK),
            core_rules=StreamConfig(duplicate_window=TICK),
        ),
        "P8",
    ),
)
"""Streams with a deliberately wrong configuration, each paired with the property that it violates."""
