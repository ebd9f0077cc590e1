"""A store directory that cannot be used ends both servers with the same sentence."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
import subprocess
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import final

import pytest

from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RealServer, ServerProcess
from tests.differential.following import FollowingServer
from tests.support import missing_tools
from tests.support.cluster_load import until
from tests.support.requester import Requester

pytestmark = pytest.mark.peer
_TIMESTAMP = re.compile(r"^.*\[FTL\] ")


def _last_words(server: ServerProcess, store: Path, *before: str) -> tuple[int, list[str]]:
    """Start a server on ``store``, which must fail; return its exit code and why; ``before`` starts the command."""
    command = [*before, *server.program(), "-a", "127.0.0.1", "-p", "-1", "-js", "-sd", str(store)]
    environment = server.environment()
    ran = subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=60)
    server.close()
    return ran.returncode, [_TIMESTAMP.sub("", line) for line in ran.stderr.splitlines() if "[FTL]" in line]


def _as_others() -> list[str]:
    """Return what begins a command that root runs with nobody's rights to files."""
    as_others = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] if os.geteuid() == 0 else []
    if as_others and shutil.which(as_others[0]) is None:
        pytest.skip(missing_tools.reason("setpriv"))  # Without it, root ignores file permissions.
    return as_others


@pytest.mark.parametrize("store", ["a file", "/proc/refjs"])
def test_a_store_that_cannot_be_is_told_of_alike(store: str, tmp_path: Path) -> None:
    """There is a file in its place, or nobody may create it there."""
    (tmp_path / "a file").write_text("")
    theirs = _last_words(RealServer(), tmp_path / store)
    assert theirs[1], "nats-server says why"
    assert _last_words(FollowingServer(), tmp_path / store) == theirs


@pytest.mark.parametrize("mode", [0o555, 0o000])
def test_a_store_that_is_not_writable_is_told_of_alike(mode: int, tmp_path: Path) -> None:
    """The directory is there, and nothing may be written in it; root is asked to obey, too."""
    as_others = _as_others()
    store = tmp_path / "jetstream"
    store.mkdir()
    store.chmod(mode)
    theirs = _last_words(RealServer(), tmp_path, *as_others)
    assert theirs == (1, ["Can't start JetStream: storage directory is not writable"])
    assert _last_words(FollowingServer(), tmp_path, *as_others) == theirs


def _let_files(home: Path, mode: int) -> None:
    for path in home.rglob("*"):
        if path.is_file():
            path.chmod(mode)


@final
class _AsOthers(ServerProcess):
    """A server of the ``kind``, which root runs with nobody's rights to files."""

    def __init__(
        self, kind: type[FollowingServer | RealServer], *flags: str, port: int = -1, store_dir: Path | None = None
    ) -> None:
        prefix = _as_others()  # This may skip the test, so it comes before any temporary directory is created.
        super().__init__("-m", "-1", *flags, port=port, store_dir=store_dir)
        inner = kind()
        self._program, self._environment = [*prefix, *inner.program()], inner.environment()
        inner.close()

    def program(self) -> list[str]:
        return self._program

    def environment(self) -> dict[str, str]:
        return self._environment


@pytest.mark.req("STR-INF-015", "EVT-MON-007")
@pytest.mark.parametrize("kind", [FollowingServer, RealServer])
@pytest.mark.parametrize(("mode", "file_mode"), [(0o000, 0o600), (0o300, 0o600), (0o600, 0o600), (0o500, 0o400)])
def test_a_stream_that_may_not_be_read_leaves_the_others(
    kind: type[FollowingServer | RealServer], mode: int, file_mode: int, tmp_path: Path
) -> None:
    """The others are served, and `/healthz` names it; once it can be read, entered and written, all is there."""
    if kind is RealServer and mode == 0o300:  # it needs no list of its files
        return
    with kind(store_dir=tmp_path) as server, Requester((server.host, server.port)) as client:
        for name in ("A", "B"):
            client.ask(f"STREAM.CREATE.{name}", {"name": name})
            client.request(name, b"x")
    streams = tmp_path / "jetstream" / ("streams/$G" if kind is FollowingServer else "$G/streams")
    (home,) = streams.glob("A*")
    _let_files(home, file_mode)
    home.chmod(mode)
    try:
        with _AsOthers(kind, store_dir=tmp_path) as other, Requester((other.host, other.port)) as client:
            assert b'"messages":1' in client.request("$JS.API.STREAM.INFO.B")
            assert b'"error"' in client.request("$JS.API.STREAM.INFO.A")
            with pytest.raises(urllib.error.HTTPError, match="503") as refused:
                urllib.request.urlopen(f"{other.monitor_url}/healthz", timeout=30)
            health = json.loads(refused.value.read())
            assert health == {"status": "unavailable", "error": "JetStream stream '$G > A' could not be recovered"}
    finally:
        home.chmod(0o700)
        _let_files(home, 0o600)
    if kind is RealServer and file_mode != 0o600:  # it has removed the messages that it could not open
        return
    with _AsOthers(kind, store_dir=tmp_path) as other, Requester((other.host, other.port)) as client:
        assert b'"messages":1' in client.request("$JS.API.STREAM.INFO.A")


def _until(done: Callable[[], bool]) -> None:
    asyncio.run(until(done, "what its health says"))


@pytest.mark.slow
@pytest.mark.req("CLU-REC-006", "EVT-MON-007")
@pytest.mark.parametrize("kind", [FollowingServer, RealServer])
def test_others_of_a_cluster_serve_what_one_may_not_read(kind: type[FollowingServer | RealServer]) -> None:
    """One of three starts without the rights to a stream's files, says so, and has all of it once it has them."""

    def start(*flags: str, port: int, jetstream: bool, config: str) -> ServerProcess:
        assert (jetstream, config) == (True, "")
        return _AsOthers(kind, *flags, port=port)

    def health(server: ServerProcess) -> str:
        try:
            with urllib.request.urlopen(f"{server.monitor_url}/healthz", timeout=30) as page:
                return str(json.load(page))
        except urllib.error.HTTPError as refused:
            return str(json.loads(refused.read()))

    well = str({"status": "ok"})
    with ClusterProcesses(start, 3) as cluster:
        first, *_, last = cluster.servers.values()
        _until(lambda: health(first) == health(last) == well)
        with Requester((first.host, first.port)) as client:
            client.ask("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
            client.request("S", b"x")
            last.stop()
            (home,) = (path for path in last.store_dir.glob("jetstream/$G/**/S*") if path.is_dir())
            home.chmod(0o000)
            last.start()
            _until(lambda: "JetStream stream '$G > S' is not current" in health(last))
            assert b'"seq":2' in client.request("S", b"x")
            home.chmod(0o700)
            last.restart()
            _until(lambda: health(last) == well)
            with urllib.request.urlopen(f"{last.monitor_url}/jsz", timeout=30) as page:
                assert json.load(page)["messages"] == 2
