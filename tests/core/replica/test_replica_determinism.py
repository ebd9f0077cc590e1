"""The same entries give every replica the same state, in whatever form the state or the entries arrive."""

from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.replica.entries import (
    GroupEntry,
    Publishes,
)
from refjs.core.replica.replica import Replica
from refjs.core.storage.codec import CorruptData
from refjs.core.types.config import StreamConfig
from refjs.core.types.release_behaviour import DEFAULT
from tests.core.replica.entry_strategies import CODEC, Send, entries, stream_configs


def one_by_one(entry: GroupEntry) -> Sequence[GroupEntry]:
    """Return equivalent entries in which each message of a ``Publishes`` is a separate entry."""
    return entry.messages if isinstance(entry, Publishes) else [entry]


@pytest.mark.req("CLU-PUB-006", "CLU-REC-001")
@given(config=stream_configs, log=entries(), restored_at=st.integers(0, 16))
@pytest.mark.long
def test_replicas_that_applied_the_same_prefix_are_equal(
    config: StreamConfig, log: list[GroupEntry | Send], restored_at: int
) -> None:
    """Replicas that apply entries, decode them first, or start from a snapshot have the same digest (R10, R11)."""
    first, second = Replica(config, 0, DEFAULT), Replica(config, 0, DEFAULT)
    third: Replica | None = None
    for number, step in enumerate(log):
        if number == restored_at % len(log):
            third = Replica.restore(first.snapshot(), DEFAULT)
        entry = step.entry(first) if isinstance(step, Send) else step
        data = CODEC.encode(entry)
        first.apply(entry)
        for part in one_by_one(CODEC.decode(data)):
            second.apply(part)
        assert second.digest() == first.digest()
        if third is not None:
            third.apply(CODEC.decode(data))
            assert third.digest() == first.digest()


@given(log=entries(), flaw=st.integers(0, 10_000))
def test_truncated_entry_is_refused(log: list[GroupEntry | Send], flaw: int) -> None:
    """No proper prefix of an encoded entry can be decoded."""
    proposed = [step for step in log if not isinstance(step, Send)]
    data = CODEC.encode(proposed[flaw % len(proposed)])
    with pytest.raises(CorruptData):
        CODEC.decode(data[: flaw % len(data)])
