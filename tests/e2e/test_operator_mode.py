"""Operator mode and auth callout as the official client sees them, on both refjs and nats-server."""

import asyncio
import json
import signal
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

import nats
import pytest
from nats.aio.client import Client
from nats.aio.msg import Msg

from refjs.core.account.claims.jwt import decode_base64url
from refjs.core.types.units import SECOND
from refjs.testing.identities import (
    account_key,
    account_token,
    token,
    user_key,
    user_token,
)
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from tests.differential.accounts.operator_cases import shows
from tests.differential.accounts.security_play import Real
from tests.e2e.realm import Realm
from tests.support.waiting import flush_commands

SERVERS = [
    pytest.param(RefjsServer, id="refjs"),
    pytest.param(RealServer, id="nats-server", marks=pytest.mark.peer),
]
Start = Callable[..., ServerProcess]


async def connect(server: ServerProcess, **options: object) -> Client:
    """Connect without automatic reconnection."""
    return await nats.connect(server.url, allow_reconnect=False, connect_timeout=30, **options)


async def is_refused(server: ServerProcess, *, creds: str | None = None, user: str | None = None) -> bool:
    """Return whether the server rejects the official client. The client is closed afterwards."""
    client = Client()
    try:
        await client.connect(
            server.url,
            allow_reconnect=False,
            connect_timeout=30,
            error_cb=ignore,
            user_credentials=creds,
            user=user,
            password=user,
        )
    except nats.errors.Error:
        return True
    finally:
        await client.close()
    return False


async def ignore(_error: Exception) -> None:
    """Ignore an expected error."""


@pytest.mark.req("PRO-AUT-004", "PRO-AUT-010", "CFG-TOP-008")
@pytest.mark.parametrize("start", SERVERS)
def test_creds_of_a_known_account_log_in_and_others_are_rejected(start: Start, tmp_path: Path) -> None:
    """A user's credentials give access to its account and JetStream. Those of an unknown account are rejected."""

    async def run(server: ServerProcess) -> None:
        client = await connect(server, user_credentials=realm.credentials(tmp_path / "u.creds", realm.account))
        js = client.jetstream()
        await js.add_stream(name="S", subjects=["s"])
        assert (await js.publish("s", b"x")).seq == 1
        await client.close()
        assert await is_refused(server, creds=realm.credentials(tmp_path / "x.creds", account_key()))

    realm = Realm()
    with start(config=realm.config("MEMORY")) as server:
        asyncio.run(run(server))
        server.restart()  # The account's streams are recovered before any of its clients connects.
        asyncio.run(look(server, realm, tmp_path))


async def look(server: ServerProcess, realm: Realm, tmp_path: Path) -> None:
    """Check that the stream still exists."""
    client = await connect(server, user_credentials=realm.credentials(tmp_path / "v.creds", realm.account))
    assert (await client.jetstream().stream_info("S")).state.messages == 1
    await client.close()


@pytest.mark.req("CFG-TOP-013", "EVT-REQ-006")
@pytest.mark.parametrize("start", SERVERS)
@pytest.mark.parametrize(("kind", "updated"), [("full", "jwt updated"), ("cache", "jwt updated cache")])
@pytest.mark.long
def test_system_account_bootstraps_an_empty_resolver_directory(
    start: Start, kind: str, updated: str, tmp_path: Path
) -> None:
    """A server with an empty JWT directory admits a user of the system account, which pushes the first claims."""
    realm = Realm()
    text = account_token(realm.system, realm.operator, name="SYS")

    async def push(server: ServerProcess) -> None:
        assert await is_refused(server, creds=realm.credentials(tmp_path / "a.creds", realm.account))
        system = await connect(server, user_credentials=realm.credentials(tmp_path / "s.creds", realm.system))
        answer = json.loads((await system.request("$SYS.REQ.CLAIMS.UPDATE", text.encode(), timeout=30)).data)
        assert answer["data"] == {"account": realm.system.public, "code": 200, "message": updated}
        assert json.loads((await system.request("$SYS.REQ.SERVER.PING", timeout=30)).data)["server"]
        await system.close()

    config = f"""
        operator: {realm.claimed}
        system_account: {realm.system.public}
        resolver: {{ type: {kind}, dir: "{tmp_path / "jwt"}", timeout: "100ms" }}"""
    with start(config=config, jetstream=False) as server:
        assert "[INF] Using bootstrapping system account" in server.log
        asyncio.run(push(server))
        server.restart()
        assert "bootstrapping" not in server.log
    assert (tmp_path / "jwt" / f"{realm.system.public}.jwt").read_text() == text


@pytest.mark.req("PRO-AUT-015", "EVT-REQ-006", "CFG-TOP-008")
@pytest.mark.parametrize("start", SERVERS)
def test_an_account_is_pushed_and_survives_a_restart(start: Start, tmp_path: Path) -> None:
    """An account that is pushed to a directory resolver admits its users immediately and after a restart."""
    realm, pushed = Realm(), account_key()
    text = account_token(pushed, realm.operator, name="P")

    async def push(server: ServerProcess) -> None:
        system = await connect(server, user_credentials=realm.credentials(tmp_path / "s.creds", realm.system))
        answer = json.loads((await system.request("$SYS.REQ.CLAIMS.UPDATE", text.encode(), timeout=30)).data)
        assert answer["data"] == {"account": pushed.public, "code": 200, "message": "jwt updated"}
        await system.close()

    async def enter(server: ServerProcess) -> None:
        client = await connect(server, user_credentials=realm.credentials(tmp_path / "p.creds", pushed))
        await flush_commands(client)
        await client.close()

    resolver = f'{{ type: full, dir: "{tmp_path / "jwt"}", allow_delete: true, interval: "2m" }}'
    with start(config=realm.config(resolver)) as server:
        asyncio.run(push(server))
        asyncio.run(enter(server))
        server.restart()
        asyncio.run(enter(server))


