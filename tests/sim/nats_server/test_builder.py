"""The builder says in one sentence what it lacks, and needs no Go for a cached program."""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from refjs.support.release_names import NEWEST
from sim.nats_server.builder import BuildError, build_server, read_checkout_release
from sim.nats_server.disk import FILE_EVENTS
from sim.nats_server.go_edits import SOURCES
from sim.nats_server.records import Kind

FAKE = Path(__file__).with_name("fake_checkout")


@pytest.fixture(autouse=True)
def _forget_programs() -> Iterator[None]:
    build_server.cache_clear()
    yield
    build_server.cache_clear()


@pytest.fixture
def tools(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the only folder on PATH. The cache is empty."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("PATH", str(tmp_path))
    return tmp_path


def _install_go(folder: Path, version: str) -> None:
    (folder / "go").write_text(f"#!/bin/sh\necho {version}; echo {folder}; echo amd64\n")
    (folder / "go").chmod(0o755)


@pytest.mark.usefixtures("tools")
def test_missing_go_gets_one_sentence() -> None:
    """The sentence names the version to install."""
    with pytest.raises(BuildError, match=r"^building nats-server 2.12.1 needs Go, .*; install Go 1.27 from [^\n]*$"):
        build_server("2.12.1")


@pytest.mark.parametrize("version", ["go1.26.3", "go1.28", "go1.270.1"])
def test_other_go_gets_one_sentence(tools: Path, version: str) -> None:
    """The edits of the runtime are made for one release of Go."""
    _install_go(tools, version)
    with pytest.raises(BuildError, match=f"needs Go 1.27, but PATH has {version}; install Go 1.27"):
        build_server("2.12.1")


def test_go_whose_runtime_differs_is_refused(tools: Path) -> None:
    """An edit that does not apply would silently make the runs differ."""
    _install_go(tools, "go1.27.9")
    with pytest.raises(BuildError, match=r"the file runtime/proc\.go of go1\.27\.9 is not as refjs expects"):
        build_server("2.12.1")


def test_folder_that_is_no_checkout_gets_one_sentence(tmp_path: Path) -> None:
    """A checkout is known by its module and its version."""
    assert read_checkout_release(str(FAKE)) == "2.99.1"
    with pytest.raises(BuildError, match="is not a checkout of nats-server"):
        build_server(NEWEST, str(tmp_path))


@pytest.mark.needs("go")
def test_cached_release_needs_no_go(monkeypatch: pytest.MonkeyPatch) -> None:
    """A Dask worker or a colleague's container may have only the cache."""
    program = build_server(NEWEST)
    build_server.cache_clear()
    monkeypatch.setenv("PATH", "")
    assert build_server(NEWEST) == program


@pytest.mark.needs("go")
def test_changed_checkout_is_built_again_and_its_error_is_quoted(tmp_path: Path) -> None:
    """The cache follows the content of the source. The path has a space and a quote."""
    checkout = shutil.copytree(FAKE, tmp_path / "it's mine")
    first = build_server("2.99.1", str(checkout))
    try:
        (checkout / "server" / "more.go").write_text("package server\nvar x int = missing\n")
        build_server.cache_clear()
        with pytest.raises(BuildError, match=r"cannot compile nats-server in .*more\.go:2:13: undefined: missing$"):
            build_server("2.99.1", str(checkout))
        assert first.exists()
    finally:
        shutil.rmtree(first.parent)


def test_go_and_python_number_the_records_and_the_events_alike() -> None:
    """Both sides list them in the same order."""
    kinds = re.findall(r"^\tKind(\w+)", (SOURCES / "runtime.go").read_text(), re.MULTILINE)
    assert [each.lower() for each in kinds] == [each.name.replace("_", "").lower() for each in sorted(Kind)]
    events = re.findall(r"^\tevent(\w+)", (SOURCES / "os.go").read_text(), re.MULTILINE)
    assert [f"{each.lower()}s" for each in events] == [each.partition("_")[0] for each in FILE_EVENTS]
