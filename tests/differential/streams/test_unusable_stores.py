"""An unusable store directory stops both servers with the same error message."""

import json
import os
import re
import shutil
import subprocess
import urllib.error
import urllib.request
from pathlib import Path
from typing import final

import pytest

from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RealServer, ServerProcess
from tests.differential.following import FollowingServer
from tests.support import missing_tools
from tests.support.requester import Requester
from tests.support.waiting import until

pytestmark = pytest.mark.peer
_TIMESTAMP = re.compile(r"^.*\[FTL\] ")


def _last_words(server: ServerProcess, store: Path, *before: str) -> tuple[int, list[str]]:
    """Start a server that must fail on ``store``, and return its exit code and errors. ``before`` is a prefix."""
    command = [*before, *server.program(), "-a", "127.0.0.1", "-p", "-1", "-js", "-sd", str(store)]
    environment = server.environment()
    ran = subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=60)
    server.close()
    return ran.returncode, [_TIMESTAMP.sub("", line) for line in ran.stderr.splitlines() if "[FTL]" in line]


def _as_others() -> list[str]:
    """Return the command prefix that makes root subject to file permissions."""
    as_others = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] if os.geteuid() == 0 else []
    if as_others and shutil.which(as_others[0]) is None:
        pytest.skip(missing_tools.reason("setpriv"))  # Without it, root ignores file permissions.
    return as_others


@pytest.mark.parametrize("store", ["a file", "/proc/refjs"])
def test_uncreatable_store_directory_gets_the_same_error(store: str, tmp_path: Path) -> None:
    """A file is in the directory's place, or the directory cannot be created there."""
    (tmp_path / "a file").write_text("")
    theirs = _last_words(RealServer(), tmp_path / store)
    assert theirs[1], "nats-server says why"
    assert _last_words(FollowingServer(), tmp_path / store) == theirs


@pytest.mark.parametrize("mode", [0o555, 0o000])
def test_unwritable_store_directory_gets_the_same_error(mode: int, tmp_path: Path) -> None:
    """The directory exists but is not writable. Root is made subject to the permissions too."""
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
    """A server of the given ``kind`` that is subject to file permissions even if root runs it."""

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
def test_unreadable_stream_does_not_affect_other_streams(
    kind: type[FollowingServer | RealServer], mode: int, file_mode: int, tmp_path: Path
) -> None:
    """Other streams are served and `/healthz` names the stream. It is intact after its permissions are restored."""
    if kind is RealServer and mode == 0o300:  # nats-server does not list the directory.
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
            with refused.value:
                health = json.loads(refused.value.read())
            assert health == {"status": "unavailable", "error": "JetStream stream '$G > A' could not be recovered"}
    finally:
        home.chmod(0o700)
        _let_files(home, 0o600)
    if kind is RealServer and file_mode != 0o600:  # nats-server has removed the messages that it could not open.
        return
    with _AsOthers(kind, store_dir=tmp_path) as other, Requester((other.host, other.port)) as client:
        assert b'"messages":1' in client.request("$JS.API.STREAM.INFO.A")


@pytest.mark.slow
@pytest.mark.req("CLU-REC-006", "EVT-MON-007")
@pytest.mark.parametrize("kind", [FollowingServer, RealServer])
def test_cluster_serves_a_stream_that_one_replica_cannot_read(kind: type[FollowingServer | RealServer]) -> None:
    """A server that may not read a stream's files starts, reports the problem, and catches up once it may."""

    def start(*flags: str, port: int, jetstream: bool, config: str) -> ServerProcess:
        assert (jetstream, config) == (True, "")
        return _AsOthers(kind, *flags, port=port)

    def health(server: ServerProcess) -> str:
        try:
            with urllib.request.urlopen(f"{server.monitor_url}/healthz", timeout=30) as page:
                return str(json.load(page))
        except urllib.error.HTTPError as refused:
            with refused:
                return str(json.loads(refused.read()))

    well = str({"status": "ok"})
    with ClusterProcesses(start, 3) as cluster:
        first, *_, last = cluster.servers.values()
        until(lambda: health(first) == health(last) == well, seconds=60)
        with Requester((first.host, first.port)) as client:
            client.ask("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
            client.request("S", b"x")
            last.stop()
            (home,) = (path for path in last.store_dir.glob("jetstream/$G/**/S*") if path.is_dir())
            home.chmod(0o000)
            last.start()
            until(lambda: "JetStream stream '$G > S' is not current" in health(last), seconds=60)
            assert b'"seq":2' in client.request("S", b"x")
            home.chmod(0o700)
            last.restart()
            until(lambda: health(last) == well, seconds=60)
            with urllib.request.urlopen(f"{last.monitor_url}/jsz", timeout=30) as page:
                assert json.load(page)["messages"] == 2
