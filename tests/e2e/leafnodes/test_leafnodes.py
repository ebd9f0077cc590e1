"""Leaf nodes work with every combination of refjs and nats-server as the hub and the leaf."""

import asyncio
import json
from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import permutations
from pathlib import Path

import bcrypt
import pytest
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.errors import NoRespondersError
from nats.errors import TimeoutError as NatsTimeoutError
from nats.js.api import ConsumerConfig

from refjs.core.account.claims.jwt import decode_base64url
from refjs.testing.cluster import free_ports
from refjs.testing.identities import user_key
from refjs.testing.peer import ServerProcess
from tests.core.broker.callout_service import ISSUER, response, user_of
from tests.e2e import conftest
from tests.e2e.leafnodes.hub_and_leaf import KINDS, UP, Pair, opened
from tests.e2e.realm import Realm
from tests.server.reloads.peers import Peer
from tests.support.certificates import Authority
from tests.support.leafnode_sides import SECONDS, Kind, Side, answer, asked, connected
from tests.support.waiting import flush_commands, until_async


@pytest.fixture(scope="module", params=KINDS, name="pair")
def _pair(request: pytest.FixtureRequest) -> Iterator[Pair]:
    """Yield a hub and a leaf that are shared by all scenarios of their kinds."""
    yield from opened(request.param)


@pytest.mark.req("LEAF-INT-001", "LEAF-MSG-001", "LEAF-OPS-003", "LEAF-CON-002", "LEAF-CON-003", "LEAF-CON-004")
def test_requests_are_answered_across_the_link(pair: Pair) -> None:
    """A responder on either side receives requests, with their headers, from the other side."""

    async def scenario(hub: Client, leaf: Client) -> None:
        for number, (here, there) in enumerate(permutations((hub, leaf))):
            await answer(there, f"svc.{number}", b"answer to ")
            assert await asked(here, f"svc.{number}", b"me") == b"answer to me"

    pair.play(scenario)


@pytest.mark.req("LEAF-MSG-002", "LEAF-OPS-002")
def test_a_queue_group_spans_the_link_and_prefers_its_own_side(pair: Pair) -> None:
    """Each request is answered once: by a local member if there is one, and otherwise by one across the link."""

    async def scenario(hub: Client, leaf: Client) -> None:
        for number, (here, there) in enumerate(permutations((hub, leaf))):
            subject = f"work.{number}"
            await answer(there, subject, b"far", "workers")
            assert await asked(here, subject) == b"far"
            await answer(here, subject, b"near", "workers")
            assert {await asked(here, subject) for _ in range(20)} == {b"near"}

    pair.play(scenario)


@pytest.mark.req("LEAF-MSG-004")
def test_request_without_subscribers_gets_no_responders(pair: Pair) -> None:
    """Both sides know that there are no responders anywhere."""

    async def scenario(hub: Client, leaf: Client) -> None:
        for client in (hub, leaf):
            with pytest.raises(NoRespondersError):
                await client.request("nobody", b"", timeout=SECONDS)

    pair.play(scenario)


async def stored(client: Client, subject: str, body: bytes) -> bytes:
    """Return the ack of a message, published again until a stream of the other side takes it."""
    got: list[bytes] = []

    async def publish() -> bool:
        try:
            got.append((await client.request(subject, body, timeout=1)).data)
        except NoRespondersError, NatsTimeoutError:
            return False
        return True

    await until_async(publish, seconds=30)
    return got[0]


