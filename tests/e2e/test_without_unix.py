"""Without Unix signals, ``fcntl`` and POSIX files, as on Windows, each command works or refuses in one sentence."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the restrictions are emulated with /proc")

APPLICATION = """
import asyncio, sys
import nats
from refjs.testing import InProcessServer, ServerOptions

async def publish(url):
    client = await nats.connect(url)
    js = client.jetstream()
    for name in ("KEPT", "GONE"):
        await js.add_stream(name=name)
        await js.publish(name, b"line\\n")
        await js.publish(name, b"secret")
    await js.delete_stream("GONE")
    info = await js.stream_info("KEPT")
    await client.request("$JS.API.STREAM.MSG.DELETE.KEPT", b'{"seq":%d}' % info.state.last_seq)
    assert (await js.get_msg("KEPT", 1)).data == b"line\\n"
    await client.request("$SYS.REQ.USER.INFO")
    await client.close()
    return info.state.messages

def test_fixtures(refjs_server, virtual_server):
    assert sys.modules["fcntl"] is None
    assert asyncio.run(publish(refjs_server.url)) == 2
    refjs_server.advance("5m")
    assert "[ERR]" not in refjs_server.log
    assert virtual_server.connect().receive().startswith(b"INFO")

def test_restart():
    for expected in (2, 3):
        with InProcessServer(ServerOptions(host="127.0.0.1", port=-1, jetstream=True, store_dir="store")) as server:
            assert asyncio.run(publish(server.url)) == expected
            assert "[ERR]" not in server.log
"""

STORE = """
from pathlib import Path
from refjs.server.listen import addresses
from refjs.server.machine.files import FileDisk
from refjs.server.machine.gauges import resident

assert addresses("0.0.0.0", 1) == ["127.0.0.1:1"] and resident() == 0
disk = FileDisk(Path("store"))
disk.append("a/log", b"one two")
disk.overwrite("a/log", 4, b"2")
assert disk.read_part("a/log", 3, 3) == b" 2w"
pending = disk.begin_sync()
disk.link("a/log", "b/old")
disk.replace("a/log", b"new")
assert (disk.read("a/log"), disk.read_part("b/old", 0, 99)) == (b"new", b"one 2wo")
disk.remove("b/old")
pending.finish()
disk.close()
Path("store/.unsynced").write_bytes(b"a/log\\0")
disk = FileDisk(Path("store"))
assert disk.list("") == ["a/log"]
disk.close()
"""


def python(folder: Path, *words: str, given: str = "") -> subprocess.CompletedProcess[str]:
    """Run Python in ``folder`` with the restrictions of Windows."""
    path = os.pathsep.join([str(ROOT / "tests/support/without_unix"), str(ROOT)])
    environment = {**os.environ, "PYTHONPATH": path, "PYTHONWARNDEFAULTENCODING": "1"}
    environment["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    ran = subprocess.run(
        [sys.executable, *words],
        cwd=folder,
        env=environment,
        input=given,
        capture_output=True,
        text=True,
        check=False,
        timeout=300,
    )
    assert "Traceback" not in ran.stderr, ran.stderr
    assert "sitecustomize" not in ran.stderr, ran.stderr
    return ran


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("--version", "behaves as nats-server"),
        ("--help", "Only on Linux, macOS and WSL: serve, install-nats-server, models, demo."),
        ("oracle", '"next'),
        ("sim run raft_group --save-plan plan.yaml", "passed: "),
        ("conform run in-process --requirement STR-DUP-001 --html r.html --json r.json", "passed"),
    ],
)
def test_portable_commands_work_without_unix(tmp_path: Path, command: str, expected: str) -> None:
    """The commands that start no server process need nothing from Unix."""
    ran = python(tmp_path, "-m", "refjs", *command.split(), given='{"op":"connect"}\n')
    assert ran.returncode == 0, ran.stderr
    assert expected in ran.stdout


@pytest.mark.parametrize("command", ["serve", "install-nats-server", "models", "demo", "sim campaign", "sim explore"])
def test_unix_only_commands_fail_with_a_one_line_error(tmp_path: Path, command: str) -> None:
    """The other commands say in one line which systems they run on."""
    ran = python(tmp_path, "-m", "refjs", *command.split(), "--help")
    message = f"refjs {command} needs Unix signals and file locks: run it on Linux, macOS or WSL\n"
    assert (ran.returncode, ran.stdout, ran.stderr) == (2, "", message)


def test_pytest_fixtures_work_without_unix(tmp_path: Path) -> None:
    """The pytest plugin's fixtures serve an official client, and a store survives a restart."""
    (tmp_path / "test_it.py").write_text(APPLICATION)
    ran = python(tmp_path, "-m", "pytest", "-q", "-p", "refjs.testing.plugin")
    assert "2 passed" in ran.stdout, ran.stdout


def test_file_store_works_under_windows_restrictions(tmp_path: Path) -> None:
    """Every operation of the store works without opening directories or replacing open files."""
    assert python(tmp_path, "-c", STORE).returncode == 0