@pytest.mark.req("PRO-AUT-006", "CFG-TOP-003")
@pytest.mark.parametrize("start", SERVERS)
def test_auth_callout_admits_or_rejects_users_and_sets_permissions(start: Start) -> None:
    """A callout service admits users by name, and assigns their account and permissions."""
    issuer = account_key()
    config = f"""
        accounts {{
            AUTH: {{ users: [ {{ user: auth, password: p }} ] }}
            APP: {{ }}
        }}
        authorization {{
            auth_callout {{ issuer: {issuer.public}, account: AUTH, auth_users: [ auth ] }}
        }}"""

    async def decide(message: Msg) -> None:
        request = json.loads(decode_base64url(message.data.decode().split(".")[1]))["nats"]
        body: dict[str, object] = {"error": "who are you?"}
        if request["connect_opts"].get("user") == "ann":
            user: dict[str, object] = {"pub": {"deny": ["no"]}, "sub": {}, "subs": -1, "data": -1, "payload": -1}
            user.update(name="ann", claims={"aud": "APP"})
            body = {"jwt": token("user", request["user_nkey"], issuer, user)}
        claims = {"aud": request["server_id"]["id"]}
        answer = token("authorization_response", request["user_nkey"], issuer, {**body, "claims": claims})
        await message.respond(answer.encode())

    async def run(server: ServerProcess) -> None:
        service = await connect(server, user="auth", password="p")
        await service.subscribe("$SYS.REQ.USER.AUTH", cb=decide)
        await flush_commands(service)
        errors: list[Exception] = []

        async def note(error: Exception) -> None:
            errors.append(error)

        ann = await connect(server, user="ann", password="x", error_cb=note)
        inbox = await ann.subscribe("yes")
        await ann.publish("no", b"")
        await ann.publish("yes", b"")
        await inbox.next_msg(5)
        assert "permissions violation for publish" in str(errors[0]).lower()
        assert await is_refused(server, user="bob")
        await ann.close()
        await service.close()

    with start(config=config, jetstream=False) as server:
        asyncio.run(run(server))


@pytest.mark.req("PRO-AUT-015", "CFG-RLD-002")
@pytest.mark.parametrize("start", SERVERS)
def test_reloaded_preload_claims_disconnect_revoked_users(start: Start) -> None:
    """Preloaded claims apply from the reload on. Revoked users are disconnected, and other users stay."""
    realm, revoked, kept = Realm(), user_key(), user_key()
    with start(config=realm.config("MEMORY"), jetstream=False) as server:
        ends = {key: Real(server.port) for key in (revoked, kept)}
        for key, end in ends.items():
            assert end.exchange(shows(user_token(key, realm.account), key)(end.nonce)) == b"PONG\r\n"
        new = realm.config("MEMORY", revocations={revoked.public: int(time.time()) + 60})
        (server.home / "server.conf").write_text(new)
        server.send_signal(signal.SIGHUP)
        assert server.wait_for_log("Reloaded server configuration")
        assert ends[revoked].exchange(b"") == b"-ERR 'User Authentication Revoked'\r\n"
        assert ends[kept].exchange(b"") == b"PONG\r\n"
        for end in ends.values():
            end.close()


def page(server: ServerProcess, path: str) -> dict[str, Any]:
    """Return a monitoring page."""
    with urllib.request.urlopen(server.monitor_url + path) as answer:
        found: dict[str, Any] = json.loads(answer.read())
        return found


@pytest.mark.req("EVT-MON-003", "EVT-MON-002", "EVT-REQ-005", "PRO-ACC-009")
@pytest.mark.parametrize("start", SERVERS)
def test_monitoring_shows_jwt_keys_names_and_tags(start: Start) -> None:
    """Monitoring pages and responses show keys and JWTs, together with the names of their users and accounts."""
    realm, key, signer = Realm(), user_key(), account_key()
    config = realm.config("MEMORY", tags=["t:1"], signing_keys=[signer.public])
    ends = int(time.time()) + 1000
    text = user_token(
        key, signer, name="bob", tags=["x:y"], issuer_account=realm.account.public, claims={"exp": ends}, subs=9
    )
    with start("-m", "-1", config=config) as server:
        end = Real(server.port)
        end.exchange(shows(text, key)(end.nonce) + b"SUB in 1\r\n")
        info = json.loads(end.ask(b"PUB $SYS.REQ.USER.INFO in 0\r\n\r\n").partition(b"\r\n")[2])["data"]
        assert info.pop("expires") % SECOND == 0
        account = realm.account.public
        assert info == {"user": key.public, "account": account, "account_name": "A", "user_name": "bob"}
        client = page(server, "/connz?auth=1")["connections"][0]
        expected = {
            "authorized_user": key.public,
            "account": account,
            "jwt": text,
            "issuer_key": signer.public,
            "name_tag": "A",
            "tags": ["x:y"],
        }
        assert {name: client.get(name) for name in expected} == expected
        detail = page(server, f"/accountz?acc={account}")["account_detail"]
        expected = {"account_name": account, "issuer_key": realm.operator.public, "name_tag": "A", "tags": ["t:1"]}
        assert {name: detail.get(name) for name in expected} == expected
        assert detail["jwt"] in config
        streams = page(server, "/jsz?accounts=1")["account_details"][0]
        assert (streams["name"], streams["id"]) == ("A", account)
        figures = page(server, "/varz")
        assert figures["trusted_operators_jwt"] == [realm.claimed]
        assert figures["trusted_operators_claim"][0]["sub"] == realm.operator.public
        assert figures["system_account"] == realm.system.public
        end.close()
