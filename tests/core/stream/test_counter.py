"""The arithmetic of counters."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.stream import counter
from refjs.core.stream.counter_sources import HEADER, build_sourced_increment
from refjs.core.stream.entries import Publish
from refjs.core.stream.lost_totals import LostTotals
from refjs.core.types.message import StoredMessage
from refjs.core.wire import headers

ANY_SIZE = st.one_of(st.integers(), st.integers(3_000, 13_000).map(lambda digits: 7 * 10**digits + 1))


@pytest.mark.req("STR-CTR-001")
@given(ANY_SIZE, ANY_SIZE)
def test_counter_sum_is_exact_for_integers_of_any_size(last: int, increment: int) -> None:
    """The sum is exact however many digits it has."""
    before = StoredMessage(1, 0, b"a", 0, b'{"val":"%b"}' % counter.format_integer(last))
    sum_ = counter.add(before, counter.format_integer(increment))
    assert sum_ is not None
    after = StoredMessage(2, 0, b"a", 0, sum_)
    assert counter.parse_integer(counter.value_from_message(after) or b"") == last + increment


@pytest.mark.req("STR-CTR-002")
@pytest.mark.parametrize("payload", [b"", b"x", b"{}", b'{"val":5}', b'{"val":"x"}', b'{"value":"5"}'])
def test_increment_fails_if_the_last_message_is_not_a_counter_value(payload: bytes) -> None:
    """A counter whose last message holds no valid value cannot be incremented."""
    assert counter.add(StoredMessage(1, 0, b"a", 0, payload), b"1") is None


@pytest.mark.req("STR-CTR-004")
@pytest.mark.parametrize(
    ("written", "kept"),
    [
        (b"[" * 60_000, b""),
        (rb'{"X":{"x":"\ud800"}}', b',"X":{}'),
        (rb'{"X":{"x":5}}', b',"X":{}'),
        (rb'{"X":{"x":"5","\ud800":"7"}}', ',"X":{"x":"5","\ufffd":"7"}'.encode()),
    ],
    ids=["nested", "half a character", "a number", "a subject"],
)
def test_sourced_counter_keeps_only_valid_entries_of_the_sources_header(written: bytes, kept: bytes) -> None:
    """A sourced value is added to a client's value, whatever the client's header says about the sources."""
    block = headers.build(b"", [(HEADER, written)])
    last = StoredMessage(1, 0, b"a", len(block), block + b'{"val":"1"}')
    copied = headers.build(b"", [(b"Nats-Incr", b"2"), (b"Nats-Stream-Source", b"O 1 > > a")])
    entry = build_sourced_increment(last, Publish(b"a", len(copied), copied + b'{"val":"2"}', 0), LostTotals())
    assert isinstance(entry, Publish)
    assert entry.body[entry.header_size :] == b'{"val":"3"}'
    assert headers.get(entry.body, HEADER) == b'{"O":{"a":"2"}%b}' % kept
