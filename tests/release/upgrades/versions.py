"""Connects traces to the servers of ``servers.py``, which run this version or a release from the Git history."""

import os
import pickle
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Protocol

from refjs.conform.connections.link import Arrival, Link
from refjs.core.types.units import Nanos
from tests.release.upgrades import servers
from tests.release.upgrades.servers import Files
from tests.support.released_refjs import check_out


class ReleaseFailedError(Exception):
    """A released version raised an exception."""


class Version(Protocol):
    """A version of refjs that performs the calls of ``servers.Host``."""

    def call(self, method: str, *arguments: Any) -> tuple[Any, int]: ...  # noqa: ANN401 - those of the method


class Release:
    """A released version, which runs in a child process."""

    def __init__(self, version: str, process: subprocess.Popen[bytes]) -> None:
        self.version = version
        self._process = process

    def call(self, method: str, *arguments: Any) -> tuple[Any, int]:  # noqa: ANN401 - those of the method
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        pickle.dump((method, *arguments), self._process.stdin)
        self._process.stdin.flush()
        result = pickle.load(self._process.stdout)
        if isinstance(result, str):
            raise ReleaseFailedError(result)
        return result


@contextmanager
def run_release(version: str) -> Iterator[Release]:
    """Run a released version in a child process."""
    with TemporaryDirectory() as folder:
        root = check_out(version, Path(folder), "tests/__init__.py", "tests/*cluster_net.py")
        command, environment = [sys.executable, "-P", servers.__file__], {**os.environ, "PYTHONPATH": str(root)}
        with subprocess.Popen(
            command, cwd=root, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        ) as child:
            yield Release(version, child)


class ServerLink(Link):
    """Connections to servers of ``version`` that start on ``store`` at the time ``now``."""

    def __init__(self, version: Version, store: list[Files], now: Nanos, seed: int) -> None:
        self._version = version
        self._seed = seed
        self._now = now
        self.start(store, now)

    def _call(self, method: str, *arguments: object) -> Any:  # noqa: ANN401 - that of the method
        result, self._now = self._version.call(method, *arguments)
        return result

    def start(self, store: list[Files], now: Nanos) -> None:
        """Replace the servers. A store of several disks gets a cluster."""
        self._seed += 2  # A cluster keeps the sizes that the seed has chosen.
        self._call("start", store, now, self._seed)

    def stop(self, *, kill: bool) -> list[Files]:
        """Return the store that a kill or a shutdown leaves. After a kill, the caller can still stop the servers."""
        if not kill:
            self._call("shut_down")
        return self._call("copy_store")

    def check_invariants(self) -> None:
        self._call("check_invariants")

    def open(self, conn: str, server: str = "") -> None:
        self._call("open", conn)

    def send(self, conn: str, data: bytes) -> None:
        self._call("send", conn, data)

    def close(self, conn: str) -> None:
        self._call("close", conn)

    def arrivals(self, until: Nanos) -> list[Arrival]:
        return [Arrival(*each) for each in self._call("receive", until)]

    def now(self) -> Nanos:
        return self._now