async def use_jetstream(client: Client, domain: str) -> None:
    """Publish, consume and acknowledge in the domain of the other side, and write to a bucket there."""
    js = client.jetstream(domain=domain)
    await asked(client, f"$JS.{domain}.API.INFO")
    await js.add_stream(name=f"S-{domain}", subjects=[f"s.{domain}"])
    ack = await stored(client, f"s.{domain}", b"first")
    assert ack == f'{{"stream":"S-{domain}","domain":"{domain}","seq":1}}'.encode()
    consumer = await js.pull_subscribe(f"s.{domain}", "C", config=ConsumerConfig(ack_wait=5))
    message = (await consumer.fetch(1, timeout=30))[0]
    assert (message.subject, message.data) == (f"s.{domain}", b"first")
    await message.ack_sync(timeout=30)
    assert (await js.consumer_info(f"S-{domain}", "C")).num_ack_pending == 0
    bucket = await js.create_key_value(bucket=f"B-{domain}")
    await stored(client, f"$JS.{domain}.API.$KV.B-{domain}.key", b"value")
    assert (await bucket.get("key")).value == b"value"


@pytest.mark.req("LEAF-DOM-001", "LEAF-MSG-003", "LEAF-PRM-004", "CLU-DOM-001")
def test_jetstream_is_reached_through_its_domain(pair: Pair) -> None:
    """The streams, consumers and buckets of each side serve the clients of the other side."""

    async def scenario(hub: Client, leaf: Client) -> None:
        await use_jetstream(leaf, "hub")
        assert (await hub.jetstream().account_info()).streams == 2
        assert (await leaf.jetstream().account_info()).streams == 0
        await use_jetstream(hub, "leaf")

    pair.play(scenario)


@pytest.mark.req("LEAF-RMT-001", "LEAF-RMT-002")
@pytest.mark.parametrize("kinds", KINDS)
def test_leaf_reconnects_after_a_hub_restart(kinds: tuple[Kind, Kind]) -> None:
    """After a restart of the hub, both sides learn each other's interest again."""

    async def after(pair: Pair) -> None:
        async with connected(pair.leaf) as leaf:
            await answer(leaf, "svc", b"still ")
            async with connected(pair.hub) as hub:
                assert await asked(hub, "svc", b"here") == b"still here"
            pair.hub.restart()
            async with connected(pair.hub) as hub:
                assert await asked(hub, "svc", b"here") == b"still here"

    for pair in opened(kinds):
        asyncio.run(asyncio.wait_for(after(pair), 2 * SECONDS))


LIMITED = """
server_name: hub
leafnodes: {listen: "127.0.0.1:-1"}
accounts: {B: {users: [
    {user: all, password: all},
    {user: leaf, password: pw, permissions: {
        publish: {allow: ["pub.>", "_INBOX.>"], deny: "pub.no"}, subscribe: ["sub.>", "_INBOX.>"]
    }}
]}}
"""


@pytest.mark.req("LEAF-PRM-001", "LEAF-PRM-002", "LEAF-PRM-003", "LEAF-AUT-001")
@pytest.mark.parametrize("kinds", KINDS)
def test_user_permissions_and_deny_lists_filter_the_link(kinds: tuple[Kind, Kind]) -> None:
    """A subject does not cross if the leaf's user lacks permission or the remote denies it. Other subjects do."""
    remote = '{url: "nats-leaf://leaf:pw@127.0.0.1:PORT", deny_imports: "sub.denied", deny_exports: "pub.denied"}'

    async def scenario(hub: Client, leaf: Client) -> None:
        at_hub, at_leaf = await hub.subscribe(">"), await leaf.subscribe(">")
        await flush_commands(hub)
        await flush_commands(leaf)
        await answer(hub, "pub.up", b"hub")
        await answer(leaf, "sub.down", b"leaf")
        assert await asked(leaf, "pub.up") == b"hub"
        for subject in ("sub.denied", "other.hub", "sub.last"):
            await hub.publish(subject)
        for subject in ("pub.no", "pub.denied", "other.leaf", "pub.last"):
            await leaf.publish(subject)
        for subscription, last, unseen in (
            (at_hub, "pub.last", {"pub.no", "pub.denied", "other.leaf"}),
            (at_leaf, "sub.last", {"sub.denied", "other.hub"}),
        ):
            seen: set[str] = set()
            while last not in seen:
                seen.add((await subscription.next_msg(SECONDS)).subject)
            assert not seen & unseen

    for pair in opened(kinds, LIMITED, f"server_name: leaf\nleafnodes: {{remotes: [{remote}]}}"):
        pair.play(scenario, user="all", password="all")
        assert "Leafnode connection closed" not in pair.hub.log


