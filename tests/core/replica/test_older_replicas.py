"""A replica of refjs 0.4.0 or later, from the Git history, applies this version's log entries to the same state.

A rolling upgrade needs this direction. ``tests/release/upgrades`` tests the other one.
See docs/run-the-server/upgrading.md.
"""

import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from typing import Final

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from refjs.core.consumer.entries import Requeue, Reset
from refjs.core.replica.entries import (
    Adopt,
    ForConsumer,
    GroupEntry,
    ReleaseForConsumer,
    RemoveUnneeded,
    RestorePart,
)
from refjs.core.replica.replica import Replica
from refjs.core.stream.entries import (
    MessageLost,
    PurgeRange,
    TrimPerSubject,
    TrimRange,
)
from refjs.core.types.config import StreamConfig
from refjs.core.types.plain import decode_stream_config, encode_config
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import SECOND
from tests.core.replica.entry_strategies import CODEC, Send, entries, names, seqs, stream_configs
from tests.support.released_refjs import check_out

_OLD_REPLICA: Final = """
import sys
from refjs.replica.entries import GroupCodec
from refjs.replica.replica import Replica
from refjs.storage.store_format import FORMAT
from refjs.types.profile import DEFAULT

assert FORMAT < 11, "this must be the older version"
for line in sys.stdin:
    snapshot, entry = map(bytes.fromhex, line.split())
    replica = Replica.restore(snapshot, DEFAULT)
    replica.apply(GroupCodec().decode(entry))
    print(replica.snapshot().hex(), flush=True)
"""
"""A program that reads a snapshot and an entry from each line, and prints the resulting snapshot."""

Apply = Callable[[bytes, bytes], bytes]

_late, _starts, _ends = st.just(60 * SECOND), st.integers(1, 4), st.integers(4, 12)
further_entries: Final[st.SearchStrategy[GroupEntry]] = st.one_of(
    st.builds(PurgeRange, st.sampled_from([b"", b"a", b"b.>"]), _starts, _ends, _late),
    st.builds(TrimRange, _starts, _ends, _late),
    st.builds(TrimPerSubject, _starts, _ends, st.integers(1, 2), _late),
    st.builds(ReleaseForConsumer, names, _starts, _ends),
    st.builds(RemoveUnneeded, _starts, _ends),
    st.builds(MessageLost, seqs, _late),
    st.builds(Adopt, stream_configs.map(encode_config), st.integers(1, 3), _late),
    st.builds(ForConsumer, names, st.builds(Reset, st.integers(0, 8), _late) | st.builds(Requeue, seqs, _late)),
)


@pytest.fixture(scope="module", name="apply_as_older")
def _apply_as_older(version: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Apply]:
    """Provide a function that lets an older version apply an encoded entry to a snapshot."""
    root = check_out(version, tmp_path_factory.mktemp("old"))
    command, environment = [sys.executable, "-c", _OLD_REPLICA], {**os.environ, "PYTHONPATH": str(root)}
    with subprocess.Popen(command, cwd=root, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as old:

        def apply(snapshot: bytes, entry: bytes) -> bytes:
            assert old.stdin is not None
            assert old.stdout is not None
            old.stdin.write(f"{snapshot.hex()} {entry.hex()}\n".encode())
            old.stdin.flush()
            return bytes.fromhex(old.stdout.readline().decode())

        yield apply


def snapshot_for_older_version(replica: Replica, entry: GroupEntry) -> bytes:
    """Return the snapshot to which an older version applies ``entry``.

    Those versions have a bug in the first ``Adopt`` entry. If the replica was opened with another configuration, the
    first sequence of an empty stream falls from 1 to 0.
    For such a stream, the snapshot already has the entry's configuration, which avoids the bug.
    """
    store = replica.stream.store
    is_unused = not replica.revision and not replica.consumers and (store.first_seq, store.last_seq) == (1, 0)
    if isinstance(entry, Adopt) and is_unused:
        replica = Replica.restore(replica.snapshot(), DEFAULT)
        replica.stream.config = decode_stream_config(entry.config)
    return replica.snapshot()


@pytest.mark.long
@pytest.mark.parametrize("version", ["0.4.0", "0.5.0"], scope="module")
@given(config=stream_configs, log=entries(), further=st.lists(further_entries, min_size=1, max_size=4))
@example(
    config=StreamConfig(name="S", subjects=["a"]),
    log=[RestorePart([], 0, [], 0, more=False)],
    further=[Adopt(encode_config(StreamConfig(name="S", subjects=["b"])), 1, 0)],
)
def test_older_version_applies_each_entry_identically(
    apply_as_older: Apply, config: StreamConfig, log: list[GroupEntry | Send], further: list[GroupEntry]
) -> None:
    """The older version reads this version's snapshots and entries, and reaches a byte-identical state."""
    replica = Replica(config, 0, DEFAULT)
    for step in (*log, *further):
        entry = step.entry(replica) if isinstance(step, Send) else step
        before = snapshot_for_older_version(replica, entry)
        replica.apply(entry)
        assert apply_as_older(before, CODEC.encode(entry)) == replica.snapshot(), type(entry).__name__
