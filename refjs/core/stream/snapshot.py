"""The canonical encoding of a stream's state, used for state hashes, for copies, and for replica catch-up."""

from struct import pack

from refjs.core.storage.body_store import BodyStore
from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.stream import paging
from refjs.core.stream.duplicate_window import DuplicateWindow
from refjs.core.stream.stream import Stream
from refjs.core.types.digits import U64_MAX
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.message import LostMessage, StoredMessage
from refjs.core.types.plain import decode_stream_config, encode_config
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.steps import Steps, finish
from refjs.core.types.units import Nanos, Seq, Subject
from refjs.core.wire.headers import get


def write_stream(writer: Writer, stream: Stream) -> None:
    """Append the canonical encoding of ``stream``."""
    _write_snapshot_header(writer, stream)
    for message in stream.store.messages():
        write_message(writer, message)


def write_without_bodies(writer: Writer, stream: Stream) -> None:
    """Encode a stream like ``write_stream``, but with the size of each message body instead of its content.

    Encoding only the sizes avoids reading any message body from disk.
    """
    _write_snapshot_header(writer, stream)
    numbers, subjects = list[int](), list[Subject]()
    for message in stream.store.messages():
        numbers += (message.seq, message.ts & U64_MAX, message.header_size, message.size, len(message.subject))
        subjects.append(message.subject)
    writer.write_raw_bytes(pack(f"<{len(numbers)}Q", *numbers))
    writer.write_raw_bytes(b"".join(subjects))


def write_message(writer: Writer, message: StoredMessage) -> None:
    """Append the canonical encoding of ``message``."""
    writer.u64(message.seq)
    writer.i64(message.ts)
    writer.blob(message.subject)
    writer.u64(message.header_size)
    writer.blob(message.body)


def read_message(reader: Reader) -> StoredMessage:
    """Decode a message that ``write_message`` encoded."""
    seq, ts, subject, header_size = reader.u64(), reader.i64(), reader.blob(), reader.u64()
    return StoredMessage(seq, ts, subject, header_size, reader.blob())


def read_stream(
    reader: Reader, profile: ReleaseBehaviour, body_store: BodyStore | None = None, sizes: Sizes = DEFAULT_SIZES
) -> Stream:
    """Decode a stream that ``write_stream`` encoded, and keep its messages in ``body_store``."""
    stream = read_stream_head(reader, profile, body_store, sizes)
    first_seq, last_seq = reader.u64(), reader.u64()
    stamped, last_ts = reader.read_bool(), reader.i64()
    store = stream.store
    store.last_seq = 0
    for _ in range(reader.count()):
        message = read_message(reader)
        stream.expiry.add(message)
        store.pass_over(message.seq)
        store.add(message)
        paging.make_room(store)
    store.pass_over(last_seq + 1)
    store.first_seq, store.last_ts = first_seq, last_ts if stamped else None
    return stream


def read_truncated_stream(reader: Reader, profile: ReleaseBehaviour, sizes: Sizes) -> tuple[Stream, Seq]:
    """Decode as much as possible of a truncated ``write_stream`` encoding.

    Return the partially decoded stream and the sequence of the first message that was lost. Raise ``CorruptData`` if
    the data ends before the list of messages begins.
    """
    head = read_stream_head(reader, profile, None, sizes)
    first_seq, last_seq, _, _, count = reader.u64(), reader.u64(), reader.read_bool(), reader.i64(), reader.u64()
    messages: list[StoredMessage] = []
    try:
        while len(messages) < count:
            messages.append(read_message(reader))
    except CorruptData:
        pass  # The data was truncated at this message.
    stream = Stream(head.config, head.created, profile, None, sizes)
    restore_messages(stream, messages, last_seq, head.timestamp)
    stream.timestamp, stream.window, stream.last_msg_id = head.timestamp, head.window, head.last_msg_id
    for seq in stream.schedules.fired:
        stream.schedules.fired[seq] = head.schedules.fired.get(seq, 0)
    return stream, messages[-1].seq + 1 if messages else first_seq


