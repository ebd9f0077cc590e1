"""The fast encoder for publishes writes the canonical encoding, whatever it encoded before."""

from hypothesis import given
from hypothesis import strategies as st

from refjs.core.storage.codec import I64_MAX, I64_MIN, Writer, encode_varint
from refjs.core.stream.entries import Publish, PublishEncoder, write_stream_entry
from refjs.core.types.digits import U64_MAX

publishes = st.builds(
    Publish,
    st.sampled_from([b"a", b"a.b", b"x" * 200]),
    st.integers(0, 5000),
    st.binary(max_size=300) | st.just(bytes(5000)),
    st.sampled_from([0, 1, 1_800_000_000_000_000_000, I64_MIN, I64_MAX]),
)


@given(st.lists(publishes, max_size=8))
def test_publishes_in_a_row_are_encoded_canonically(entries: list[Publish]) -> None:
    """State that the encoder caches for one message never leaks into the next."""
    encoder = PublishEncoder(b"p")
    for entry in entries:
        writer = Writer()
        write_stream_entry(writer, entry)
        assert encoder.encode(entry) == b"p" + writer.to_bytes()


@given(st.integers(0, 20_000) | st.integers(0, U64_MAX))
def test_cached_varint_matches_the_writer(value: int) -> None:
    """``encode_varint`` matches the writer, including at the boundaries of its cache."""
    writer = Writer()
    writer.u64(value)
    assert encode_varint(value) == writer.to_bytes()
