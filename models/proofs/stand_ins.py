"""The replacements for the code that cannot run on unknowns, or that would multiply the paths of every proof.

``lemmas`` compares the first three with the code that they replace. The others only carry an unknown through a text.
"""

from collections.abc import Iterable, Iterator, Sized
from contextlib import ExitStack, contextmanager
from typing import Final, final
from unittest.mock import patch

from refjs.core.consumer import ack_floor, consumer
from refjs.core.consumer.pending import Pending
from refjs.core.replica import consumer_changes, start_position
from refjs.core.stream import publish_headers, store, stream
from refjs.core.types import message
from refjs.core.types.config import ConsumerConfig
from refjs.core.types.plain import encode_config
from refjs.models.proofs.terms import Term, UnsupportedError, find_larger, read_number
from refjs.reference import config as reference_config
from refjs.reference import consumer as reference_consumer
from refjs.reference import message as reference_message
from refjs.reference import stream as reference_stream

type Replacement = tuple[object, str, object]
"""A module or a class, a name in it, and the name's new value."""


def find_first_at_or_after(messages: store.MessageStore, seq: int) -> message.StoredMessage | None:
    """Do what ``MessageStore.first_at_or_after`` does, without probing 16 sequences one by one."""
    return next((each for each in messages.cached.values() if each.seq >= seq), None)


def find_first_seq_since(messages: store.MessageStore, time: int) -> int:
    """Do what ``first_seq_since_time`` does, without a binary search over an unknown range."""
    return next((each.seq for each in messages.cached.values() if each.ts >= time), messages.last_seq + 1)


@final
class PlainPendingSet:
    """Does what ``PendingSet`` does, without keeping the deadlines in order. Its methods are described there."""

    def __init__(self) -> None:
        self._pending: dict[int, Pending] = {}
        self._due: list[int] = []
        self._stopped: list[int] = []
        """The messages that ``expired`` has returned, and that the caller has yet to queue or remove."""

    def __len__(self) -> int:
        return len(self._pending)

    def __contains__(self, seq: int) -> bool:
        return seq in self._pending

    def get(self, seq: int) -> Pending | None:
        """Return the record at ``seq``."""
        return self._pending.get(seq)

    def items(self) -> Iterable[tuple[int, Pending]]:
        """Return the sequences with their records."""
        return self._pending.items()

    def seqs(self) -> Iterable[int]:
        """Return the sequences."""
        return self._pending.keys()

    def first(self) -> Pending | None:
        """Return the oldest record."""
        return next(iter(self._pending.values()), None)

    def lowest_stream_seq(self) -> int:
        """Return the oldest sequence, or 0."""
        return next(iter(self._pending), 0)

    def iter_redelivery_queue(self) -> Iterator[int]:
        """Return the queued sequences."""
        return iter(self._due)

    def add(self, seq: int, consumer_seq: int, deadline: int) -> None:
        """Add a record above all others."""
        assert all(other < seq for other in self._pending)
        self._pending[seq] = Pending(seq, consumer_seq, deadline, 0)

    def extend(self, seq: int, deadline: int) -> None:
        """Set a deadline."""
        self._pending[seq].deadline = deadline

    def restart(self, seq: int, deadline: int) -> None:
        """Set a deadline, and take the message out of the queue."""
        self._due = [other for other in self._due if other != seq]
        self.extend(seq, deadline)

    def queue(self, seq: int) -> None:
        """Queue a message, unless it is queued."""
        assert seq in self._pending
        self._stopped = [other for other in self._stopped if other != seq]
        self._due += [] if seq in self._due else [seq]

    def remove(self, seq: int) -> Pending | None:
        """Remove a record, and return it."""
        self._due = [other for other in self._due if other != seq]
        self._stopped = [other for other in self._stopped if other != seq]
        return self._pending.pop(seq, None)

    def expired(self, now: int) -> list[int]:
        """Return the sequences whose running deadlines have passed."""
        self._stopped = [seq for seq, each in self._pending.items() if seq not in self._due and each.deadline <= now]
        return self._stopped

    def check_invariants(self) -> None:
        """Assert that every message has a running deadline or is queued."""
        assert not self._stopped


@final
class _PaddedBytes(bytes):
    """Some bytes, followed by an unknown number of others."""

    padding: int

    def __radd__(self, head: bytes) -> bytes:
        return _pad(b"".join((head, self)), self.padding)

    def __len__(self) -> int:
        raise UnsupportedError("a module without the stand-in for len has measured a payload")


def _pad(head: bytes, padding: int) -> bytes:
    padded = _PaddedBytes(head)
    padded.padding = padding
    return padded


def build_payload(size: int | Term) -> bytes:
    """Return a payload of ``size`` bytes, which may be unknown."""
    return b"x" * size if isinstance(size, int) else _pad(b"", size)  # type: ignore[arg-type]


def _measure(value: Sized) -> int:
    return bytes.__len__(value) + value.padding if isinstance(value, _PaddedBytes) else len(value)


@final
class _EncodedConfig(bytes):
    """Takes the place of a configuration's JSON in a log entry."""

    config: ConsumerConfig


def encode_consumer_config(config: ConsumerConfig) -> bytes:
    """Return ``config`` in the form that the decoder in use expects."""
    if vars(consumer_changes)["decode_consumer_config"] is not _decode_consumer_config:
        return encode_config(config)
    encoded = _EncodedConfig()
    encoded.config = config
    return encoded


def _decode_consumer_config(encoded: _EncodedConfig) -> ConsumerConfig:
    return encoded.config


def _find_maximum(*values: Term | int, **options: object) -> object:
    """Do what ``max`` does. Only the usual call with two numbers avoids a split of the path."""
    return find_larger(*values) if len(values) == 2 else max(*values, **options)  # type: ignore[call-overload]  # noqa: PLR2004


def count_up(start: int, end: int | None = None) -> Iterator[int]:
    """Do what ``range`` does, between unknowns."""
    start, end = (0, start) if end is None else (start, end)
    while start < end:
        yield start
        start += 1


FIRST_AT_OR_AFTER: Final[Replacement] = (store.MessageStore, "first_at_or_after", find_first_at_or_after)
STAND_INS: Final[tuple[Replacement, ...]] = (
    FIRST_AT_OR_AFTER,
    (start_position, "first_seq_since_time", find_first_seq_since),
    (consumer, "PendingSet", PlainPendingSet),
    *((module, "len", _measure) for module in (message, store, stream, reference_message)),
    *((module, "max", _find_maximum) for module in (ack_floor, consumer, start_position, store, stream)),
    *((module, "max", _find_maximum) for module in (reference_config, reference_consumer, reference_stream)),
    (publish_headers, "parse_u64", read_number),
    (reference_stream, "equals_number", lambda text, number: read_number(text) == number),
    (consumer_changes, "decode_consumer_config", _decode_consumer_config),
)


@contextmanager
def replace_code(replacements: Iterable[Replacement]) -> Iterator[None]:
    """Use the replacements within a ``with`` block."""
    with ExitStack() as stack:
        for owner, name, value in replacements:
            stack.enter_context(patch.object(owner, name, value, create=name in ("len", "max", "range")))
        yield
