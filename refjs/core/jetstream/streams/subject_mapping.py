"""A stream's subject transform for incoming messages, and the republishing of stored messages (STR-TRF, STR-RPB)."""

from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.engine.engine import Engine
from refjs.core.stream.entries import Stored
from refjs.core.subject.grammar import is_publishable, is_server_handled_subject
from refjs.core.subject.transform import Transform, parse_transform
from refjs.core.types.config import StreamConfig
from refjs.core.types.message import StoredMessage
from refjs.core.types.time_text import format_time
from refjs.core.types.units import Seq, Subject
from refjs.core.wire.headers import with_headers

_EVERYTHING: Final = b">"


def make_transform(source: str, destination: str) -> Transform | None:
    """Build a subject transform from a validated configuration, or return None if the destination is empty."""
    if not destination:
        return None
    transform = parse_transform(source.encode() or _EVERYTHING, destination.encode())
    assert isinstance(transform, Transform), "a validated configuration must contain a valid subject transform"
    return transform


def make_subject_mapping(engine: Engine, account: Account, config: StreamConfig) -> SubjectMapping | None:
    """Return a stream's subject mapping, or None if the stream has neither a subject transform nor republishing."""
    if config.subject_transform is None and config.republish is None:
        return None
    return SubjectMapping(engine, account, config)


@final
class SubjectMapping:
    """The subject transform and republish settings from one stream configuration."""

    def __init__(self, engine: Engine, account: Account, config: StreamConfig) -> None:
        self._engine = engine
        self._account = account
        self._name = config.name.encode()
        wanted, again = config.subject_transform, config.republish
        self._stored = None if wanted is None else make_transform(wanted.src, wanted.dest)
        self._again = None if again is None else make_transform(again.src, again.dest)
        self._headers_only = again is not None and again.headers_only

    def stored_as(self, subject: Subject) -> Subject:
        """Return the transformed subject, or the original subject if the transform does not match (STR-TRF-001)."""
        if self._stored is None:
            return subject
        return self._stored.apply(subject, self._engine.rng) or subject

    def republish_message(self, stored: Stored) -> None:
        """Republish a newly stored message if the stream is configured to republish (STR-RPB-001)."""
        if self._again is not None:
            self._republish_message(self._again, stored.message, stored.previous)

    def _republish_message(self, again: Transform, message: StoredMessage, previous: Seq) -> None:
        target = again.apply(message.subject, self._engine.rng)
        if target is None or not is_publishable(target) or is_server_handled_subject(target):  # STR-RPB-004
            return
        pairs = [
            (b"Nats-Stream", self._name),
            (b"Nats-Subject", message.subject),
            (b"Nats-Sequence", b"%d" % message.seq),
            (b"Nats-Time-Stamp", format_time(message.ts).encode()),
            (b"Nats-Last-Sequence", b"%d" % previous),
        ]
        payload = message.payload()
        if self._headers_only:
            pairs.append((b"Nats-Msg-Size", b"%d" % len(payload)))
            payload = b""
        block = with_headers(message.headers(), pairs)
        self._engine.router.post(self._account, target, b"", len(block), block + payload)