def encode_checkpoint_head_tail(stream: Stream) -> Steps[tuple[bytes, bytes]]:
    """Return the two parts of a stream's checkpoint that come before and after the index of its messages."""
    before, after = Writer(), Writer()
    yield from _write_stream_metadata(before, stream)
    yield from stream.expiry.write(after)
    return before.to_bytes(), after.take_bytes()


def read_stream_checkpoint(reader: Reader, profile: ReleaseBehaviour, body_store: BodyStore) -> Stream:
    """Decode a stream from the parts of ``encode_checkpoint_head_tail``, with its encoded index between them."""
    stream = read_stream_head(reader, profile, body_store)
    paging.read_index(stream.store, reader, derives=stream.can_read_or_rewrite_bodies())
    stream.expiry.read(reader)
    return stream


def copy_to_body_store(stream: Stream, body_store: BodyStore) -> tuple[Stream, list[str]]:
    """Copy a stream to another ``BodyStore``, holding only a few messages in memory at a time.

    Return the copied stream and an error text for each message that could not be read.
    """
    writer = Writer()
    finish(_write_stream_metadata(writer, stream))
    copy, lost = read_stream_head(Reader(writer.to_bytes()), stream.profile, body_store), list[str]()
    old, new = stream.store, copy.store
    new.last_seq = 0
    for message in old.messages():
        try:
            twin = StoredMessage(message.seq, message.ts, message.subject, message.header_size, message.body)
        except LostMessage as error:
            lost.append(str(error))
            if stream.is_latest_total(message):
                copy.lost_totals.add(message.subject, message.seq)
            continue
        new.pass_over(twin.seq)
        new.add(twin)
        copy.expiry.add(twin)
        paging.make_room(new)
    new.pass_over(old.last_seq + 1)
    new.last_ts = old.last_ts
    if not lost or len(new) == 0:
        new.first_seq = old.first_seq
    return copy, lost


def _write_stream_metadata(writer: Writer, stream: Stream) -> Steps[None]:
    """Append the stream's state, except for its message store."""
    writer.blob(encode_config(stream.config))
    writer.i64(stream.created)
    writer.i64(stream.timestamp)
    writer.blob(stream.last_msg_id)
    yield from stream.window.write(writer)
    stream.schedules.write(writer)


def _write_snapshot_header(writer: Writer, stream: Stream) -> None:
    """Append the part of the encoding that precedes the messages, including their sequence range and count."""
    finish(_write_stream_metadata(writer, stream))
    store = stream.store
    writer.u64(store.first_seq)
    writer.u64(store.last_seq)
    writer.write_bool(store.last_ts is not None)
    writer.i64(store.last_ts or 0)
    writer.u64(len(store))


def read_stream_head(
    reader: Reader, profile: ReleaseBehaviour, body_store: BodyStore | None, sizes: Sizes = DEFAULT_SIZES
) -> Stream:
    """Decode a stream's state, except for its message store."""
    config = decode_stream_config(reader.blob())
    stream = Stream(config, reader.i64(), profile, body_store, sizes)
    stream.timestamp = reader.i64()
    stream.last_msg_id = reader.blob()
    stream.window = DuplicateWindow.read(reader, stream.store.sizes)
    stream.schedules.read(reader)
    return stream


def restore_messages(stream: Stream, messages: list[StoredMessage], last_seq: Seq, timestamp: Nanos) -> None:
    """Append ``messages`` to the stream without enforcing limits, and continue the sequence after ``last_seq``.

    The duplicate window is rebuilt from the IDs of the restored messages, in the same way as after a restart. A message
    ID is remembered only if the message is still within the duplicate window at the time ``timestamp``.
    """
    store, window = stream.store, stream.window
    for message in messages:
        store.pass_over(message.seq)
        store.add(message)
        stream.expiry.add(message)
        if stream.config.allow_msg_schedules:
            stream.schedules.add(message, store)
        stream.last_msg_id = get(message.headers(), b"Nats-Msg-Id") or b"" if message.header_size else b""
        recent = timestamp - message.ts < window.window
        if stream.last_msg_id and recent and not window.find(stream.last_msg_id, timestamp):
            window.remember(stream.last_msg_id, message.seq, message.ts)
    if last_seq > store.last_seq or len(store) == 0:
        store.pass_over(max(store.last_seq, last_seq) + 1)
