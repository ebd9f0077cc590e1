"""Three real servers in operator mode share accounts, JWTs and limits, on refjs as on nats-server."""

import pytest

from refjs.testing.identities import account_key
from refjs.testing.peer import RealServer, RefjsServer
from tests.support.token_cluster import FULL, Realm, TokenCluster
from tests.support.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.peer("2.15.4")]
Kind = type[RealServer] | type[RefjsServer]
BOTH = pytest.mark.parametrize("kind", [RefjsServer, RealServer])
UPDATE = "$SYS.REQ.CLAIMS.UPDATE"


@pytest.mark.req("PRO-AUT-021")
@BOTH
def test_restarted_server_catches_up_on_account_changes(kind: Kind) -> None:
    """The restarted server admits the account that was added, and rejects those that were closed and deleted."""
    realm = Realm()
    closed, deleted, added = realm.account(), realm.account(), account_key()
    with TokenCluster(kind, realm.config(FULL)) as cluster:
        system = cluster.login("n1", realm.system)
        cluster.await_routes(system)
        cluster.servers["n3"].stop()
        assert len(system.ask(UPDATE, realm.jwt(added), 2)) == 2
        assert len(system.ask(UPDATE, realm.jwt(closed, {"conn": 0}), 2)) == 2
        assert len(system.ask("$SYS.REQ.CLAIMS.DELETE", realm.deletion(deleted), 2)) == 2
        cluster.servers["n3"].start()

        def admitted(server: str) -> list[bool]:
            return [cluster.admits(server, each) for each in (added, closed, deleted)]

        # nats-server restores the deleted account on n1 if a client asks for it there before n3 has caught up.
        assert eventually(lambda: admitted("n3"), lambda seen: seen == [True, False, False]) == [True, False, False]
        assert admitted("n1") == [True, False, False]


@pytest.mark.req("PRO-AUT-021")
@pytest.mark.parametrize("jetstream", [False, True], ids=["core", "jetstream"])
@BOTH
def test_server_that_restarts_alone_uses_outdated_jwts_only_on_nats_server(kind: Kind, *, jetstream: bool) -> None:
    """refjs admits only a local client of the system account, until a second server has started."""
    realm = Realm()
    closed, other = realm.account(), realm.account()
    with TokenCluster(kind, realm.config(FULL), jetstream=jetstream) as cluster:
        system = cluster.login("n1", realm.system)
        cluster.await_routes(system)
        cluster.servers["n3"].stop()
        assert len(system.ask(UPDATE, realm.jwt(closed, {"conn": 0}), 2)) == 2
        cluster.servers["n1"].stop()
        cluster.servers["n2"].stop()
        cluster.servers["n3"].start()

        assert [cluster.admits("n3", each) for each in (closed, realm.system)] == [kind is RealServer, True]
        cluster.servers["n2"].start()
        assert eventually(lambda: cluster.admits("n3", other) and not cluster.admits("n3", closed))


@pytest.mark.req("CLU-ACC-001", "CLU-ACC-002", "CLU-ACC-003")
@BOTH
def test_account_limits_apply_to_the_whole_cluster(kind: Kind) -> None:
    """Connections and stored bytes on one server count on the others, and every replica reserves space."""
    realm = Realm()
    account = realm.account({"conn": 2, "disk_storage": 3_000})
    with TokenCluster(kind, realm.config("MEMORY"), jetstream=True) as cluster:
        cluster.await_routes(cluster.login("n1", realm.system))
        client, _ = cluster.login("n1", account), cluster.login("n2", account)
        assert eventually(lambda: "limits" in client.json("$JS.API.INFO", seconds=1))
        assert cluster.login("n3", account).errors == ["maximum account active connections exceeded"]

        def create(name: str, **config: int) -> object:
            return client.json(f"$JS.API.STREAM.CREATE.{name}", {"name": name, **config}, 30).get("error")

        assert "10047" in str(create("BIG", max_bytes=2_000, num_replicas=3))
        assert [create(name) for name in "ABCD"] == [None] * 4
        assert sum("error" not in client.json("A", "x" * 67, 30) for _ in range(35)) == 30
        assert create("R", max_bytes=900, num_replicas=3) is None
        assert client.json("$JS.API.INFO")["reserved_storage"] == 2_700
        for name in "BCD":
            assert eventually(lambda name=name: "error" in client.json(name, "x" * 67), seconds=10)  # type: ignore[misc]
            assert client.json(f"$JS.API.STREAM.INFO.{name}")["state"]["messages"] < 30
