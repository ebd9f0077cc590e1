"""Routes that need a password and a certificate: servers with both form a cluster, and others get the reason."""

import asyncio
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, final

import pytest

from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RefjsServer
from tests.support.certificates import Authority, Pair
from tests.support.cluster_load import STREAM, connect, create_stream
from tests.support.waiting import until_async

USER: Final = "authorization { user: route, password: secret }"
UNKNOWN: Final = "certificate signed by unknown authority"


@final
class Site:
    """A cluster whose routes need a password and a certificate, together with credentials that it rejects."""

    def __init__(self, directory: Path) -> None:
        self.authority, self.others = Authority(directory), Authority(directory, "others")
        self.good, self.foreign = self.authority.member("good"), self.others.member("foreign")
        # A message that was logged in the last minute is repeated only at the debug level.
        self.cluster = ClusterProcesses(config=f"debug: true\ncluster {{ {USER}, {self.tls(self.good)} }}")

    def tls(self, pair: Pair, authority: Authority | None = None) -> str:
        """Return the TLS block of a server that presents ``pair`` and trusts ``authority`` or the cluster's."""
        trusted = (authority or self.authority).ca_file
        return f'tls {{ cert_file: "{pair.cert_file}", key_file: "{pair.key_file}", ca_file: "{trusted}" }}'


@pytest.fixture(scope="module", name="site")
def _site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    site = Site(tmp_path_factory.mktemp("certificates"))
    with site.cluster:
        yield site


@pytest.mark.req("CFG-CLS-001")
def test_servers_with_password_and_certificate_form_a_cluster(site: Site) -> None:
    """An R3 stream accepts messages, which shows that the servers are connected."""

    async def scenario() -> None:
        client = await connect(site.cluster.urls)
        await create_stream(client)
        assert (await client.jetstream().publish(f"{STREAM}.x", b"")).seq == 1
        await client.close()

    asyncio.run(scenario())


STRANGERS: Final[dict[str, tuple[Callable[[Site], str], str, str]]] = {
    "wrong password": (
        lambda site: f"authorization {{ user: route, password: guess }}, {site.tls(site.good)}",
        "Authorization Violation",
        "Authorization Violation",
    ),
    "no password": (lambda site: site.tls(site.good), "Authorization Violation", "Authorization Violation"),
    "certificate of others": (
        lambda site: f"{USER}, {site.tls(site.foreign)}",
        f"TLS handshake error: tls: failed to verify certificate: x509: {UNKNOWN}",
        "remote error: tls: unknown certificate authority",
    ),
    "trusts others only": (
        lambda site: f"{USER}, {site.tls(site.good, site.others)}",
        "TLS handshake error: remote error: tls: unknown certificate authority",
        f"tls: failed to verify certificate: x509: {UNKNOWN}",
    ),
}
"""The cluster block of each rejected server, the cluster's log line about it, and its own log line."""


@pytest.mark.req("CFG-CLS-001")
@pytest.mark.parametrize("name", STRANGERS)
@pytest.mark.long
def test_route_with_a_bad_password_or_certificate_is_rejected(site: Site, name: str) -> None:
    """A server without the password or the right certificate gets no route, and both logs say why."""
    block, theirs, own = STRANGERS[name]
    member = site.cluster.servers["n1"]
    before = member.log.count(theirs)
    flags = ["--server_name", "stranger", "--cluster_name", "test", "--cluster", "nats://127.0.0.1:-1"]
    config = f"cluster {{ {block(site)} }}"
    with RefjsServer(*flags, "--routes", site.cluster.routes, jetstream=False, config=config) as unknown:
        assert unknown.wait_for_log(f"Error trying to connect to route (attempt 1): {own}"), unknown.log
        asyncio.run(until_async(lambda: member.log.count(theirs) > before, f"n1 says {theirs}"))
        assert "Route connection created" not in unknown.log
