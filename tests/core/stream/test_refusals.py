"""Which messages a stream rejects, and the boundary cases that it accepts (STR-PUB-007)."""

import pytest

from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.stream.entries import Duplicate, Outcome, Publish, Refused, Stored
from refjs.core.stream.stream import HEADERS_MAX, Stream
from refjs.core.types.config import StreamConfig
from refjs.core.types.release_behaviour import profile
from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from tests.core.stream.small_streams import T0, publish, stream_of


def why(outcome: Outcome) -> ApiError | None:
    assert isinstance(outcome, Stored | Refused)
    return outcome.error if isinstance(outcome, Refused) else None


@pytest.mark.req("STR-CFG-011")
@pytest.mark.parametrize("stating", [None, {"Msg-Id": "1"}], ids=["plain", "with headers"])
def test_max_msg_size_is_inclusive_and_counts_headers(stating: dict[str, str] | None) -> None:
    """Headers and payload count together. One byte over the limit is rejected, and -1 means no limit."""
    longest = 100 - len(headers.build(b"", [(b"Nats-Msg-Id", b"1")]) if stating else b"")
    for limit, size, error in (
        (100, longest, None),
        (100, longest + 1, table.STREAM_MESSAGE_EXCEEDS_MAXIMUM),
        (-1, 100_000, None),
    ):
        stream = stream_of(StreamConfig(max_msg_size=limit))
        assert why(publish(stream, b"a", size, stating=stating)) == error


@pytest.mark.req("STR-PUB-007")
@pytest.mark.parametrize(
    ("size", "error"), [(HEADERS_MAX, None), (HEADERS_MAX + 1, table.STREAM_HEADER_EXCEEDS_MAXIMUM)]
)
def test_headers_above_the_maximum_size_are_rejected(size: int, error: ApiError | None) -> None:
    """Headers have their own size limit."""
    block = headers.build(b"", [(b"X", b"")])
    block = headers.build(b"", [(b"X", b"x" * (size - len(block)))])
    assert len(block) == size
    stream = stream_of(StreamConfig())
    assert why(stream.publish(Publish(b"a", size, block, T0), wanted=True)) == error


@pytest.mark.req("STR-CTR-001", "STR-CTR-002")
@pytest.mark.parametrize(
    ("is_counter", "stating", "size", "error"),
    [
        (True, {"Incr": "5"}, 0, None),
        (True, {"Incr": "5"}, 1, table.MESSAGE_INCR_PAYLOAD),
        (True, {"Incr": "x"}, 0, table.MESSAGE_INCR_INVALID),
        (True, {"Msg-Id": "1"}, 0, table.MESSAGE_INCR_MISSING),
        (True, None, 0, table.MESSAGE_INCR_MISSING),
        (False, {"Incr": "5"}, 0, table.MESSAGE_INCR_DISABLED),
        (False, {"Msg-Id": "1"}, 0, None),
        (False, None, 0, None),
    ],
)
def test_a_counter_takes_increments_and_nothing_else(
    stating: dict[str, str] | None, size: int, error: ApiError | None, *, is_counter: bool
) -> None:
    """A stream that is not a counter rejects increments."""
    stream = stream_of(StreamConfig(allow_msg_counter=is_counter))
    assert why(publish(stream, b"a", size, stating=stating)) == error
    last = stream.last_message_on_subject(b"a")
    assert (last is not None) == (error is None)
    if is_counter and last is not None:
        assert last.payload() == b'{"val":"5"}'


@pytest.mark.req("STR-SRC-011")
@pytest.mark.parametrize(("release", "error"), [("2.14.6", None), ("2.15.3", table.MESSAGE_SOURCE_HDR_NOT_ALLOWED)])
def test_client_stream_source_header_is_rejected_since_2_15(release: str, error: ApiError | None) -> None:
    """A client's message with a ``Nats-Stream-Source`` header is rejected since 2.15."""
    config = StreamConfig(name="S", subjects=["a"], duplicate_window=SECOND)
    stream = Stream(config, T0, profile(release))
    assert why(publish(stream, b"a", stating={"Stream-Source": "O 1 > > a"})) == error


@pytest.mark.req("STR-PUB-009", "STR-DUP-001")
@pytest.mark.parametrize("release", ["2.11.0", "2.15.3"])
def test_duplicate_with_a_wrong_last_sequence_depends_on_the_release(release: str) -> None:
    """Up to 2.11, a duplicate is reported despite a wrong expected last sequence. Later releases reject it."""
    stream = Stream(StreamConfig(name="S", subjects=["a"], duplicate_window=SECOND), T0, profile(release))
    publish(stream, b"a", stating={"Msg-Id": "1"})
    outcome = publish(stream, b"a", stating={"Msg-Id": "1", "Expected-Last-Sequence": "7"})
    assert isinstance(outcome, Duplicate if release == "2.11.0" else Refused)
    assert isinstance(publish(stream, b"a", stating={"Msg-Id": "1", "Expected-Last-Sequence": "1"}), Duplicate)
    assert isinstance(publish(stream, b"a", stating={"Msg-Id": "2", "Expected-Last-Sequence": "7"}), Refused)
