"""Sequences that are far apart cost no more than adjacent ones."""

from itertools import chain

import pytest

from refjs.core.stream.gaps import SequenceGaps
from refjs.core.stream.incremental import MissingSeqs
from refjs.core.stream.search import count_matching, first_seq_since_time
from refjs.core.stream.store import MessageStore
from refjs.core.stream.stream import Stream
from refjs.core.types.config import StorageKind, StreamConfig
from refjs.core.types.internal_sizes import DEFAULT_SIZES
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.steps import finish
from tests.support.stream_copies import copy_stream

FAR = 10**15


def spread(store: MessageStore, *seqs: int) -> None:
    """Store a message at each sequence."""
    for seq in seqs:
        store.pass_over(seq)
        store.append(b"a", 0, b"x", seq)


@pytest.mark.req("STR-MIR-004")
def test_lookups_skip_huge_sequence_gaps() -> None:
    """Iterating, counting, removing and looking up a time all skip the missing sequences."""
    stream = Stream(StreamConfig("M", max_msgs=-1), 0, DEFAULT)
    store = stream.store
    spread(store, 3, 5, FAR, FAR + 1, 3 * FAR)
    for each in (stream, copy_stream(stream)):
        store = each.store
        assert [first_seq_since_time(store, ts) for ts in (1, 6, FAR + 2)] == [3, FAR, 3 * FAR]
        assert finish(count_matching(store, [b"a"], 6)) == 3
        for seq in (3, 5, FAR):
            message = store.get(seq)
            assert message is not None
            store.remove(message)
        assert (store.first_seq, store.last_seq) == (FAR + 1, 3 * FAR)
        store.check_invariants()


@pytest.mark.req("STR-INF-003")
def test_deleted_list_of_a_huge_gap_is_truncated() -> None:
    """A few missing sequences are all listed. Of very many, only the first are listed."""
    store = MessageStore(StorageKind.MEMORY)
    spread(store, 3, 5, 9)
    assert [*chain.from_iterable(MissingSeqs(store).iter_batches())] == [4, 6, 7, 8]
    spread(store, FAR)
    listed = [*chain.from_iterable(MissingSeqs(store).iter_batches())]
    assert listed[:6] == [4, 6, 7, 8, 10, 11]
    assert listed[-1] < FAR - 1


def test_sequence_gaps_are_dropped_with_their_messages() -> None:
    """The gaps that a very selective filter causes are forgotten once its messages are removed."""
    jumps = SequenceGaps(DEFAULT_SIZES)
    for number in range(2_000):
        jumps.add(number * 5_000, number * 5_000 + 2_000, (number - 10) * 5_000)
        assert jumps.land(number * 5_000 + 7) == number * 5_000 + 2_000
        assert jumps.land(number * 5_000 + 2_000) == number * 5_000 + 2_000
    assert len(jumps) < 100
