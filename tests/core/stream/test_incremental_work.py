"""Each turn does only a little of a large job, as measured by the items processed instead of by time."""

import json
from functools import partial
from typing import Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.turn import TurnLimits
from refjs.core.replica.stream_log import StreamLog
from refjs.core.storage.body_store import SEGMENT_SHIFT
from refjs.core.storage.memory import MemoryDisk
from refjs.core.stream.entries import Publish, TrimRange
from refjs.core.stream.incremental_state import Discarded
from refjs.core.stream.store import MessageStore, SubjectChain
from refjs.core.subject.index import SubjectTree
from refjs.core.types.config import StorageKind, StreamConfig
from refjs.core.types.internal_sizes import DEFAULT_SIZES
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.steps import finish, sort_in_steps
from refjs.core.types.units import MILLISECOND
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.compiled_core import needs_interpreted_core
from tests.support.call_counts import count_calls
from tests.support.virtual_api import ask, connect, received

_MANY: Final = 6000
_STRIDE: Final = 2459
"""Coprime with ``_MANY``, so that the subjects arrive out of order."""


def _filled(subjects: list[bytes]) -> tuple[VirtualServer, VirtualClient]:
    server = VirtualServer(BrokerOptions(turn=TurnLimits(work=256)))
    client = connect(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s.>"], "storage": "memory"})
    client.send(b"".join([wire.pub(subject, b"") for subject in subjects]))
    return server, client


@pytest.mark.req("STR-INF-004")
@pytest.mark.parametrize(("pattern", "offset"), [(">", 0), ("s.*", 2500)])
def test_subject_details_are_sorted_and_encoded_incrementally(pattern: str, offset: int) -> None:
    """The response takes many turns, is sorted, and shows the stream as of the time of the request."""
    subjects = [f"s.{number * _STRIDE % _MANY}" for number in range(_MANY)]
    server, client = _filled([subject.encode() for subject in subjects])
    body = json.dumps({"subjects_filter": pattern, "offset": offset}).encode()
    server.finishes_work = False
    other = connect(server)
    client.send(wire.pub(b"$JS.API.STREAM.INFO.S", body, b"answer"))
    other.send(wire.pub(b"$JS.API.STREAM.PURGE.S", b"", b"ignored"))
    turns = 0
    while not (answers := received(client)):
        turns += 1
        assert server.run_next_turn()

    assert turns > 3
    assert ask(client, "STREAM.INFO.S")["state"]["messages"] == 0
    shown = json.loads(answers[0].payload)["state"]["subjects"]
    assert list(shown.items()) == [(subject, 1) for subject in sorted(subjects)[offset:]]


@pytest.mark.req("STR-INF-004")
def test_non_utf8_subjects_are_sorted_by_their_displayed_text() -> None:
    """Subjects that are displayed identically become one entry, with the count of the last."""
    _, client = _filled([b"s.\x80", b"s.\x81", b"s.\x81", "s.\u00e9".encode(), b"s.a"])
    state = ask(client, "STREAM.INFO.S", {"subjects_filter": ">"})["state"]

    assert isinstance(state, dict)
    assert list(state["subjects"].items()) == [("s.a", 1), ("s.\u00e9", 1), ("s.\ufffd", 2)]


@settings(max_examples=10, deadline=None)
@given(st.integers(1, 7000), st.sampled_from([1, 7919, 104_729]), st.integers(1, 8000))
def test_incremental_sort_yields_the_first_subjects_in_order(count: int, stride: int, wanted: int) -> None:
    """For any number and order of subjects, the requested number of smallest subjects comes first, sorted."""
    subjects = list(dict.fromkeys(b"s.%05d" % (number * stride % count) for number in range(count)))
    assert max(sort_in_steps(subjects, DEFAULT_SIZES, wanted)) <= 2500 // 8
    assert finish(sort_in_steps(subjects, DEFAULT_SIZES, wanted))[:wanted] == sorted(subjects)[:wanted]


def test_subjects_are_freed_after_messages_at_a_quarter_of_the_rate() -> None:
    """A step frees a quarter as many subjects as messages, and none in the turn that frees the last message."""
    store = MessageStore(StorageKind.MEMORY)
    messages = {number: store.append(b"s.%d" % number, 0, b"", 0) for number in range(9000)}
    subjects: SubjectTree[SubjectChain] = store.subjects
    discarded: Discarded[SubjectChain] = Discarded(DEFAULT_SIZES.cached_messages)
    discarded.add(messages, subjects)
    while messages:
        discarded.free_batch(2000)
    assert len(subjects) == 9000
    while len(subjects) == 9000:
        discarded.free_batch(2000)

    assert len(subjects) == 8500


def _on_disk(count: int) -> StreamLog:
    """Return the log of a stream with ``count`` messages, none of which is in memory."""
    log = StreamLog(MemoryDisk(), "s", "S", None)
    log.open(StreamConfig(name="S", subjects=["s"]), 0, DEFAULT)
    for _ in range(count):
        _commit(log, Publish(b"s", 0, bytes(100), 0))
    log.checkpoint()
    return log


def _commit(log: StreamLog, entry: Publish | TrimRange) -> None:
    log.propose(entry)
    for _, committed in log.take_committed():
        log.replica.apply(committed)


@needs_interpreted_core
def test_the_oldest_messages_cost_no_more_to_remove_than_others() -> None:
    """The first sequence is not recomputed after each removal within a step."""
    replica = _on_disk(1000).replica
    inner, oldest = (count_calls(partial(replica.apply, TrimRange(start, start + 200, 0))) for start in (501, 1))

    assert oldest < 1.1 * inner


def test_compaction_work_per_turn_is_proportional_to_the_writes() -> None:
    """One new entry relocates a few dozen messages from a sparse segment, and many entries relocate one each."""
    log = _on_disk(_MANY)
    _commit(log, TrimRange(1, _MANY - 599, 0))
    log.flush()
    for _ in range(3):
        log.checkpoint()
    store, moved = log.replica.stream.store, [0]
    for entries in (1, 150):
        for _ in range(entries):
            _commit(log, Publish(b"s", 0, b"", MILLISECOND))
        log.flush()
        moved.append(sum(each.location >> SEGMENT_SHIFT > 1 for each in store.messages() if each.seq <= _MANY))

    assert 0 < moved[1] <= 48
    assert 100 < moved[2] - moved[1] <= 150
