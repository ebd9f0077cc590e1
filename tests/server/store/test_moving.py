"""A server without a store directory moves its store from the temporary directory to the state directory."""

import errno
import os
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any, Final

import pytest

from refjs.configuration.options import ServerOptions
from refjs.core.storage.store_format import FORMAT, MARKERS
from refjs.server.default_store import find_jetstream_dir
from refjs.server.listen import StartError
from refjs.server.log.logs import Log
from refjs.server.machine.files import FileDisk
from refjs.server.store.moving import move_former_store
from refjs.server.store.opening import open_store
from refjs.testing.virtual import VirtualServer
from tests.support.virtual_api import ask, connect

pytestmark = pytest.mark.req("CFG-CLI-006")
_CHANGES: Final = ("mkdir", "link", "rename", "unlink", "rmdir", "fsync", "utime")


class Crash(BaseException):
    """The process has been killed, so no handler for errors runs."""


def use_directories(root: Path, monkeypatch: pytest.MonkeyPatch) -> tuple[Path, Path]:
    """Make a former store with the stream ``S``. Return it and the default store."""
    monkeypatch.setenv("TMPDIR", str(root / "tmp"))
    monkeypatch.setenv("XDG_STATE_HOME", str(root / "state"))
    create_stream(root / "tmp/nats/jetstream", "S")
    return root / "tmp/nats/jetstream", root / "state/refjs/jetstream"


def create_stream(store: Path, name: str) -> None:
    """Create a stream, and mark the store as one of 0.5.0."""
    with closing(FileDisk(store)) as disk:
        client = connect(VirtualServer(disk=disk))
        ask(client, f"STREAM.CREATE.{name}", {"name": name})
        client.send(b"PUB %b 1\r\nx\r\n" % name.encode())
    (store / MARKERS / f"log~{FORMAT}").rename(store / MARKERS / "log~10")


def read_files(store: Path) -> dict[Path, bytes]:
    return {each.relative_to(store): each.read_bytes() for each in store.rglob("*") if each.is_file()}


def start() -> str:
    """Open and close the default store, and return the log."""
    lines: list[str] = []
    log = Log()
    log.write = lambda _level, text: lines.append(text)  # type: ignore[method-assign,assignment]
    open_store(ServerOptions(jetstream=True), log).close()
    return "\n".join(lines)


def refuse_link(*_: object) -> None:
    raise OSError(errno.EXDEV, "Invalid cross-device link")


def crash_after(calls: int, monkeypatch: pytest.MonkeyPatch) -> None:
    left = iter(range(calls))

    def wrap(function: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: object, **options: object) -> object:
            if next(left, None) is None:
                raise Crash
            return function(*arguments, **options)

        return call

    for name in _CHANGES:
        monkeypatch.setattr(os, name, wrap(getattr(os, name)))


@pytest.mark.long
@pytest.mark.parametrize("is_other_file_system", [False, True])
def test_move_continues_after_a_crash_at_any_step(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_other_file_system: bool
) -> None:
    """The next start has every file in the new store, and none in the old one."""
    if is_other_file_system:
        monkeypatch.setattr(os, "link", refuse_link)
    monkeypatch.setattr(os, "fsync", lambda _descriptor: None)
    for calls in range(1000):
        former, store = use_directories(tmp_path / str(calls), monkeypatch)
        files = read_files(former)
        with monkeypatch.context() as patch:
            crash_after(calls, patch)
            try:
                move_former_store(former, store, Log())
            except Crash:
                pass
            else:
                break
        start()
        assert read_files(store) == files
        assert set(read_files(former)) <= {Path(".lock")}
    assert 20 < calls < 999
    assert not former.exists()
    assert [each.name for each in store.parent.iterdir()] == ["jetstream"]


def test_files_of_nats_server_stay(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only the files of refjs move, and the log names the others."""
    former, store = use_directories(tmp_path, monkeypatch)
    files = read_files(former)
    (former / "$G/streams/ORDERS").mkdir(parents=True)
    (former / "$G/streams/ORDERS/meta.inf").write_bytes(b"{}")
    assert "$G > ORDERS" in start()
    assert (read_files(store), list(read_files(former))) == (files, [Path("$G/streams/ORDERS/meta.inf")])


def test_store_of_a_running_server_stops_the_start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An empty new store would prevent the move for good."""
    former, store = use_directories(tmp_path, monkeypatch)
    with closing(FileDisk(former)), pytest.raises(StartError, match="in use by another server"):
        start()
    assert not store.exists()


def test_store_of_another_user_stays(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Any user can create the directory in the temporary directory."""
    former, store = use_directories(tmp_path, monkeypatch)
    files = read_files(former)
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    start()
    assert (read_files(former), list(read_files(store))) == (files, [Path(".lock")])


@pytest.mark.parametrize("has_stream", [True, False])
def test_server_with_another_temporary_directory_does_not_serve_the_moved_store(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, has_stream: bool
) -> None:
    """Both stores keep their files, the error says how to choose one, and the first server still starts."""
    _, store = use_directories(tmp_path, monkeypatch)
    start()
    second = tmp_path / "second/nats/jetstream"
    FileDisk(second).close()
    if has_stream:
        create_stream(second, "T")
    before = read_files(second), read_files(store)
    with monkeypatch.context() as patch:
        patch.setenv("TMPDIR", str(tmp_path / "second"))
        with pytest.raises(StartError, match=f"`-sd {second.parent}` or `-sd {store.parent}`"):
            start()
    start()
    assert (read_files(second), read_files(store)) == before


def test_store_that_a_later_version_uses_with_sd_stays(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its server would otherwise start empty the next time."""
    former, store = use_directories(tmp_path, monkeypatch)
    (former / MARKERS / "log~10").rename(former / MARKERS / "log~11")
    files = read_files(former)
    start()
    assert (read_files(former), list(read_files(store))) == (files, [Path(".lock")])


@pytest.mark.req("CFG-JS-010")
def test_default_store_of_nats_server_stops_the_start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """refjs would look like the same server without its streams. It creates no file."""
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    (tmp_path / "nats/jetstream/$G/streams/ORDERS/msgs").mkdir(parents=True)
    before = sorted(tmp_path.rglob("*"))
    with pytest.raises(StartError, match=r"ORDERS.*to migrate"):
        start()
    assert sorted(tmp_path.rglob("*")) == before


def test_full_disk_leaves_the_former_store_intact(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The server does not start empty, and says how to use the old store."""
    former, store = use_directories(tmp_path, monkeypatch)
    files = read_files(former)
    monkeypatch.setattr(os, "link", refuse_link)
    monkeypatch.setattr("shutil.copy2", refuse_link)
    with pytest.raises(StartError, match=f"pass `-sd {former.parent}`"):
        start()
    assert (read_files(former), list(store.parent.iterdir())) == (files, [])


@pytest.mark.parametrize("link", ["tmp/nats", "state/refjs"])
def test_linked_store_stays_the_default(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, link: str) -> None:
    """A user's link leads to lasting storage. The container image links the state directory to the old store."""
    former, _ = use_directories(tmp_path, monkeypatch)
    files = read_files(former)
    (tmp_path / "state").mkdir()
    (tmp_path / link).symlink_to(former.parent.rename(tmp_path / "volume") if link == "tmp/nats" else former.parent)
    start()
    assert (find_jetstream_dir(""), read_files(former)) == (former, files)
