"""The modules of refjs that moved after version 0.4.0 work under their former names."""

from __future__ import annotations

import pickle
import subprocess
import sys
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Final

import pytest

from refjs.core.raft.config import RaftConfig
from refjs.core.types.units import ServerId
from sim.mutants.operators import generate_module_mutants
from sim.mutants.patch import load_patch_mutants
from tests.support.released_refjs import check_out
from tests.tools.tidy import ROOT

_DELETED: Final = [
    "refjs.conform.generator.faulty_requests",
    "refjs.conform.generator.operators",
    "refjs.conform.hunting.cluster_search",
    "refjs.conform.hunting.known_bugs",
    "refjs.conform.reports.as_client_program",
    "refjs.conform.traces.recovery",
    "refjs.jetstream.api.subject_counts",
    "refjs.replica.incremental",
    "refjs.replica.lost_updates",
]
"""The internal modules that have been deleted. No release documented them as API or exported one of their names."""
_WRITE_PICKLE: Final = """
import pickle, sys
from refjs.raft import RaftConfig
sys.stdout.buffer.write(pickle.dumps(RaftConfig("a", ("a", "b"))))
"""


@pytest.fixture(scope="module", name="released")
def _released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder that contains the package ``refjs`` of version 0.4.0."""
    return check_out("0.4.0", tmp_path_factory.mktemp("released"))


@pytest.mark.needs("git")
def test_every_module_of_the_last_release_is_found(released: Path) -> None:
    """No former module path is missing from the table of moves."""
    files = [path.relative_to(released).with_suffix("") for path in released.rglob("*.py")]
    names = [".".join(path.parts).removesuffix(".__init__") for path in files]
    assert "refjs.stream.stream" in names
    assert sorted(name for name in names if find_spec(name) is None) == _DELETED


@pytest.mark.needs("git")
def test_pickle_of_the_last_release_loads(released: Path) -> None:
    """The pickle names a class and a helper function, and both have moved."""
    command = [sys.executable, "-S", "-c", _WRITE_PICKLE]
    stored = subprocess.run(command, cwd=released, capture_output=True, check=True).stdout
    assert b"refjs.raft.config" in stored
    assert pickle.loads(stored) == RaftConfig(ServerId("a"), (ServerId("a"), ServerId("b")))


@pytest.mark.parametrize(
    ("former", "current"),
    [
        ("refjs.stream", "refjs.core.stream"),
        ("refjs.stream.stream", "refjs.core.stream.stream"),
        ("refjs.broker.clients.regrants", "refjs.core.broker.clients.regrants"),
        ("refjs.raft.node", "refjs.core.raft.node"),
        ("refjs.examine.command", "refjs.explain.command"),
        ("refjs.explain.causes", "refjs.explain.rules.causes"),
    ],
)
def test_former_name_gives_the_same_module_without_a_warning(former: str, current: str) -> None:
    """A second copy of a module would have classes of its own, which ``isinstance`` would not recognise."""
    module = import_module(former)
    assert module is import_module(current)
    assert (module.__name__, module.__spec__ and module.__spec__.name) == (current, current)


@pytest.mark.parametrize("name", ["refjs.stream.nothing", "refjs.raft.nothing", "refjs.streams"])
def test_name_that_never_existed_is_not_found(name: str) -> None:
    """The error names the module that the program asked for."""
    with pytest.raises(ModuleNotFoundError, match=name):
        import_module(name)


def test_former_name_works_as_the_first_import_of_a_process() -> None:
    """Nothing has to be imported first, whichever statement is used."""
    program = (
        "import refjs.consumer.config; from refjs.raft import node; "
        "print(refjs.consumer.config.__name__, node.__name__)"
    )
    ran = subprocess.run(
        [sys.executable, "-W", "error", "-c", program], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert (ran.stderr, ran.stdout) == ("", "refjs.core.consumer.config refjs.core.raft.node\n")


def test_mutants_accept_former_module_names(tmp_path: Path) -> None:
    """A stored patch file and a module argument select the module at its current place."""
    path = tmp_path / "bugs.json"
    path.write_text(
        '[{"module": "refjs.raft.progress", "sound": "self.match = min(self.match, hint)", "faulty": "pass"}]'
    )
    assert [mutant.module for mutant in load_patch_mutants(path)] == ["refjs.core.raft.progress"]
    assert generate_module_mutants("refjs.raft.quorum") == generate_module_mutants("refjs.core.raft.quorum")