@pytest.mark.req("LEAF-AUT-001", "LEAF-CON-005")
@pytest.mark.parametrize("kinds", KINDS)
def test_wrong_credentials_are_refused(kinds: tuple[Kind, Kind]) -> None:
    """The leaf logs the hub's error."""
    leaf = 'server_name: leaf\nleafnodes: {remotes: [{url: "nats-leaf://leaf:bad@127.0.0.1:PORT"}]}'
    with kinds[0](LIMITED) as hub, kinds[1](leaf.replace("PORT", str(hub.leaf_port))) as below:
        assert below.logs("Leafnode Error 'Authorization Violation'"), below.log
        assert UP not in hub.log


@pytest.mark.req("LEAF-CON-002", "PRO-AUT-003")
@pytest.mark.parametrize("kinds", KINDS)
def test_leaf_authenticates_with_an_nkey(kinds: tuple[Kind, Kind]) -> None:
    """The leaf signs the hub's nonce with the key that the remote names."""
    key = user_key()
    hub = f'server_name: hub\nleafnodes: {{listen: "127.0.0.1:-1"}}\nauthorization: {{users: [{{nkey: {key.public}}}]}}'
    leaf = f'server_name: leaf\nleafnodes: {{remotes: [{{url: "nats-leaf://127.0.0.1:PORT", nkey: {key.seed}}}]}}'
    for pair in opened(kinds, hub, leaf):
        assert "Leafnode connection closed" not in pair.hub.log


@pytest.mark.req("LEAF-LOP-001")
@pytest.mark.parametrize("kinds", KINDS)
def test_leaf_loop_is_detected_and_logged(kinds: tuple[Kind, Kind]) -> None:
    """If the leaf connections of three servers form a loop, one of the servers detects and logs it."""
    listening = 'leafnodes: {listen: "127.0.0.1:-1"'
    with kinds[0](f"server_name: first\n{listening}}}") as one:
        to_one = f'{{url: "nats-leaf://127.0.0.1:{one.leaf_port}"}}'
        with kinds[1](f"server_name: second\n{listening}, remotes: [{to_one}]}}") as two:
            assert two.logs(UP)
            to_two = f'{{url: "nats-leaf://127.0.0.1:{two.leaf_port}"}}'
            with kinds[1](f"server_name: third\nleafnodes: {{remotes: [{to_one}, {to_two}]}}") as below:
                reported = 'Loop detected for leafnode account="$G". Delaying attempt to reconnect for 30s'
                assert any(side.logs(reported) for side in (below, one, two)), one.log + two.log + below.log


@pytest.mark.req("LEAF-CON-001", "PRO-AUT-012")
@pytest.mark.parametrize("first", [False, True], ids=["after-info", "handshake-first"])
@pytest.mark.parametrize("kinds", KINDS)
def test_link_works_over_mutual_tls(kinds: tuple[Kind, Kind], tmp_path: Path, *, first: bool) -> None:
    """The leaf and the hub verify each other's certificates, and messages cross the link."""
    authority = Authority(tmp_path)
    server, client = authority.server(), authority.client()
    files = f'ca_file: "{authority.ca_file}", handshake_first: {str(first).lower()}'
    own, theirs = (f'cert_file: "{pair.cert_file}", key_file: "{pair.key_file}", {files}' for pair in (server, client))
    hub = f'server_name: hub\nleafnodes: {{listen: "127.0.0.1:-1", tls: {{verify: true, {own}}}}}'
    leaf = f'server_name: leaf\nleafnodes: {{remotes: [{{url: "nats-leaf://127.0.0.1:PORT", tls: {{{theirs}}}}}]}}'

    async def scenario(hub: Client, leaf: Client) -> None:
        await answer(hub, "svc", b"secret ")
        assert await asked(leaf, "svc", b"x") == b"secret x"

    for pair in opened(kinds, hub, leaf):
        pair.play(scenario)


