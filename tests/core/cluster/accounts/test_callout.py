"""An auth callout service on one server decides the logins on all servers."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from refjs.configuration.options import ResolverKind
from refjs.core.account.claims.jwt import jwt_payload_json
from refjs.core.account.config import AccountConfig, CalloutConfig, SecurityConfig, UserConfig
from refjs.core.account.external_services import ExternalServices
from refjs.server.identity import ServerKeys
from refjs.testing.identities import Key, user_key, user_token
from tests.core.broker.callout_service import ISSUER, Body, response, user_of
from tests.core.cluster.accounts.operator_net import TRAVEL, OperatorNet, User
from tests.support.cluster_net import ClusterNet, cluster


def admit(net: ClusterNet, service: User, signer: Key, user: Callable[[Body], str]) -> Body:
    """Answer the request that is on its way to ``service``, and return the request."""
    net.run(TRAVEL)
    message = service.messages.pop()
    request: Body = json.loads(jwt_payload_json(message.payload.decode()))
    service.pub(message.reply.decode(), response(request, signer, jwt=user(request)))
    return request


@pytest.mark.req("PRO-AUT-006", "CLU-ACC-001")
def test_a_configured_service_admits_clients_of_another_server() -> None:
    """The first request of a server is answered too, and it carries the server's cluster and tags."""
    accounts = (AccountConfig("AUTH", users=(UserConfig("auth", "p"),)), AccountConfig("APP"))
    security = SecurityConfig(accounts, callout=CalloutConfig(ISSUER.public, "AUTH", ("auth",)), server_tags=("a",))
    net = cluster(security=security, outside=lambda _: ExternalServices(identity=ServerKeys()))
    service = User(net, "n1", user="auth", **{"pass": "p"})
    service.sub("$SYS.REQ.USER.AUTH")
    net.run(TRAVEL)

    client = User(net, "n2", user="bob")
    server = admit(net, service, ISSUER, user_of)["nats"]["server_id"]

    assert client.decided().is_in
    assert (server["name"], server["cluster"], server["tags"]) == ("n2", "test", ["a"])


@pytest.mark.req("PRO-AUT-006", "PRO-AUT-015", "PRO-AUT-021")
def test_account_callout_admits_clients_of_a_cache_resolver_server(tmp_path: Path) -> None:
    """The server fetches the assigned account, the client can use JetStream at once, and a revocation closes it."""
    site, key = OperatorNet(tmp_path, ResolverKind.FULL, ResolverKind.CACHE, ResolverKind.FULL), user_key()
    target = site.account()
    auth = site.account(authorization={"auth_users": [key.public], "allowed_accounts": [target.public]})
    net = site.start()
    net.crown("n3")
    service = User(net, "n1", jwt=user_token(key, auth, bearer_token=True)).decided()
    service.sub("$SYS.REQ.USER.AUTH")
    net.run(TRAVEL)

    client = User(net, "n2", jwt=user_token(user_key(), auth, bearer_token=True))
    request = admit(net, service, auth, lambda request: user_of(request, target))

    assert client.decided().api("INFO")["streams"] == 0
    site.push(site.jwt(target, revocations={request["nats"]["user_nkey"]: 1 << 40}))
    assert client.error == "User Authentication Revoked"
