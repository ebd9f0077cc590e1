"""Each official client runs each scenario on both servers, and its output must be the same line for line."""

import os
import re
import subprocess
from typing import Final

import pytest

from refjs.support.processes.ports import reserve_port
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from tests.interop.cases import NAMES, Case, cases
from tests.support.toolchains import LANGUAGES, program

pytestmark = [pytest.mark.interop, pytest.mark.peer]

_SCENARIO_SECONDS: Final = 60
_WEBSOCKET_PORT: Final = re.compile(r"Listening for websocket clients on wss?://\S*:(\d+)")
_CANNOT: Final[dict[tuple[str, str], str]] = {}


@pytest.fixture(scope="module", name="known")
def _known(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Case]:
    found = cases(tmp_path_factory.mktemp("secrets"))
    assert set(found) == set(NAMES)
    return found


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize("language", LANGUAGES)
def test_official_client_gets_the_same_results_from_both_servers(
    language: str, name: str, known: dict[str, Case]
) -> None:
    """The program of an official client finishes, and prints the same with refjs as with nats-server."""
    if (language, name) in _CANNOT:
        pytest.skip(_CANNOT[language, name])
    command, case = program(language), known[name]
    with reserve_port() as reservation:  # Any outgoing connection could take an ephemeral port during a restart.
        port = reservation.getsockname()[1]
        with RealServer(config=case.config, port=port) as server:
            expected = play(command, case, server)
        with RefjsServer(config=case.config, port=port) as server:
            seen = play(command, case, server)
    assert expected[-1] == "done"
    assert seen == expected


def play(command: list[str], case: Case, server: ServerProcess) -> list[str]:
    """Return the program's output without addresses. Restart the server when the program requests it."""
    address = f"{server.host}:{server.port}"
    scheme = "tls" if "NATS_CA" in case.environment else "nats"
    environment = {**os.environ, **case.environment, "NATS_URL": f"{scheme}://{address}"}
    websocket = _WEBSOCKET_PORT.search(server.log)
    if websocket is not None:
        environment["NATS_WS_URL"] = f"ws://{server.host}:{websocket[1]}"
    running = subprocess.Popen(
        [*command, case.scenario],
        env=environment,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    with running:
        assert running.stdin is not None
        assert running.stdout is not None
        if case.scenario == "reconnect":
            _await_request(running, server)
        try:
            out, err = running.communicate(timeout=_SCENARIO_SECONDS)
        except subprocess.TimeoutExpired:
            running.kill()
            out, err = running.communicate()
            err += "\n(killed: it did not end)"
    lines = out.replace(address, "ADDRESS").replace(str(server.port), "PORT").splitlines()
    return lines if lines and lines[-1] == "done" else [*lines, f"exit code {running.returncode}", err[-2000:]]


def _await_request(running: subprocess.Popen[str], server: ServerProcess) -> None:
    """Read the output up to the request for a restart, and then restart the server."""
    assert running.stdin is not None
    assert running.stdout is not None
    for line in running.stdout:
        if line.startswith("ask"):
            server.restart()
            running.stdin.write("done\n")
            running.stdin.flush()
            return
