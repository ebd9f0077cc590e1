"""The ports that are opened before the settings are checked are the ports that the settings ask for."""

from __future__ import annotations

import itertools
import socket
from pathlib import Path
from typing import Final

import pytest

from refjs.conf.parser import parse_text
from refjs.server.commands.chosen_options import options_from_file_and_flags
from refjs.server.commands.early_ports import EarlyPorts, expected_listen_addresses
from refjs.server.commands.flags import BadFlag, Values, read_flags
from refjs.server.listen import bound_port

HOST: Final = "127.0.0.1"
_FILES: Final = (
    "",
    "port: 1",
    "PORT: 1, net: a",
    'listen: "a:1"',
    "listen: 1, host: a, port: 2",
    'P: 7, port: $P, http: "[::1]:8"',
    "http: 2, host: a",
    'http: "m:2", monitor_port: 3',
    "http_port: 2, https_port: 3",
    'https: "s:3"',
    "leaf { host: l }, ws { port: 5 }, cluster { name: C }",
    'leafnodes { listen: "l:-1" }, cluster { listen: "c:6" }, websocket { listen: "w:5" }',
    "leafnodes { remotes: [] }, cluster { port: 6 }",
)
_FLAGS: Final = (
    "",
    "-p -1 -a f",
    "-p 0 -m 9",
    "-m 0 -ms 0",
    "-ms 9 --net=f",
    "--cluster nats://r:10",
    "--cluster nats://user:secret@[::1]:-1",
    "--cluster_listen nats://r:0/",
)


def _flags(*words: str) -> Values:
    read = read_flags(list(words))
    assert not isinstance(read, BadFlag)
    return read[0]


def test_the_early_addresses_equal_those_of_the_options() -> None:
    """Every combination of listener settings and flags gives the same addresses in the same order."""
    for text, line in itertools.product((None, *_FILES), _FLAGS):
        flags = _flags(*line.split(), *(() if text is None else ("-c", "server.conf")))
        parsed = None if text is None else parse_text(text, "server.conf", {})
        early = expected_listen_addresses(flags, parsed)
        assert early == list(options_from_file_and_flags(flags, parsed=parsed).addresses()), (text, line)


@pytest.mark.parametrize(
    ("text", "line"),
    [("listen: nonsense", ""), ("port: true", ""), ("", "--cluster r"), ("", "--cluster nats://r:²")],
)
def test_no_port_is_opened_for_an_invalid_address(text: str, line: str) -> None:
    """A server whose address is invalid does not listen on a default address before it reports the error."""
    assert expected_listen_addresses(_flags(*line.split()), parse_text(text, "server.conf", {})) == []


def test_early_sockets_are_kept_or_replaced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A waiting client keeps its place if the options confirm the address. Otherwise the early socket is closed."""
    monkeypatch.setattr("gc.disable", lambda: None)
    config = tmp_path / "server.conf"
    with socket.create_server((HOST, 0)) as free:
        port = bound_port(free)
    config.write_text(f'listen: "{HOST}:{port}"')
    early = EarlyPorts()
    assert early.parse_config_and_listen(_flags("-c", str(config))) is not None
    with (
        socket.create_connection((HOST, port)),
        early.reuse_or_open_sockets([(HOST, port)]).get_listening_socket(HOST, port) as listener,
    ):
        listener.settimeout(5)
        listener.accept()[0].close()
    early = EarlyPorts()
    early.parse_config_and_listen(_flags("-c", str(config)))
    early.reuse_or_open_sockets([(HOST, -1)]).close()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((HOST, port))
