"""The pytest fixtures that refjs provides to other projects."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path
from typing import Final

import nats
from nats.js.api import StorageType

from refjs.core.types.units import HOUR
from refjs.testing.inprocess import InProcessServer
from refjs.testing.virtual import VirtualServer

pytest_plugins = ["refjs.testing.plugin"]

ROOT: Final = Path(__file__).parents[2]


def test_server_fixture_serves_nats_py_with_a_controllable_clock(refjs_server: InProcessServer) -> None:
    """The official client works against the fixture, and the test can advance the server's clock."""

    async def scenario() -> None:
        client = await nats.connect(refjs_server.url)
        js = client.jetstream()
        await js.add_stream(name="S", subjects=["s"], storage=StorageType.MEMORY, max_age=3600)
        await js.publish("s", b"x")
        assert (await js.stream_info("S")).state.messages == 1
        await asyncio.get_running_loop().run_in_executor(None, refjs_server.advance, 2 * HOUR)
        assert (await js.stream_info("S")).state.messages == 0
        assert client.stats["reconnects"] == 0
        await client.close()

    asyncio.run(asyncio.wait_for(scenario(), 120))
    assert "Listening for client connections" in refjs_server.log


def test_virtual_server_fixture_sends_info_without_a_socket(virtual_server: VirtualServer) -> None:
    """A virtual server greets a client without any socket."""
    assert virtual_server.connect().receive().startswith(b"INFO ")


def run_pytest(folder: Path, test: str, before: str = "pass") -> subprocess.CompletedProcess[str]:
    """Run ``test`` as a separate project that has refjs installed, after the statements ``before``."""
    (folder / "test_project.py").write_text(test)
    program = f"import sys; {before}; import pytest; sys.exit(pytest.main(['-q', '-p', 'no:cacheprovider']))"
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    return subprocess.run(
        [sys.executable, "-c", program], cwd=folder, env=environment, capture_output=True, text=True, check=False
    )


def test_plugin_imports_nothing_else_until_a_fixture_is_used(tmp_path: Path) -> None:
    """pytest loads only the plugin itself, and no package that an extra installs."""
    loaded = "sorted(name for name in sys.modules if name.split('.')[0] == 'refjs')"
    expected = [
        "refjs",
        "refjs.support",
        "refjs.support.lazy_names",
        "refjs.testing",
        "refjs.testing.plugin",
    ]
    ran = run_pytest(tmp_path, f"import sys\ndef test_it() -> None:\n    assert {loaded} == {expected}\n")
    assert (ran.returncode, ran.stderr) == (0, ""), ran.stdout


def test_fixture_error_names_the_missing_extra(tmp_path: Path) -> None:
    """``refjs_server`` says in one sentence which extra it needs. ``virtual_server`` needs none."""
    test = "def test_real(refjs_server): pass\ndef test_virtual(virtual_server): assert virtual_server.connect()\n"
    without_extras = "sys.modules.update(dict.fromkeys(['bcrypt', 'cryptography', 'h11', 'nacl', 'uvloop', 'wsproto']))"
    ran = run_pytest(tmp_path, test, before=without_extras)
    assert "1 passed, 1 error" in ran.stdout
    said = 'the fixture refjs_server needs the [server] extra: run pip install ".[server]" in a clone of the repository'
    assert said in ran.stdout
    assert "Traceback" not in ran.stdout
