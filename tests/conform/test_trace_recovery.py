"""The differential tests ignore known bugs of a restarted nats-server, and compare the rest of its responses."""

import pytest

from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import Observations, compare_observations
from refjs.conform.traces.replay import _accept_unconnected_sources
from tests.support.restart_masks import corrected

NEVER = "0001-01-01T00:00:00Z"
STORED = "@700"
CREATED = "io.nats.jetstream.api.v1.consumer_create_response"
STATE: dict[str, Json] = {"messages": 1, "first_seq": 4, "last_seq": 7, "last_ts": STORED}
EMPTY: dict[str, Json] = {"messages": 0, "first_seq": 1, "last_seq": 0, "last_ts": NEVER}


def _is_same(ours: Json, theirs: Json, *, killed: bool = True) -> bool:
    mine: Observations = {"answer": [{"at": "@900", "json": ours}]}
    heard: Observations = {"answer": [{"at": "@900", "json": theirs}]}
    return compare_observations(mine, corrected(mine, heard, 100, killed=killed), 100) is None


@pytest.mark.parametrize(
    ("ours", "theirs"),
    [
        (STATE, {**STATE, "lost": {"msgs": [1, 2], "bytes": 129}}),
        (STATE, {**STATE, "last_ts": NEVER}),
        (EMPTY, {**EMPTY, "first_seq": 0}),
    ],
)
def test_stream_state_quirks_are_ignored_only_after_a_kill(ours: Json, theirs: Json) -> None:
    """After a kill, the ``lost`` field, the time of a deleted last message and a forgotten purge are ignored."""
    assert _is_same({"state": ours}, {"state": theirs})
    assert not _is_same({"state": ours}, {"state": theirs}, killed=False)


@pytest.mark.parametrize(
    ("ours", "theirs"),
    [
        (STATE, {**STATE, "messages": 2}),
        (STATE, {**STATE, "first_seq": 0}),
        (STATE, {**STATE, "last_ts": "@200"}),
        (EMPTY, {**EMPTY, "first_seq": 8}),
    ],
)
def test_wrong_messages_or_timestamps_differ_even_after_a_kill(ours: Json, theirs: Json) -> None:
    """The stored messages and their timestamps must be the same after a kill."""
    assert not _is_same({"state": ours}, {"state": theirs})


@pytest.mark.parametrize(("created", "same"), [("@800", True), ("@250", False)])
def test_stale_consumer_create_response_is_ignored_after_a_restart(created: str, same: bool) -> None:  # noqa: FBT001
    """A stale response is recognised by its ``created`` time, which is that of the restart and not of the creation."""
    mine: Json = {"type": CREATED, "created": "@200", "num_pending": 1}
    theirs: Json = {"type": CREATED, "created": created, "num_pending": 3}
    assert _is_same(mine, theirs, killed=False) == same


def test_mirror_status_is_ignored_after_a_restart() -> None:
    """The mirror's status is accepted after a restart, but its messages are still compared."""
    ours: Observations = {"a": [{"json": {"state": {"messages": 2}, "mirror": {"active": 0, "filter_subject": "x"}}}]}
    theirs: Observations = {"a": [{"json": {"state": {"messages": 1}, "mirror": {"active": -1}}}]}
    assert _accept_unconnected_sources(ours, theirs) == {
        "a": [{"json": {"state": {"messages": 1}, "mirror": {"active": 0, "filter_subject": "x"}}}]
    }


def test_an_unanswered_request_that_refjs_never_sent_is_kept() -> None:
    """An ack is sent only if a message was delivered, so its lane can exist on one side alone."""
    assert corrected({}, {"ack1": []}, 0, killed=False) == {"ack1": []}
