"""The shortcuts that find a body in a record agree with the ordinary decoder, also on bytes that are invalid."""

from collections.abc import Callable

from hypothesis import given
from hypothesis import strategies as st

from refjs.core.storage.codec import CorruptData, Reader, Writer, read_blob_at
from refjs.core.stream.entries import Publish, read_published_body, write_stream_entry
from refjs.core.types.rule_set import ORIGINAL_RULES, RULES_10, RuleSet

_SIZES = st.sampled_from([0, 1, 127, 128, 129, 16_383, 16_384])


def _result_or_error(read: Callable[[], bytes]) -> bytes | str:
    try:
        return read()
    except CorruptData as error:
        return str(error)


@given(st.lists(st.sampled_from([0, 1, 2, 127, 128, 129, 255]), max_size=4), st.integers(0, 300), st.integers(0, 2))
def test_blob_is_read_or_refused_as_by_the_reader(start: list[int], rest: int, at: int) -> None:
    """A length that is cut off, too large or not in its shortest form gives the reader's error."""
    data = bytes(start) + b"x" * rest
    assert _result_or_error(lambda: read_blob_at(data, at)) == _result_or_error(Reader(data, at).blob)


@given(_SIZES, _SIZES, _SIZES, st.sampled_from([ORIGINAL_RULES, RULES_10]))
def test_body_of_a_publish_is_found_for_every_length(subject: int, header: int, size: int, rules: RuleSet) -> None:
    """Each of the three lengths takes one, two or three bytes."""
    writer, entry = Writer(), Publish(b"s" * subject, header, b"b" * size, 1 << 60)
    entry.rules = rules
    write_stream_entry(writer, entry)
    assert read_published_body(b"abc" + writer.to_bytes(), 3) == entry.body
