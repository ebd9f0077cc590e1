"""An import in an account JWT works only while the exporter's claims and the importer's activation allow it."""

import pytest

from refjs.core.account.external_services import MemoryClaims
from refjs.core.engine.events import SecurityChanged
from refjs.core.types.units import SECOND
from refjs.testing.identities import Key, account_key, account_token, token, user_key, user_token
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.core.broker.operator_world import NOW, World, login


class Pair:
    """The world's account imports ``x.a`` from ``exporter``, whose claims the server reads from a claim store."""

    def __init__(self, activation: str = "", *, exports: list[object] | None = None) -> None:
        self.world, self.exporter = World(), account_key()
        self.user = user_key()
        self.activation = activation
        self.export = {"subject": "x.>", "type": "stream"}
        if exports is not None:
            self.world.kept[self.exporter.public] = self.token(exports)

    def token(self, exports: list[object]) -> str:
        """Return a token of the exporter."""
        return account_token(self.exporter, self.world.operator, claims={"iat": NOW}, exports=exports)

    def start(self, token: str = "") -> tuple[VirtualServer, MemoryClaims]:
        """Start a server whose store can be changed."""
        wanted = {"subject": "x.a", "type": "stream", "account": self.exporter.public, "token": token}
        self.world.kept[self.world.account.public] = self.world.token(imports=[wanted])
        store = MemoryClaims(tuple(self.world.kept.items()))
        return self.world.serve(store), store

    def importer(self, server: VirtualServer) -> VirtualClient:
        """Return a client of the importing account that subscribes to ``x.>``."""
        client = login(server, self.world.user(self.user), self.user)
        client.send(b"SUB x.> 1\r\n")
        return client

    def publish(self, server: VirtualServer) -> None:
        """Publish a message in the exporting account."""
        key: Key = user_key()
        client = login(server, user_token(key, self.exporter, claims={"iat": NOW}), key)
        client.send(b"PUB x.a 1\r\n!\r\n")
        assert not client.closed


@pytest.mark.req("PRO-AUT-016")
def test_import_stops_when_its_activation_expires() -> None:
    """An import works until its activation expires, and then stops."""
    pair = Pair(exports=[{"subject": "x.>", "type": "stream", "token_req": True}])
    body: dict[str, object] = {"subject": "x.a", "kind": "stream", "claims": {"exp": NOW + 5, "iat": NOW}}
    server, _ = pair.start(token("activation", pair.world.account.public, pair.exporter, body))
    client = pair.importer(server)
    pair.publish(server)
    assert client.receive() == b"MSG x.a 1 1\r\n!\r\n"
    server.advance(7 * SECOND)
    pair.publish(server)
    assert client.receive() == b""


@pytest.mark.req("PRO-AUT-015", "PRO-ACC-002")
def test_import_follows_changes_to_the_exporters_claims() -> None:
    """An import starts to work when the exporter's claims arrive, and stops when they no longer allow it."""
    pair = Pair()
    server, store = pair.start()
    client = pair.importer(server)
    claimed = server.broker.identities.claimed
    assert claimed is not None
    for exports, expected in (
        ([pair.export], b"MSG x.a 1 1\r\n!\r\n"),
        ([], b""),
        ([pair.export], b"MSG x.a 1 1\r\n!\r\n"),
    ):
        text = pair.token(list(exports))
        store.replace((*pair.world.kept.items(), (pair.exporter.public, text)))
        claimed.apply_saved_jwt(pair.exporter.public, text)
        pair.publish(server)
        assert client.receive() == expected


@pytest.mark.req("CFG-RLD-002")
def test_reload_updates_only_changed_account_claims() -> None:
    """The importer's unchanged JWT is not read again, but its import follows the exporter's new JWT."""
    pair = Pair(exports=[])
    server, store = pair.start()
    client = pair.importer(server)
    pair.world.kept[pair.exporter.public] = pair.token([pair.export])
    store.replace(tuple(pair.world.kept.items()))
    server.log.clear()

    server.turn(SecurityChanged(server.broker.options.security))

    taken = [line.text for line in server.log if line.text.startswith("Updating account claims")]
    assert [pair.exporter.public in text for text in taken] == [True]
    pair.publish(server)
    assert client.receive() == b"MSG x.a 1 1\r\n!\r\n"
