"""Copies a stream through its snapshot."""

from refjs.core.storage.codec import Reader, Writer
from refjs.core.stream.snapshot import read_stream, write_stream
from refjs.core.stream.stream import Stream


def copy_stream(stream: Stream) -> Stream:
    """Return an independent copy of ``stream``."""
    writer = Writer()
    write_stream(writer, stream)
    return read_stream(Reader(writer.to_bytes()), stream.profile, None, stream.store.sizes)