@pytest.mark.req("LEAF-CON-009")
@pytest.mark.parametrize("kinds", KINDS)
def test_leaf_connects_over_websocket(kinds: tuple[Kind, Kind]) -> None:
    """A link through the hub's WebSocket listener works like any other."""
    hub = 'server_name: hub\nwebsocket: {listen: "127.0.0.1:-1", no_tls: true}\nleafnodes: {listen: "127.0.0.1:-1"}'

    async def scenario(hub: Client, leaf: Client) -> None:
        for number, (here, there) in enumerate(permutations((hub, leaf))):
            await answer(there, f"svc.{number}", b"answer to ")
            assert await asked(here, f"svc.{number}", b"x" * 70_000) == b"answer to " + b"x" * 70_000

    with kinds[0](hub) as above:
        remote = f'{{url: "ws://127.0.0.1:{above.websocket_port}"}}'
        with kinds[1](f"server_name: leaf\nleafnodes: {{remotes: [{remote}]}}") as below:
            assert below.logs(UP), below.log
            Pair(above, below).play(scenario)


@pytest.mark.req("LEAF-CON-009", "CFG-WS-001")
@pytest.mark.parametrize("kinds", KINDS)
def test_leaf_connects_over_secure_websocket(kinds: tuple[Kind, Kind], tmp_path: Path) -> None:
    """A ``wss`` remote verifies the hub's WebSocket listener, and messages cross."""
    authority = Authority(tmp_path)
    pair = authority.server()
    tls = f'tls: {{cert_file: "{pair.cert_file}", key_file: "{pair.key_file}"}}'
    hub = f'server_name: hub\nwebsocket: {{listen: "127.0.0.1:-1", {tls}}}\nleafnodes: {{listen: "127.0.0.1:-1"}}'

    async def scenario(hub: Client, leaf: Client) -> None:
        await answer(hub, "svc", b"secret ")
        assert await asked(leaf, "svc", b"x" * 70_000) == b"secret " + b"x" * 70_000

    with kinds[0](hub) as above:
        remote = f'{{url: "wss://127.0.0.1:{above.websocket_port}", tls: {{ca_file: "{authority.ca_file}"}}}}'
        with kinds[1](f"server_name: leaf\nleafnodes: {{remotes: [{remote}]}}") as below:
            assert below.logs(UP), below.log
            Pair(above, below).play(scenario)


@pytest.mark.req("LEAF-AUT-001", "PRO-AUT-002")
@pytest.mark.parametrize("kinds", KINDS)
def test_leaf_authenticates_against_a_bcrypt_password(kinds: tuple[Kind, Kind]) -> None:
    """A hub that has only the hash of a leaf's password admits the leaf."""
    digest = bcrypt.hashpw(b"pw", bcrypt.gensalt(4, prefix=b"2a")).decode()
    user = f'{{user: leaf, password: "{digest}"}}'
    hub = f'server_name: hub\nleafnodes: {{listen: "127.0.0.1:-1", authorization: {{users: [{user}]}}}}'
    leaf = 'server_name: leaf\nleafnodes: {remotes: [{url: "nats-leaf://leaf:pw@127.0.0.1:PORT"}]}'

    async def scenario(hub: Client, leaf: Client) -> None:
        await answer(leaf, "svc", b"from below ")
        assert await asked(hub, "svc", b"x") == b"from below x"

    for pair in opened(kinds, hub, leaf):
        pair.play(scenario)


