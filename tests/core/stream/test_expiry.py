"""Message expiry by TTL headers, and the serialized expiry state (STR-TTL)."""

import pytest

from refjs.core.storage.codec import Reader, Writer
from refjs.core.stream import copying
from refjs.core.stream.entries import DeleteMessage, Expire, Publish, Purge, Stored
from refjs.core.stream.expiry import Expiry
from refjs.core.stream.stream import Stream
from refjs.core.types.config import StreamConfig
from refjs.core.types.steps import finish
from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from tests.core.stream.small_streams import T0, configure, publish, seqs, stream_of


def written(expiry: Expiry) -> bytes:
    """Return the serialized ``expiry``."""
    writer = Writer()
    finish(expiry.write(writer))
    return writer.to_bytes()


def headers_say(stream: Stream) -> bytes:
    """Return the serialized expiry state that the stored messages would produce from scratch."""
    expiry = Expiry(stream.store, honours_ttl=stream.config.allow_msg_ttl)
    for message in stream.store.messages():
        expiry.add(message)
    return written(expiry)


def copied(stream: Stream, ttl: bytes) -> None:
    """Store a message copied from another stream, whose TTL is not validated."""
    block = headers.build(b"", [(b"Nats-TTL", ttl)])
    outcome = copying.copy(stream, Publish(b"a", len(block), block + b"x", T0), 0, wanted=True)
    assert isinstance(outcome, Stored)


@pytest.mark.req("STR-TTL-004", "STR-TTL-006")
def test_serialized_expiry_matches_the_stored_messages_ttl_headers() -> None:
    """After any additions and removals, the serialized state has the deadlines of exactly the stored messages."""
    stream = stream_of(StreamConfig(allow_msg_ttl=True, max_age=100 * SECOND))
    for ttl in ("7", "never", "3", "9", "never", "2s", "5"):
        publish(stream, b"a", stating={"TTL": ttl})
        publish(stream, b"b", stating={"Other": "5"})
        publish(stream, b"b", 5)
    for entry in (DeleteMessage(4), DeleteMessage(16), Expire(T0 + 3 * SECOND), Purge(b"b", 0, 0), DeleteMessage(19)):
        stream.apply(entry)
        assert written(stream.expiry) == headers_say(stream)
        again = Expiry(stream.store, honours_ttl=True)
        again.read(Reader(written(stream.expiry)))
        assert written(again) == written(stream.expiry)
        assert again.next_deadline(100 * SECOND) == stream.next_deadline()
    assert (seqs(stream), stream.next_deadline()) == ([1, 10, 13], T0 + 7 * SECOND)
    stream.apply(DeleteMessage(1))
    assert stream.next_deadline() == T0 + 9 * SECOND


@pytest.mark.req("STR-TTL-004")
def test_only_messages_with_a_ttl_header_expire() -> None:
    """A message with other headers, or with none, stays when a message with a TTL expires."""
    stream = stream_of(StreamConfig(allow_msg_ttl=True))
    publish(stream, b"a", 5)
    publish(stream, b"a", stating={"Other": "1"})
    publish(stream, b"a", stating={"TTL": "1"})
    stream.apply(Expire(T0 + SECOND - 1))
    assert seqs(stream) == [1, 2, 3]
    stream.apply(Expire(T0 + 1000 * SECOND))
    assert (seqs(stream), stream.next_deadline()) == ([1, 2], None)


@pytest.mark.req("STR-TTL-007")
def test_copied_ttls_take_effect_once_the_stream_allows_ttls() -> None:
    """A stream without TTLs ignores a copied TTL. Once TTLs are allowed, it takes effect and is recorded once."""
    stream = stream_of(StreamConfig())
    for ttl in (b"1", b"never", b"50"):
        copied(stream, ttl)
    stream.apply(Expire(T0 + 10 * SECOND))
    assert (seqs(stream), stream.next_deadline()) == ([1, 2, 3], None)
    for _ in range(2):
        configure(stream, StreamConfig(allow_msg_ttl=True, max_age=100 * SECOND), at=T0 + 10 * SECOND)
        assert (seqs(stream), stream.next_deadline()) == ([2, 3], T0 + 50 * SECOND)
        assert written(stream.expiry) == headers_say(stream)
    copied(stream, b"20")
    assert stream.next_deadline() == T0 + 20 * SECOND
    stream.apply(Expire(T0 + 1000 * SECOND))
    assert seqs(stream) == [2]


@pytest.mark.req("STR-SDM-004")
@pytest.mark.parametrize(
    ("stating", "kept", "limit"),
    [
        ({"Msg-Id": "1"}, None, -1),
        ({"TTL": "never"}, b"never", -1),
        ({"TTL": "5"}, b"60", -1),
        ({"TTL": "5"}, b"60", 2),
        ({"TTL": "5"}, b"5", 1),
        ({"TTL": "90"}, b"90", -1),
    ],
)
def test_ttl_shorter_than_the_marker_ttl_is_raised_to_it(
    stating: dict[str, str], kept: bytes | None, limit: int
) -> None:
    """A message without a TTL gets none, and a message that replaces all others on its subject keeps its own."""
    config = StreamConfig(allow_msg_ttl=True, subject_delete_marker_ttl=60 * SECOND, max_msgs_per_subject=limit)
    stream = stream_of(config)
    publish(stream, b"a", 1, stating=stating)
    assert [headers.get(message.headers(), b"Nats-TTL") for message in stream.store.messages()] == [kept]
