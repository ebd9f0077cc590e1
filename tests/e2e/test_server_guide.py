"""The configuration file of docs/run-the-server/README.md, unchanged except for its ports, and its clients."""

import asyncio
import ipaddress
import re
import shutil
import ssl
from pathlib import Path

import nats
import pytest
from cryptography import x509

import refjs
from refjs.testing.peer import ServerProcess
from tests.e2e.conftest import KINDS
from tests.support.certificates import Authority
from tests.support.waiting import flush_commands

GUIDE = Path(refjs.__file__).resolve().parents[1] / "docs" / "run-the-server" / "README.md"


@pytest.mark.req("PRO-ACC-001", "PRO-ACC-002", "PRO-AUT-012", "CFG-TOP-005", "CFG-TOP-006")
@pytest.mark.parametrize("kind", KINDS)
def test_documented_config_enforces_tls_imports_and_permissions(kind: type[ServerProcess], tmp_path: Path) -> None:
    """Over TLS, billing receives only paid orders, may not publish, and sees no stream."""
    authority = Authority(tmp_path)
    names = (x509.IPAddress(ipaddress.ip_address("127.0.0.1")),)
    pair = authority.sign("server", names=names)
    found = re.search(r"```conf\n# server\.conf\n(.*?)```", GUIDE.read_text(), re.DOTALL)
    assert found is not None
    config = re.sub(r"(port|http): \d+", r"\1: -1", found[1])
    server = kind(config=config, jetstream=False)
    shutil.copy(pair.cert_file, server.home / "server-cert.pem")  # Relative paths start at the server's home.
    shutil.copy(pair.key_file, server.home / "server-key.pem")
    with server:
        asyncio.run(asyncio.wait_for(_play(f"tls://127.0.0.1:{server.port}", authority.ca_file), 120))


async def _play(url: str, trusted: Path) -> None:
    tls = ssl.create_default_context(cafile=str(trusted))
    errors: asyncio.Queue[Exception] = asyncio.Queue()
    shop = await nats.connect(url, tls=tls, user="shop", password="counter")
    billing = await nats.connect(url, tls=tls, user="billing", password="ledger", error_cb=errors.put)
    heard = await billing.subscribe("orders.*")
    await flush_commands(billing)
    js = shop.jetstream()
    await js.add_stream(name="ORDERS", subjects=["orders.*"])
    for subject in ("orders.new", "orders.paid"):
        await js.publish(subject, b"42")
    message = await heard.next_msg(5)
    assert (message.subject, heard.pending_msgs) == ("orders.paid", 0)
    await billing.publish("orders.new", b"43")
    assert "permissions violation for publish" in str(await asyncio.wait_for(errors.get(), 30)).lower()
    assert (await js.stream_info("ORDERS")).state.messages == 2
    await shop.close()
    await billing.close()