@pytest.mark.req("LEAF-CON-005")
@pytest.mark.parametrize("kind", conftest.KINDS)
def test_operations_of_a_leaf_wait_for_its_pending_login(kind: Callable[..., ServerProcess]) -> None:
    """A message and a PING directly after CONNECT are served if the password matches its hash, and otherwise not."""
    digest, (port,) = bcrypt.hashpw(b"pw", bcrypt.gensalt(4, prefix=b"2a")).decode(), free_ports(1)
    config = f'authorization: {{user: u, password: "{digest}"}}\nleafnodes: {{listen: "127.0.0.1:{port}"}}'
    with kind(config=config, jetstream=False) as hub, closing(Peer(hub.port)) as client:
        client.exchange(b'CONNECT {"user":"u","pass":"pw","verbose":false}\r\nSUB a 1\r\n')
        for password in (b"no", b"pw"):
            with closing(Peer(port)) as leaf:
                leaf.read_until(b"\r\n")
                lines = leaf.exchange(b'CONNECT {"user":"u","pass":"%b"}\r\nLMSG a 2\r\n%b\r\n' % (password, password))
                assert (b"-ERR 'Authorization Violation'" in lines) == leaf.closed == (password == b"no")
        assert client.exchange() == [b"MSG a 1 2", b"pw"]


@pytest.mark.req("LEAF-CON-002", "PRO-AUT-004")
@pytest.mark.parametrize("kinds", KINDS)
def test_leaf_authenticates_with_a_creds_file_in_operator_mode(kinds: tuple[Kind, Kind], tmp_path: Path) -> None:
    """A hub in operator mode binds a leaf that has a user's JWT and key to that user's account."""
    realm = Realm()
    file = realm.credentials(tmp_path / "leaf.creds", realm.account)
    hub = f'server_name: hub\nleafnodes: {{listen: "127.0.0.1:-1"}}\n{realm.config("MEMORY")}'
    leaf = f'server_name: leaf\nleafnodes: {{remotes: [{{url: "nats-leaf://127.0.0.1:PORT", credentials: "{file}"}}]}}'

    async def scenario(hub: Client, leaf: Client) -> None:
        await answer(hub, "svc", b"answer to ")
        assert await asked(leaf, "svc", b"me") == b"answer to me"

    for pair in opened(kinds, hub, leaf):
        pair.play(scenario, user_credentials=realm.credentials(tmp_path / "hub.creds", realm.account))


@pytest.mark.req("LEAF-AUT-001", "PRO-AUT-006")
@pytest.mark.parametrize("kinds", KINDS)
def test_auth_callout_assigns_a_leaf_to_an_account(kinds: tuple[Kind, Kind]) -> None:
    """If an auth callout is configured, its service chooses the account of a leaf."""
    hub = f"""
        server_name: hub
        leafnodes: {{listen: "127.0.0.1:-1"}}
        accounts: {{AUTH: {{users: [{{user: auth, password: pw}}]}}, APP: {{users: [{{user: app, password: pw}}]}}}}
        authorization: {{auth_callout: {{issuer: {ISSUER.public}, account: AUTH, auth_users: [auth, app]}}}}"""
    leaf = 'server_name: leaf\nleafnodes: {remotes: [{url: "nats-leaf://bob:x@127.0.0.1:PORT"}]}'

    async def scenario(above: Side) -> None:
        async with (
            connected(above, user="auth", password="pw") as service,
            connected(above, user="app", password="pw") as app,
        ):

            async def decide(message: Msg) -> None:
                request = json.loads(decode_base64url(message.data.decode().split(".")[1]))
                await message.respond(response(request, jwt=user_of(request)))

            await service.subscribe("$SYS.REQ.USER.AUTH", cb=decide)
            await flush_commands(service)
            with kinds[1](leaf.replace("PORT", str(above.leaf_port))) as below:
                async with connected(below) as client:
                    await answer(app, "svc", b"answer to ")
                    assert await asked(client, "svc", b"me") == b"answer to me"

    with kinds[0](hub) as above:
        asyncio.run(asyncio.wait_for(scenario(above), 2 * SECONDS))
