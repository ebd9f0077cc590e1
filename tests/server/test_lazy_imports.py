"""Lazy imports: the server loads only the modules that it uses."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from refjs.core.account.claims.nkey import Role, decode_public_key
from refjs.server.server_id import RandomIdentity

ROOT: Final = Path(__file__).parents[2]
LIBRARIES: Final = ("cryptography.x509", "wsproto", "h11")
PROGRAM: Final = """
import sys
import refjs.server.commands.running
print([name for name in {libraries} if name in sys.modules])
from refjs.server.layers import certificates, websocket_client, websocket_layer
assert certificates.key_pin and websocket_client.WebSocketClientLayer and websocket_layer.WebSocketLayer
print([name for name in {libraries} if name not in sys.modules])
"""
SERVE: Final = [sys.executable, "-X", "importtime", "-m", "refjs", "serve"]
ENVIRONMENT: Final = {**os.environ, "PYTHONPATH": str(ROOT)}
IMPORTED: Final = re.compile(r"import time:.*\|\s*(\S+)")
IDLE_MODULES: Final = 190
"""The maximum number of refjs modules that an idle server may load."""


def imported(log: str) -> list[str]:
    """Return the loaded modules in import order."""
    return IMPORTED.findall(log)


def test_plain_server_imports_no_tls_or_websocket_libraries() -> None:
    """A server starts without the TLS and WebSocket libraries."""
    program = PROGRAM.format(libraries=LIBRARIES)
    run = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert run.stdout.splitlines() == ["[]", "[]"]


def test_version_flag_imports_only_the_command_line_modules() -> None:
    """Printing the version loads the command line modules, but neither the configuration nor an event loop."""
    run = subprocess.run([*SERVE, "--version"], capture_output=True, text=True, check=True, env=ENVIRONMENT)
    loaded = imported(run.stderr)
    assert "asyncio" not in loaded
    assert {name for name in loaded if name.count(".") > 1 and name.startswith("refjs.")} <= {
        "refjs.cli.main",
        "refjs.server.commands",
        "refjs.server.commands.command_line",
        "refjs.server.commands.flags",
        "refjs.server.commands.process",
        "refjs.server.layers",
        "refjs.server.links",
        "refjs.server.log",
        "refjs.server.machine",
        "refjs.configuration.ports",
        "refjs.server.settings",
        "refjs.support.core_build",
        "refjs.core.lazy_dataclass",
        "refjs.core.types",
        "refjs.core.types.digits",
        "refjs.core.types.release_behaviour",
    }


def test_idle_server_loads_only_what_it_uses() -> None:
    """An idle server loads no stream, cluster or claims code."""
    with subprocess.Popen(
        [*SERVE, "-a", "127.0.0.1", "-p", "-1"], stderr=subprocess.PIPE, text=True, env=ENVIRONMENT
    ) as server:
        assert server.stderr is not None
        lines: list[str] = []
        while "Server is ready" not in "".join(lines[-1:]):
            lines.append(server.stderr.readline())
            assert lines[-1], "".join(lines)
        server.send_signal(signal.SIGTERM)
        server.stderr.read()
    loaded = imported("".join(lines))
    ours = [name for name in loaded if name.startswith("refjs")]
    assert len(ours) < IDLE_MODULES
    assert [
        name for name in ("_ssl", "hashlib", "hmac", "datetime", "bcrypt", "http", "random", "nacl") if name in loaded
    ] == []
    unused = (
        "refjs.core.stream.",
        "refjs.core.consumer.",
        "refjs.core.raft.",
        "refjs.core.jetstream.",
        "refjs.core.account.claims.trust",
    )
    assert [name for name in ours if name.startswith(unused)] == []


@pytest.mark.req("PRO-INF-002")
def test_random_identity_has_valid_and_unique_public_keys() -> None:
    """A server that signs nothing still has two valid public keys, which no other server has."""
    first, second = RandomIdentity(), RandomIdentity()
    assert (decode_public_key(first.public)[0], decode_public_key(first.xkey)[0]) == (Role.SERVER, Role.CURVE)
    assert len({first.public, first.xkey, second.public, second.xkey}) == 4
