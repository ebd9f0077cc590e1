"""An interrupted exploration resumes where it stopped and reaches the same result."""

from dataclasses import replace
from pathlib import Path

import pytest

from refjs.models.explorer import Exploration, explore
from refjs.models.raft_small import RaftModel, Scope
from refjs.models.saved_layers import SavedLayers

SCOPE = Scope("small", terms_max=1, log_max=1, crash=False)


def explored(path: Path, states_max: int, reported: list[str], scope: Scope = SCOPE) -> Exploration:
    """Explore as a new process would, with only the file left from earlier explorations."""
    model = RaftModel(scope)
    keeper = SavedLayers(path, model, reported.append)
    seen = explore(model, states_max=states_max, store=keeper)
    keeper.close_and_delete_if_done(done=seen.complete)
    return seen


@pytest.mark.parametrize("scope", [SCOPE, replace(SCOPE, eager=True), replace(SCOPE, damage=True)])
def test_resumed_exploration_gives_the_same_result(tmp_path: Path, scope: Scope) -> None:
    """States, transitions and depth equal those of an uninterrupted run, and the file is removed at the end."""
    path, reported = tmp_path / "kept" / "small.levels", list[str]()
    whole = explore(RaftModel(scope), states_max=1_000_000)
    for part in (3, 5, 8):
        assert not explored(path, whole.states * part // 10, reported, scope).complete
        assert path.exists()

    assert explored(path, 1_000_000, reported, scope) == whole
    assert not path.exists()
    assert reported == []


def test_torn_or_corrupt_checkpoint_is_explored_again(tmp_path: Path) -> None:
    """A torn write loses one layer. A flipped bit loses its own layer and all later ones."""
    path, reported = tmp_path / "small.levels", list[str]()
    whole = explored(path, 1_000_000, reported)
    explored(path, whole.states // 2, reported)
    data = path.read_bytes()
    path.write_bytes(data[:-5])
    assert explored(path, 1_000_000, reported) == whole

    path.write_bytes(data[: len(data) // 2] + bytes([data[len(data) // 2] ^ 1]) + data[len(data) // 2 + 1 :])
    assert explored(path, 1_000_000, reported) == whole


def test_checkpoint_of_another_scope_restarts_the_exploration(tmp_path: Path) -> None:
    """The exploration starts over and reports why."""
    path, reported = tmp_path / "small.levels", list[str]()
    explored(path, 50, reported)
    other = replace(SCOPE, log_max=2)

    assert explored(path, 1_000_000, reported, other) == explore(RaftModel(other), states_max=1_000_000)
    assert reported == [f"{path} was saved for another scope or by different code, so the exploration restarts"]


def test_two_explorations_do_not_share_a_file(tmp_path: Path) -> None:
    """The second exploration gets an error because the file is in use."""
    path = tmp_path / "small.levels"
    first = SavedLayers(path, RaftModel(SCOPE), lambda _: None)
    with pytest.raises(BlockingIOError):
        SavedLayers(path, RaftModel(SCOPE), lambda _: None)
    first.close_and_delete_if_done(done=True)
