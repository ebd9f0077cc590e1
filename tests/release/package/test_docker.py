"""The Dockerfile, run without a Docker engine.

Each stage is a temporary directory.  The instructions run on this machine with their absolute paths moved into that
directory, and with this Python in place of the base image.  ``apt-get`` is skipped and the core is not compiled.
Servers listen on free loopback ports.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from fnmatch import fnmatch
from pathlib import Path
from typing import Final
from urllib.request import ProxyHandler, build_opener

import nats
import pytest

from refjs.server.commands.command_line import Run, parse_command_line
from refjs.testing.peer import ServerProcess

pytestmark = pytest.mark.slow

ROOT: Final = Path(__file__).parents[3]
ABSOLUTE_PATH: Final = re.compile(r"(?<=\s)/(?=\w)")
STORES: Final = ("/data", "/data/jetstream", "/datastore", "/var/lib/nats", "/tmp/nats")


@dataclass
class Stage:
    """The files and settings of a build stage."""

    root: Path
    arguments: dict[str, str] = field(default_factory=dict)
    settings: dict[str, str] = field(default_factory=lambda: {"WORKDIR": "/"})

    def path(self, name: str) -> Path:
        return self.root / os.path.normpath(Path(self.settings["WORKDIR"], name)).lstrip("/")

    def relocate(self, script: str) -> str:
        return ABSOLUTE_PATH.sub(f"{self.root}/", f" {script}")[1:]

    def environment(self) -> dict[str, str]:
        kept = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
        return {
            **kept,
            **self.arguments,
            "PATH": f"{self.root}/usr/local/bin:/usr/bin:/bin",
            "TMPDIR": f"{self.root}/tmp",
        }


def instructions() -> Iterator[tuple[str, str]]:
    for line in (ROOT / "Dockerfile").read_text().replace("\\\n", "").splitlines():
        if line and not line.startswith("#"):
            verb, _, rest = line.partition(" ")
            yield verb, rest


def ignored(folder: str, names: list[str]) -> list[str]:
    """Return the names in ``folder`` that .dockerignore excludes."""
    patterns = (ROOT / ".dockerignore").read_text().split()
    active = [each.removeprefix("**/") for each in patterns if each.startswith("**/") or Path(folder) == ROOT]
    return [name for name in names if any(fnmatch(name, pattern) for pattern in active)]


def base_image(root: Path) -> Stage:
    for folder in ("usr/local/bin", "tmp"):
        (root / folder).mkdir(parents=True)
    (root / "tmp").chmod(0o1777)
    (root / "usr/local/bin/python").symlink_to(Path(sys.executable).resolve())
    return Stage(root)


def copy(source: Path, target: Path, stage: Stage) -> None:
    if source.is_dir():
        shutil.copytree(source, target, symlinks=True, dirs_exist_ok=True)
        return
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_text(stage.relocate(source.read_text()))


@pytest.fixture(scope="module")
def image() -> Iterator[Stage]:
    """Run the Dockerfile; return its last stage."""
    with tempfile.TemporaryDirectory(prefix="refjs-image-") as name:
        home = Path(name)
        home.chmod(0o755)
        context = shutil.copytree(ROOT, home / "context", symlinks=True, ignore=ignored)
        stage, finished, alias = Stage(home / "root"), dict[str, Path](), ""
        for verb, rest in instructions():
            words = rest.split()
            if verb == "FROM":
                if stage.root.exists():  # every stage is built at the same path, as a virtual environment requires
                    finished[alias] = stage.root.rename(home / alias)
                stage, alias = base_image(stage.root), words[-1]
            elif verb == "ARG":
                key, _, value = rest.partition("=")
                stage.arguments[key] = "python" if key == "REFJS_CORE" else value
            elif verb == "COPY":
                origin = finished[words.pop(0).removeprefix("--from=")] if rest.startswith("--from=") else context
                copy(origin / words[0].lstrip("/"), stage.path(words[1]), stage)
            elif verb == "RUN":
                script = f"apt-get() {{ :; }}; {stage.relocate(rest)}"
                subprocess.run(["bash", "-c", script], cwd=stage.path("."), env=stage.environment(), check=True)
            else:
                assert verb in ("WORKDIR", "USER", "EXPOSE", "ENTRYPOINT"), f"this test cannot run {verb}"
                stage.settings[verb] = rest
        for folder in (context, *finished.values()):
            shutil.rmtree(folder)
        yield stage


class Container(ServerProcess):
    """The image's entrypoint with exactly the given command."""

    def __init__(self, image: Stage, command: str) -> None:
        super().__init__()
        self._image = image
        self._command = image.relocate(command).split()

    def program(self) -> list[str]:
        entrypoint = json.loads(self._image.settings["ENTRYPOINT"])
        return ["sh", "-c", 'cd "$0" && exec "$@"', str(self._image.path(".")), *entrypoint, *self._command]

    def environment(self) -> dict[str, str]:
        return self._image.environment()

    def _command_line_flags(self) -> list[str]:
        return []


