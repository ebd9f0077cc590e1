"""Reloading the ``leafnodes`` block has the same effects and log lines on both servers."""

import re
import signal
import time
from pathlib import Path

import pytest

from refjs.testing.identities import account_key, credentials, user_key, user_token
from refjs.testing.peer import RealServer, ServerProcess
from tests.differential.following import FollowingServer
from tests.support.certificates import Authority
from tests.support.leafnode_sides import SECONDS, RealSide

HUB = 'server_name: HUB\nleafnodes: {listen: "127.0.0.1:-1"}'
DONE = re.compile(r"Reloaded server configuration|Failed to reload server configuration")
CLOSED, OPENED = "Leafnode connection closed: Client Closed - Remote: ", "Leafnode connection created for account"


def configuration(*remotes: str, more: str = "") -> str:
    """Return the configuration of a leaf."""
    return f'server_name: leaf\nleafnodes: {{reconnect: "100ms", {more} remotes: [{", ".join(remotes)}]}}'


def said_since(server: ServerProcess, start: int, signs: tuple[str, ...]) -> bool:
    """Wait until the log from ``start`` shows the end of the reload and all ``signs``. Return whether it did."""
    deadline = time.monotonic() + SECONDS
    while DONE.search(server.log[start:]) is None or any(sign not in server.log[start:] for sign in signs):
        if time.monotonic() > deadline:
            return False
        time.sleep(0.02)
    return True


def played(kind: type[FollowingServer | RealServer], one: int, two: int) -> list[list[str]]:
    """Return the log lines of a leaf of ``kind`` for each reload, with ports replaced by the hubs' names."""
    first, second = (f'{{url: "nats-leaf://127.0.0.1:{port}"%s}}' for port in (one, two))
    steps = [
        (configuration(first % "", second % ""), (OPENED,)),
        (configuration(first % ', deny_imports: "x"', second % ""), ("Failed",)),
        (configuration(first % ", disabled: true", second % ""), (f"{CLOSED}one",)),
        (configuration(first % ""), (OPENED, f"{CLOSED}two")),
        (configuration(first % "", more="isolate_leafnode_interest: true,"), ("Failed",)),
    ]
    said: list[list[str]] = []
    with kind(config=configuration(first % ""), jetstream=False) as server:
        assert server.wait_for_log("JetStream using domains"), server.log
        for text, signs in steps:
            before = len(server.log)
            (server.home / "server.conf").write_text(text)
            server.send_signal(signal.SIGHUP)
            assert said_since(server, before, signs), server.log[before:]
            named = server.log[before:].replace(str(one), "one").replace(str(two), "two")
            lines = [re.sub(r"^\[\d+\] \S+ \S+ ", "", line) for line in named.splitlines()]
            said.append([line for line in lines if "LeafNode" in line or CLOSED in line])
    return said


@pytest.mark.peer
@pytest.mark.req("CFG-RLD-002", "CFG-RLD-004")
def test_reload_adds_and_removes_remotes_like_nats_server() -> None:
    """Remotes are added, disabled, enabled and removed. A forbidden change gets the same error on both servers."""
    with RealSide(HUB.replace("HUB", "one")) as one, RealSide(HUB.replace("HUB", "two")) as two:
        ours = played(FollowingServer, one.leaf_port, two.leaf_port)
        real = played(RealServer, one.leaf_port, two.leaf_port)
        said, heard = (
            [sorted(re.sub(r"lid:\d+|, Host: \S+", "", line) for line in lines) for lines in each]
            for each in (ours, real)
        )  # nats-server logs remotes in any order, and includes their addresses since 2.15.3.
        assert said == heard


def _reload(server: ServerProcess, old: str, new: str, *signs: str) -> None:
    """Replace a part of the server's configuration, and reload it successfully."""
    path, before = server.home / "server.conf", len(server.log)
    path.write_text(path.read_text().replace(old, new))
    server.send_signal(signal.SIGHUP)
    assert said_since(server, before, ("Reloaded server configuration", *signs)), server.log[before:]


@pytest.mark.req("CFG-RLD-004")
@pytest.mark.long
@pytest.mark.parametrize("kind", [FollowingServer, pytest.param(RealServer, marks=pytest.mark.peer("2.15.3"))])
def test_certificates_and_credentials_are_rotated_by_a_reload(
    kind: type[FollowingServer | RealServer], tmp_path: Path
) -> None:
    """A leaf connects after the hub has reloaded its certificate, and after its own reload to another authority."""
    first, second, third = (Authority(tmp_path, name) for name in ("first", "second", "third"))
    pair = first.server("old")
    tls = f'tls {{cert_file: "{pair.cert_file}", key_file: "{pair.key_file}"}}'
    for name in ("one", "two"):
        user = user_key()
        (tmp_path / f"{name}.creds").write_text(credentials(user_token(user, account_key()), user))
    with kind(config=f'leafnodes {{listen: "127.0.0.1:-1", {tls}}}', jetstream=False) as hub:
        port = re.findall(r"leafnode connections on \S*:(\d+)", hub.log)[0]
        settings = f'credentials: "{tmp_path}/one.creds", tls {{ca_file: "{second.ca_file}"}}'
        with kind(config=configuration(f'{{url: "tls://localhost:{port}", {settings}}}'), jetstream=False) as leaf:
            assert leaf.wait_for_log("unknown authority"), leaf.log
            second.server("old")  # The same files, as a certificate manager writes them.
            _reload(hub, "", "", "JetStream using domains")
            third.server("new")
            _reload(hub, "/old-", "/new-")
            before = len(leaf.log)
            _reload(leaf, "one.creds", "two.creds", 'one.creds" removed')
            assert said_since(leaf, before, ("unknown authority",)), leaf.log
            _reload(leaf, "second.pem", "third.pem", "JetStream using domains")
