"""Text from clients is escaped in the log, and secrets are redacted.

The quoted forms are those that nats-server 2.15.3 writes for the same input.
"""

import json
import re
import socket
from contextlib import closing, suppress
from pathlib import Path

import pytest

from refjs.core.types.log_line import Level
from refjs.core.wire.operations import Connect
from refjs.server.commands.command_line import Refuse, Run, parse_command_line
from refjs.server.links.route_remote import host_port_of, parse_route_url
from refjs.server.log.logs import Log
from refjs.server.log.protocol_trace import Tracer
from refjs.server.settings.urls import redact_url
from tests.support.served_in_thread import ServedInThread

FORGERY = 'z\n[1] [FTL] "q\\ \x1b[0m\u2028é'
QUOTED = r'"z\n[1] [FTL] \"q\\ \x1b[0m\u2028é"'
CONFIG = """
listen: "127.0.0.1:-1"
accounts { A { users: [{ user: a, password: SECRET, permissions: { publish: ok, subscribe: ok } }] } }
leafnodes { listen: "127.0.0.1:-1" }
"""


def connect(password: str = "SECRET", **fields: object) -> bytes:
    return b"CONNECT %b\r\n" % json.dumps({"pass": password, "verbose": False, **fields}).encode()


def exchange(port: int, data: bytes) -> bytes:
    """Send ``data`` and an invalid operation; return what arrives until the server closes the connection."""
    answer = b""
    with socket.create_connection(("127.0.0.1", port), timeout=30) as client, suppress(ConnectionResetError):
        client.sendall(data + b"END\r\n")
        while received := client.recv(65_536):
            answer += received
    return answer


def test_clients_cannot_forge_log_lines(tmp_path: Path) -> None:
    """Names and subjects are quoted as nats-server quotes them, and every line of the log is the server's own."""
    (tmp_path / "conf").write_text(CONFIG)
    run = parse_command_line(["-c", str(tmp_path / "conf"), "-D"])
    assert isinstance(run, Run)
    with ServedInThread(run.options) as server:
        exchange(server.port, connect(user=FORGERY))
        exchange(server.port, connect(nkey=FORGERY))
        operations = b'PUB no.\x1b"\xff 0\r\n\r\nSUB no.\x1b" q\x1b 1\r\n'
        answer = exchange(server.port, connect(user="a", name=FORGERY) + operations)
        leaf_port = int(re.findall(r"leafnode connections on \S*:(\d+)", server.log)[0])
        exchange(leaf_port, connect(user="a", name=FORGERY) + b"-ERR '\x1b'\r\n")
        log = server.log
    assert f"authentication error - User {QUOTED}\n" in log
    assert f"authentication error - Nkey {QUOTED}\n" in log
    assert rf'{QUOTED} - "A/user:a" - Publish Violation - Subject "no.\x1b\"\xff"' in log
    assert r'Subscription Violation - Subject "no.\x1b\"", Queue: "q\x1b", SID 1' in log
    assert rb'Permissions Violation for Publish to "no.\x1b\"\xff"' in answer
    assert r"Remote: z\n[1] [FTL]" in log
    assert all(line.isprintable() and not line.startswith("[1] [") for line in log.split("\n"))
    assert "SECRET" not in log


@pytest.mark.parametrize("as_json", [False, True])
def test_any_text_is_one_printable_line(tmp_path: Path, *, as_json: bool) -> None:
    """The log escapes every unprintable character, whichever part of the server wrote the message."""
    with closing(Log(str(tmp_path / "log"), as_json=as_json)) as log:
        log.write(Level.ERROR, "".join(map(chr, (*range(0x3000), 0xD800, 0xDCFF, 0xE0001))))
    assert (tmp_path / "log").read_bytes().decode().removesuffix("\n").isprintable()


@pytest.mark.parametrize(
    ("options", "shown"),
    [
        (rb'{"name":"pass", "pass" : "a\"b"}', '{"name":"pass", "pass" : "[REDACTED]"}'),
        (b'{"PASS":"a","proxy_sig":"b"}', '{"PASS":"[REDACTED]","proxy_sig":"[REDACTED]"}'),
        (rb'{"p\u0061ss":"a"}', r'{"p\u0061ss":"[REDACTED]"}'),
        (b'{"pass":1234}', "[REDACTED]"),
        (b'{"pass":"unfinished', "[REDACTED]"),
    ],
)
def test_the_trace_redacts_secrets(tmp_path: Path, options: bytes, shown: str) -> None:
    """A traced CONNECT shows no secret, however its fields are spelled."""
    with closing(Log(str(tmp_path / "log"), trace=True)) as log:
        Tracer(log).trace_leaf_incoming("leaf", [Connect(options)])
    assert (tmp_path / "log").read_text().endswith(f"<<- [CONNECT {shown}]\n")


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("nats://u:a/b@c@h:1", "nats://u:xxxxx@h:1"),
        ("nats://token@h", "nats://xxxxx@h"),
        ("u:a@h:1", "u:xxxxx@h:1"),
        ("nats://h:1", "nats://h:1"),
    ],
)
def test_urls_are_redacted(url: str, shown: str) -> None:
    """Passwords and tokens are removed from valid and malformed URLs."""
    assert redact_url(url) == shown


@pytest.mark.parametrize(
    "config",
    [
        'cluster { port: -1, routes: ["nats://u:SECRET%@127.0.0.1:1"] }',
        'leafnodes { remotes: [{ url: "nats://u:SECRET%@127.0.0.1:1" }] }',
        'leafnodes { remotes: [{ urls: ["nats://u:SECRET@127.0.0.1:1", "ws://SECRET@127.0.0.1:2"] }] }',
    ],
)
def test_configuration_errors_hide_passwords(tmp_path: Path, config: str) -> None:
    """An error about a URL names the host and leaves out the password."""
    (tmp_path / "conf").write_text(config)
    refusal = parse_command_line(["-c", str(tmp_path / "conf")])
    assert isinstance(refusal, Refuse)
    assert "xxxxx@127.0.0.1" in refusal.sentence
    assert "SECRET" not in refusal.sentence


def test_a_malformed_route_hides_its_password() -> None:
    """The log names a route that cannot be parsed without its password."""
    assert "SECRET" not in host_port_of(parse_route_url("nats://u:SECRET%@127.0.0.1:1"))
