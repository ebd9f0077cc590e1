"""Runs released versions of refjs from the Git history, and replaces the version of a cluster's servers."""

import io
import subprocess
import zipfile
from pathlib import Path
from typing import Final, Self

import pytest

from refjs.support.processes.ports import reserve_port
from refjs.testing.peer import RefjsServer
from tests.support import missing_tools

COMMITS: Final = {
    "0.1.0": "786e1ac",
    "0.2.0": "a6a6966",
    "0.3.0": "88b50a7",
    "0.4.0": "a5575ba8",
    "0.5.0": "2eb23d4f",
    "0.6.0": "9b1070cc",
}
PREVIOUS: Final = list(COMMITS)[-1]
_ROOT: Final = Path(__file__).parents[2]


def check_out(version: str, folder: Path, *further_paths: str) -> Path:
    """Extract the ``refjs`` package of a released version into ``folder``. Skip the test if Git does not have it."""
    missing_tools.require("git")
    command = ["git", "archive", "--format=zip", COMMITS[version], "refjs", *further_paths]
    archive = subprocess.run(command, cwd=_ROOT, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"the Git history of this copy does not contain refjs {version}")
    with zipfile.ZipFile(io.BytesIO(archive.stdout)) as files:
        files.extractall(folder)
    return folder


class MixedCluster:
    """Three servers that start on the package in ``package_root``, and can each be restarted on another package."""

    def __init__(self, folder: Path, package_root: Path | None, config: str = "") -> None:
        self.names = ["n1", "n2", "n3"]
        # No other test may take a port while its server is down, because the other servers keep connecting to it.
        self._reservations = [reserve_port() for _ in range(2 * len(self.names))]
        ports = [each.getsockname()[1] for each in self._reservations]
        self._ports = dict(zip(self.names, ports[:3], strict=True))
        self._routes = {name: f"nats://127.0.0.1:{port}" for name, port in zip(self.names, ports[3:], strict=True)}
        self._folder = folder
        self._config = config
        self._ended_logs: list[str] = []
        self.servers = {name: self._server(name, package_root) for name in self.names}

    def __enter__(self) -> Self:
        try:
            for server in self.servers.values():
                server.launch()
            for server in self.servers.values():
                server.await_ready()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_exc: object) -> None:
        for server in self.servers.values():
            server.kill()
            server.close()
        for reservation in self._reservations:
            reservation.close()

    def stop(self, name: str) -> None:
        """Shut down a server, which must still be running."""
        server = self.servers[name]
        assert server.running, f"{name} has exited:\n{server.log}"
        server.stop()
        self._ended_logs.append(server.log)
        server.close()

    def start(self, name: str, package_root: Path | None) -> None:
        """Start a stopped server on its old store and ports. None stands for the version under test."""
        self.replace(name, package_root).start()

    def replace(self, name: str, package_root: Path | None) -> RefjsServer:
        """Replace the version of a stopped server, and return the new server without starting it."""
        self.servers[name] = self._server(name, package_root)
        return self.servers[name]

    @property
    def log(self) -> str:
        """Everything that the present and the stopped servers have logged."""
        return "\n".join([*self._ended_logs, *(server.log for server in self.servers.values())])

    def _server(self, name: str, package_root: Path | None) -> RefjsServer:
        flags = ["--server_name", name, "--cluster_name", "test", "--cluster", self._routes[name], "-m", "-1"]
        flags += ["--routes", ",".join(self._routes.values())]
        store = self._folder / name
        return RefjsServer(
            *flags, package_root=package_root, port=self._ports[name], store_dir=store, config=self._config
        )
