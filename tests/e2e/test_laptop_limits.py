"""Test servers have room for many connections under the default limit on open files of macOS."""

import subprocess
import sys
from pathlib import Path

APPLICATION = """
import contextlib, resource, socket, urllib.parse

SET_LIMIT = resource.setrlimit
SET_LIMIT(resource.RLIMIT_NOFILE, (256, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))

def set_limit_as_on_macos(which, limits):
    if limits[0] > 1000:
        raise ValueError("current limit exceeds maximum limit")
    SET_LIMIT(which, limits)

resource.setrlimit = set_limit_as_on_macos

def test_connections(refjs_server):
    url = urllib.parse.urlsplit(refjs_server.url)
    with contextlib.ExitStack() as stack:
        for _ in range(150):
            assert stack.enter_context(socket.create_connection((url.hostname, url.port), 30)).recv(4) == b"INFO"
"""


def test_fixture_accepts_connections_beyond_a_soft_limit_of_256(tmp_path: Path) -> None:
    """The server raises the soft limit, also if the system allows less than the hard limit."""
    (tmp_path / "test_it.py").write_text(APPLICATION)
    command = [sys.executable, "-m", "pytest", "-q", "-p", "refjs.testing.plugin"]
    environment = {"PYTHONPATH": str(Path(__file__).parents[2]), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    ran = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert "1 passed" in ran.stdout, ran.stdout