def output(image: Stage, command: str) -> str:
    container = Container(image, command)
    container.launch()
    code, log = container.wait(), container.log
    container.close()
    assert code == 0, log
    return log


async def publish(url: str) -> int:
    client = await nats.connect(url)
    await client.jetstream().add_stream(name="S")
    ack = await client.jetstream().publish("S", b"")
    await client.close()
    return ack.seq


def test_image_exposes_the_official_ports_and_runs_as_non_root(image: Stage) -> None:
    """The image exposes the official ports, runs as a non-root user, and compiles the core by default."""
    assert image.settings["EXPOSE"].split() == ["4222", "8222", "6222"]
    assert int(image.settings["USER"].partition(":")[0]) > 0
    assert ("ARG", "REFJS_CORE=compiled") in instructions()
    assert "core interpreted" in output(image, "refjs --version")
    for store in STORES:
        assert image.path(store).stat().st_mode & 0o007 == 0o007


@pytest.mark.parametrize("package", ["wget", "netcat-openbsd"])
def test_image_installs_wget_and_nc_for_health_checks(package: str) -> None:
    """The last stage installs the programs that health checks for ``nats:alpine`` use."""
    steps = list(instructions())
    last_stage = max(index for index, (verb, _) in enumerate(steps) if verb == "FROM")
    assert any("apt-get install" in rest and package in rest.split() for _, rest in steps[last_stage:])


@pytest.mark.parametrize("command", ["-v", "version", "nats-server -v", "/nats-server -v", "sh /nats-server -v"])
def test_entrypoint_accepts_flags_nats_server_and_other_programs(image: Stage, command: str) -> None:
    """The entrypoint accepts flags alone, ``nats-server`` as the first word, and other programs."""
    assert output(image, command).startswith("nats-server: v2.")


@pytest.mark.parametrize("config", ["nats-server.conf", "/etc/nats/nats-server.conf"])
def test_default_config_listens_on_the_exposed_ports(image: Stage, config: str) -> None:
    """Both official paths hold a configuration that listens on the exposed ports."""
    assert "is valid" in output(image, f"--strict -t --config {config}")
    run = parse_command_line(["-c", str(image.path(config))])
    assert isinstance(run, Run)
    assert {port for _, port in run.options.addresses()} == {4222, 6222, 8222}


@pytest.mark.parametrize("config", ["/nats-server.conf", "/etc/nats/nats-server.conf"])
def test_entrypoint_reads_a_mounted_config_and_handles_signals(image: Stage, config: str) -> None:
    """Without a command the server reads the mounted file, and the entrypoint's own process handles signals."""
    path = image.path(config)
    original = path.read_text()
    other = image.path("/etc/nats/nats-server.conf" if config == "/nats-server.conf" else "/nats-server.conf")
    path.write_text('listen: "127.0.0.1:-1"\nserver_name: mounted\n')
    assert other.read_text() == original
    try:
        with Container(image, "") as container:
            assert "Name:     mounted" in container.log
            container.send_signal(signal.SIGHUP)
            assert container.wait_for_log("Reloaded server configuration")
            assert container.stop() == 0
            assert "Server Exiting" in container.log
    finally:
        path.write_text(original)


def test_compose_command_serves_jetstream_and_keeps_data_on_restart(image: Stage) -> None:
    """A typical command serves JetStream and health checks, and keeps its data across a restart."""
    with Container(image, "-js -sd /data -m -1 -a 127.0.0.1 -p -1") as container:
        assert asyncio.run(publish(container.url)) == 1
        with build_opener(ProxyHandler({})).open(f"{container.monitor_url}/healthz") as page:
            assert json.load(page) == {"status": "ok"}
        container.restart()
        assert asyncio.run(publish(container.url)) == 2
