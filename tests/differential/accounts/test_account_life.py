"""An account is created, limited, changed, expired, deleted, purged and pushed again, on refjs as on nats-server."""

from collections.abc import Callable
from contextlib import ExitStack, closing

import pytest

from refjs.testing.cluster import ClusterProcesses, free_ports
from refjs.testing.identities import JETSTREAM, user_key, user_token
from refjs.testing.peer import RealServer, ServerProcess
from tests.differential.accounts.account_life import SETUPS, Setup, deploy_both, draw_life, find_first_difference
from tests.differential.layouts.forked import ForkedServer
from tests.support.session import Session
from tests.support.token_cluster import FULL, Realm, TokenCluster
from tests.support.waiting import eventually, until

pytestmark = [pytest.mark.peer("2.15.4"), pytest.mark.long]
Kind = Callable[..., ServerProcess]
BOTH = pytest.mark.parametrize("kind", [ForkedServer, RealServer])


@pytest.mark.req("EVT-REQ-007")
@BOTH
def test_purge_of_a_deleted_account_removes_its_messages(kind: Kind) -> None:
    """No file holds the message after the purge, and the account has no stream after it is pushed again."""
    realm, user = Realm(), user_key()
    account = realm.account()
    with kind(config=realm.config(FULL)) as server:
        system = Session(server.port, user, jwt=user_token(user, realm.system))
        client = Session(server.port, user, jwt=user_token(user, account))
        assert "error" not in client.json("$JS.API.STREAM.CREATE.S", {"name": "S"})
        assert client.json("S", "a tenant's secret")["seq"] == 1
        assert system.ask("$SYS.REQ.CLAIMS.DELETE", realm.deletion(account))
        assert system.json(f"$JS.API.ACCOUNT.PURGE.{account.public}")["initiated"]

        files = [path for path in server.store_dir.rglob("*") if path.is_file()]
        assert not [path for path in files if b"a tenant's secret" in path.read_bytes()]
        assert system.ask("$SYS.REQ.CLAIMS.UPDATE", realm.jwt(account))
        again = Session(server.port, user, jwt=user_token(user, account))
        assert again.json("$JS.API.STREAM.NAMES")["total"] == 0
        for each in (system, client, again):
            each.close()


@pytest.mark.req("CLU-ACC-004")
@BOTH
def test_consumer_counts_in_the_tier_of_its_own_replica_count(kind: Kind) -> None:
    """An R3 stream takes three R1 consumers and one R3 consumer, but no further one of either, and none with R2."""
    realm = Realm()
    tiers = {"R1": {**JETSTREAM, "consumer": 3}, "R3": {**JETSTREAM, "consumer": 1}}
    account = realm.account({**dict.fromkeys(JETSTREAM, 0), "tiered_limits": tiers})
    with TokenCluster(kind, realm.config("MEMORY"), jetstream=True) as cluster:
        client = cluster.login("n1", account)
        stream = {"name": "S", "num_replicas": 3}
        until(lambda: "config" in client.json("$JS.API.STREAM.CREATE.S", stream, 2), "the stream exists", 60)

        def create(name: str, replicas: int) -> object:
            body = {"stream_name": "S", "config": {"durable_name": name, "num_replicas": replicas}}
            answer = client.json(f"$JS.API.CONSUMER.CREATE.S.{name}", body, 30)
            return "created" if "config" in answer else answer["error"]["err_code"]

        answers = [create(name, replicas) for name, replicas in zip("ABCDEFG", (1, 1, 3, 1, 1, 0, 2), strict=True)]
        assert answers == ["created"] * 4 + [10026, 10026, 10120]


@pytest.mark.req("CLU-ACC-004", "CFG-JS-003")
@BOTH
def test_lowered_limits_apply_to_existing_streams(kind: Kind) -> None:
    """A repeated create fails if the other streams fill the limit, and a stream without a tier stores nothing."""
    realm, user, no_limits = Realm(), user_key(), dict.fromkeys(JETSTREAM, 0)
    account = realm.account({**no_limits, "tiered_limits": {"R1": JETSTREAM}})
    with kind(config=realm.config(FULL)) as server, ExitStack() as stack:
        system, client = (
            stack.enter_context(closing(Session(server.port, user, jwt=user_token(user, each))))
            for each in (realm.system, account)
        )
        for name in "ST":
            assert "config" in client.json(f"$JS.API.STREAM.CREATE.{name}", {"name": name}, 30)

        def push(tier: str, **limits: int) -> None:
            jwt = realm.jwt(account, {**no_limits, "tiered_limits": {tier: JETSTREAM | limits}})
            assert system.ask("$SYS.REQ.CLAIMS.UPDATE", jwt, seconds=30)

        push("R1", streams=1)
        assert client.json("$JS.API.STREAM.CREATE.S", {"name": "S"}, 30)["error"]["err_code"] == 10027
        push("R3")
        assert client.json("S", "message", 30)["error"]["err_code"] == 10120


@pytest.mark.req("STR-API-012", "LEAF-PRM-004")
@BOTH
def test_leaf_node_serves_the_api_through_every_hub_server(kind: Kind) -> None:
    """Each hub server leaves the request to the leaf node, even if the meta leader has no leaf node connection."""
    common = 'default_js_domain {A: ""}\naccounts { $SYS {users: [{user: s, password: s}]}, A {%s} }\n'
    users = "users: [{user: a, password: a}]"
    ports = dict(zip(("n1", "n2", "n3"), free_ports(3), strict=True))

    def make_hub(*flags: str, config: str, **options: object) -> ServerProcess:
        listener = f'leafnodes {{listen: "127.0.0.1:{ports[flags[1]]}", no_advertise: true}}'
        return kind(*flags, config=config + listener, **options)

    with ExitStack() as stack:
        hub = stack.enter_context(ClusterProcesses(make_hub, config=common % users)).servers
        system = Session(hub["n1"].port, user="s", **{"pass": "s"})  # type: ignore[arg-type]
        stack.callback(system.close)
        leader = eventually(
            lambda: system.json("$SYS.REQ.SERVER.PING.JSZ").get("data", {}).get("meta_cluster", {}).get("leader")
        )
        port = next(port for name, port in ports.items() if name != leader)
        remote = f'leafnodes {{remotes: [{{url: "nats://a:a@127.0.0.1:{port}", account: A}}]}}'
        stack.enter_context(kind(config=common % f"{users}, jetstream: enabled" + remote))
        for server in hub.values():
            client = Session(server.port, user="a", **{"pass": "a"})  # type: ignore[arg-type]
            stack.callback(client.close)
            until(lambda: "limits" in client.json("$JS.API.INFO", seconds=1), "the leaf node answers", 15)  # noqa: B023
            replies = client.ask("$JS.API.STREAM.NAMES", count=2, seconds=0.3) or client.ask("$JS.API.STREAM.NAMES")
            assert [b'"total":0' in each and b"error" not in each for each in replies] == [True]


@pytest.mark.req("EVT-REQ-007", "CLU-MET-008")
@pytest.mark.parametrize("setup", [each for each in SETUPS if each.size == 1], ids=str)
def test_generated_lives_agree_with_nats_server(setup: Setup) -> None:
    """Every step has the same result, and no file holds a purged account's data. ``make search`` adds clusters."""
    with deploy_both(ForkedServer, RealServer, setup) as deployments:
        for seed in range(3):
            life = draw_life(setup, seed)
            assert find_first_difference(deployments, life) is None, life
