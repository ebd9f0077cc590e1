"""What nats-server gets wrong once it was restarted is no difference; everything else in those answers is."""

from __future__ import annotations

import pytest

from refjs.conform.matching import Json
from refjs.conform.traces.compare import Observations, compare
from refjs.conform.traces.recovery import corrected

NEVER = "0001-01-01T00:00:00Z"
STORED = "@700"
CREATED = "io.nats.jetstream.api.v1.consumer_create_response"
STATE: dict[str, Json] = {"messages": 1, "first_seq": 4, "last_seq": 7, "last_ts": STORED}
EMPTY: dict[str, Json] = {"messages": 0, "first_seq": 1, "last_seq": 0, "last_ts": NEVER}


def _is_same(ours: Json, theirs: Json, *, killed: bool = True) -> bool:
    mine: Observations = {"answer": [{"at": "@900", "json": ours}]}
    heard: Observations = {"answer": [{"at": "@900", "json": theirs}]}
    return compare(mine, corrected(mine, heard, 100, killed=killed), 100) is None


@pytest.mark.parametrize(
    ("ours", "theirs"),
    [
        (STATE, {**STATE, "lost": {"msgs": [1, 2], "bytes": 129}}),
        (STATE, {**STATE, "last_ts": NEVER}),
        (EMPTY, {**EMPTY, "first_seq": 0}),
    ],
)
def test_a_killed_server_may_forget(ours: Json, theirs: Json) -> None:
    """What it calls lost, when it stored a last message that is gone, and that it was purged does not count."""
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
def test_messages_count(ours: Json, theirs: Json) -> None:
    """Which messages there are, and when they were stored, is the same after a kill."""
    assert not _is_same({"state": ours}, {"state": theirs})


@pytest.mark.parametrize(("created", "same"), [("@800", True), ("@250", False)])
def test_an_old_answer_to_create_does_not_count(created: str, same: bool) -> None:  # noqa: FBT001
    """It is known by its time: that of the restart, behind the one at which the consumer was created."""
    mine: Json = {"type": CREATED, "created": "@200", "num_pending": 1}
    theirs: Json = {"type": CREATED, "created": created, "num_pending": 3}
    assert _is_same(mine, theirs, killed=False) == same


def test_a_mirror_may_not_have_contacted_its_origin_yet() -> None:
    """The mirror's status is accepted after a restart, but its messages are still compared."""
    ours: Observations = {"a": [{"json": {"state": {"messages": 2}, "mirror": {"active": 0, "filter_subject": "x"}}}]}
    theirs: Observations = {"a": [{"json": {"state": {"messages": 1}, "mirror": {"active": -1}}}]}
    assert corrected(ours, theirs, 0, killed=False) == {
        "a": [{"json": {"state": {"messages": 1}, "mirror": {"active": 0, "filter_subject": "x"}}}]
    }
