"""Builds small streams, and publishes to them."""

from refjs.core.stream.entries import (
    Configure,
    Outcome,
    Publish,
)
from refjs.core.stream.stream import Stream
from refjs.core.types.config import StorageKind, StreamConfig
from refjs.core.types.plain import encode_config
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.steps import finish
from refjs.core.types.units import SECOND, Nanos
from refjs.core.wire import headers

T0 = 1_000 * SECOND


def stream_of(config: StreamConfig) -> Stream:
    """Return a new stream in memory, with a window of a minute unless ``config`` says otherwise."""
    config.name, config.subjects, config.storage = "S", [">"], StorageKind.MEMORY
    config.duplicate_window = config.duplicate_window or 60 * SECOND
    return Stream(config, T0, DEFAULT)


def publish(
    stream: Stream, subject: bytes, size: int = 0, *, at: Nanos = T0, stating: dict[str, str] | None = None
) -> Outcome:
    """Publish ``size`` bytes with the headers in ``stating``, whose names omit the ``Nats-`` prefix."""
    pairs = [(b"Nats-" + name.encode(), value.encode()) for name, value in (stating or {}).items()]
    block = headers.build(b"", pairs) if pairs else b""
    outcome = stream.publish(Publish(subject, len(block), block + b"x" * size, at), wanted=True)
    finish(stream.roll_up())
    return outcome


def seqs(stream: Stream) -> list[int]:
    """Return the stored sequences."""
    return [message.seq for message in stream.store.messages()]


def configure(stream: Stream, config: StreamConfig, at: Nanos = T0) -> None:
    """Apply ``config`` to the stream."""
    config.name, config.subjects, config.storage = "S", [">"], StorageKind.MEMORY
    config.duplicate_window = config.duplicate_window or 60 * SECOND
    stream.apply(Configure(encode_config(config), at))
