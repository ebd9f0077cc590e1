"""The image of the Dockerfile. ``REFJS_CORE=compiled`` tests the default build, which takes several minutes longer."""

import json
import os
import signal
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import pytest

from tests.release.containers import ROOT, Container, Image, build_image

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("buildah", "mmdebstrap", "ip"),
    pytest.mark.skipif(not hasattr(os, "geteuid") or os.geteuid() != 0, reason="building an image needs root"),
]

CORE: Final = os.environ.get("REFJS_CORE") or "python"
STORES: Final = ("/data", "/data/jetstream", "/datastore", "/var/lib/nats", "/tmp/nats")
CHART_CONFIG: Final = """
server_name: $SERVER_NAME
port: 4222
http_port: 8222
pid_file: /var/run/nats/nats.pid
lame_duck_grace_period: 10s
lame_duck_duration: 30s
jetstream { store_dir: /data, max_file_store: 10Gi, max_memory_store: 0 }
"""
"""The settings that the official Helm chart 2.14.2 produces with JetStream enabled."""


@pytest.fixture(scope="module")
def image() -> Iterator[Image]:
    """Build the image."""
    with tempfile.TemporaryDirectory(prefix="refjs-image-") as name:
        yield build_image(Path(name), CORE)


def run_to_end(image: Image, command: str) -> str:
    container = Container(image, command)
    container.launch()
    code, log = container.wait(), container.log
    container.close()
    assert code == 0, log
    return log


def request(container: Container, subject: str, body: str = "") -> Any:  # noqa: ANN401 - JSON
    lines = f'CONNECT {{"verbose":false}}\r\nSUB reply 1\r\nPUB {subject} reply {len(body)}\r\n{body}\r\n'
    return json.loads(container.run_script("nc -w 2 127.0.0.1 4222", lines.encode()).splitlines()[2])


def publish(container: Container) -> int:
    assert "error" not in request(container, "$JS.API.STREAM.CREATE.S", '{"name":"S"}')
    return int(request(container, "S")["seq"])


def check_health(container: Container, query: str = "") -> None:
    assert json.loads(container.run_script(f"wget -q -O - 'http://127.0.0.1:8222/healthz{query}'")) == {"status": "ok"}


def test_image_exposes_no_route_port_and_compiles_the_core_by_default(image: Image) -> None:
    """The image has a volume, no route port and the core that was asked for, which is compiled by default."""
    assert set(image.settings["ExposedPorts"]) == {"4222/tcp", "8222/tcp"}
    assert set(image.settings["Volumes"]) == {"/tmp/nats"}
    assert "\nARG REFJS_CORE=compiled\n" in (ROOT / "Dockerfile").read_text()
    assert f"core {'compiled' if CORE == 'compiled' else 'interpreted'}" in run_to_end(image, "refjs --version")
    for store in STORES:
        assert (image.root / store[1:]).stat().st_mode & 0o007 == 0o007


@pytest.mark.parametrize("command", ["-v", "version", "nats-server -v", "/nats-server -v", "sh /nats-server -v"])
def test_entrypoint_accepts_flags_nats_server_and_other_programs(image: Image, command: str) -> None:
    """The entrypoint accepts flags alone, ``nats-server`` as the first word, and other programs."""
    assert run_to_end(image, command).startswith("nats-server: v2.")


@pytest.mark.parametrize(
    "command", ["", "--strict --config nats-server.conf", "--strict -c /etc/nats/nats-server.conf"]
)
def test_default_config_listens_on_the_exposed_ports(image: Image, command: str) -> None:
    """Both official paths hold a configuration that listens on the exposed ports."""
    with Container(image, command) as container:
        assert "Listening for client connections on 0.0.0.0:4222" in container.log
        container.run_script("nc -z localhost 4222 && ! nc -z localhost 6222")
        check_health(container)


@pytest.mark.parametrize("config", ["/nats-server.conf", "/etc/nats/nats-server.conf"])
def test_entrypoint_reads_a_mounted_config_and_handles_signals(image: Image, config: str, tmp_path: Path) -> None:
    """Without a command the server reads the mounted file, and handles signals as PID 1."""
    (tmp_path / "mounted").write_text("server_name: mounted\n")
    with Container(image, mounts={config: tmp_path / "mounted"}) as container:
        assert "Name:     mounted" in container.log
        assert container.log.startswith("[1] ")
        container.send_signal(signal.SIGHUP)
        assert container.wait_for_log("Reloaded server configuration")
        assert container.stop() == 0
        assert "Server Exiting" in container.log


@pytest.mark.parametrize("user", ["", "10001:10001"])
def test_compose_command_serves_jetstream_and_keeps_data_on_restart(image: Image, user: str) -> None:
    """A typical command serves JetStream and health checks, and keeps its data across a restart, as any user."""
    with Container(image, "-js -sd /data -m 8222", user=user) as container:
        assert "Listening for client connections on 0.0.0.0:4222" in container.log
        assert publish(container) == 1
        check_health(container)
        container.restart()
        assert publish(container) == 2


def test_pod_of_the_helm_chart_stores_data_reloads_and_shuts_down(image: Image, tmp_path: Path) -> None:
    """The chart sets no security context, so only root can write to a new volume."""
    mounts = {path: tmp_path / Path(path).name for path in ("/data", "/etc/nats-config", "/var/run/nats")}
    for folder in mounts.values():
        folder.mkdir(mode=0o755)
    mounts["/var/run/nats"].chmod(0o777)  # The mode of an emptyDir volume.
    (mounts["/etc/nats-config"] / "nats.conf").write_text(CHART_CONFIG)
    for sequence in (1, 2):
        command = "--config /etc/nats-config/nats.conf"
        with Container(image, command, mounts=mounts, variables={"SERVER_NAME": "nats-0"}) as pod:
            for probe in ("", "?js-server-only=true", "?js-enabled-only=true"):
                check_health(pod, probe)
            assert publish(pod) == sequence
            pod.run_script("kill -HUP $(cat /var/run/nats/nats.pid)")  # As the chart's reloader does.
            assert pod.wait_for_log("Reloaded server configuration")
            # The chart's preStop hook. A server without clients can end the container, and kill the hook, at once.
            pod.run_script("nats-server -sl=ldm=/var/run/nats/nats.pid", may_be_killed=True)
            assert pod.wait() == 0
            assert "Entering lame duck mode" in pod.log
