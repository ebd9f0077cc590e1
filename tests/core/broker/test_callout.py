"""Auth callout: what the service receives, and which of its responses are accepted."""

import json
from collections.abc import Callable

import pytest

from refjs.core.account.claims.nkey import Role, is_public_key
from refjs.core.account.config import AccountConfig, CalloutConfig, SecurityConfig, UserConfig
from refjs.core.account.external_services import ExternalServices
from refjs.core.broker.monitoring.user_info import user_info_json
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import SECOND
from refjs.server.identity import ServerKeys
from refjs.server.machine.crypto import LibraryCrypto
from refjs.server.machine.zones import KnownZones
from refjs.testing.identities import account_key, account_token, user_key, user_token
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.core.broker.callout_service import ISSUER, Body, Service, request_body, response, user_of
from tests.core.broker.operator_world import NOW, VIOLATION, World, login


def configured(*, xkey: str = "", allowed: tuple[str, ...] = ()) -> tuple[VirtualServer, ServerKeys]:
    """Return a server with the accounts AUTH and APP, and with auth callout to a service in AUTH."""
    security = SecurityConfig(
        accounts=(
            AccountConfig("AUTH", users=(UserConfig("auth", "p"),)),
            AccountConfig("APP", users=(UserConfig("app", "p"),)),
        ),
        callout=CalloutConfig(ISSUER.public, "AUTH", ("auth",), xkey, allowed),
        timeout=SECOND,
    )
    keys = ServerKeys()
    options = BrokerOptions(server_name="S", security=security, jetstream=False)
    return VirtualServer(
        options, crypto=LibraryCrypto(), outside=ExternalServices(identity=keys, zones=KnownZones())
    ), keys


def service(server: VirtualServer, keys: ServerKeys | None = None) -> Service:
    """Connect the callout service."""
    return Service(server, login(server, "", None, user="auth", **{"pass": "p"}), keys)


def ask(server: VirtualServer, **options: object) -> VirtualClient:
    """Connect a client that the callout service must authorize."""
    return login(server, "", None, **{"user": "bob", "pass": "x", **options})


@pytest.mark.req("PRO-AUT-006")
def test_request_describes_server_client_and_connect_options() -> None:
    """A request describes the server, client and CONNECT, is signed by the server and expires at the auth timeout."""
    server, keys = configured()
    decider = service(server)
    client = ask(server, name="n", lang="py", version="1")
    _, request = decider.take()
    body = request_body(request)
    assert (request["aud"], request["iss"], request["sub"]) == (
        "nats-authorization-request",
        keys.public,
        ISSUER.public,
    )
    assert (request["iat"], request["exp"]) == (NOW, NOW + 1)
    assert body["server_id"] == {"name": "S", "host": "0.0.0.0", "id": keys.public, "version": DEFAULT.release}
    assert is_public_key(str(body["user_nkey"]), Role.USER)
    info = {"host": "127.0.0.1", "id": client.conn, "user": "bob", "name": "n", "kind": "Client", "type": "nats"}
    assert body["client_info"] == info
    connect = {"user": "bob", "pass": "x", "name": "n", "lang": "py", "version": "1", "protocol": 1}
    assert body["connect_opts"] == connect
    assert (body["type"], body["version"]) == ("authorization_request", 2)


@pytest.mark.req("PRO-AUT-006")
def test_response_sets_the_account_permissions_and_limits() -> None:
    """A user joins the account that the service names, with the permissions and limits that the service grants."""
    server, _ = configured()
    decider = service(server)
    client = ask(server)
    client.send(b"SUB a 1\r\nSUB b 2\r\nPUB x 0\r\n\r\nPUB a 5\r\n12345\r\nPING\r\n")
    assert client.receive() == b""
    reply, request = decider.take()
    decider.answer(reply, response(request, jwt=user_of(request, pub={"allow": ["a"]}, subs=1, payload=5)))
    received = client.receive()
    expected = (
        b"-ERR 'maximum subscriptions exceeded'\r\n"
        b"-ERR 'Permissions Violation for Publish to \"x\"'\r\n"
        b"MSG a 1 5\r\n12345\r\nPONG\r\n"
    )
    assert received.startswith(expected)
    assert json.loads(received.partition(b"INFO ")[2])["remote_account"] == "APP"
    assert '"user":"ann","account":"APP","account_name":"APP","user_name":"ann"' in user_info_json(
        server.broker.engine.router.connections[client.conn], NOW * SECOND
    )


@pytest.mark.req("PRO-AUT-006")
def test_auth_users_bypass_the_callout() -> None:
    """Exempt users are authenticated against the configuration, and all other users are sent to the service."""
    server, _ = configured()
    decider = service(server)
    assert login(server, "", None, user="auth", **{"pass": "wrong"}).receive() == VIOLATION
    login(server, "", None, user="app", **{"pass": "p"})
    assert request_body(decider.take()[1])["client_info"]


REFUSALS: dict[str, tuple[Callable[[Body], bytes], str]] = {
    "error": (lambda r: response(r, error="nope"), "Auth callout service returned an error: nope"),
    "empty": (lambda _: b"", 'Auth callout violation: "no reason supplied" on account "AUTH"'),
    "garbage": (lambda _: b"abc", "Expected 3 chunks"),
    "neither": (response, "Authorization response had validation errors: Error or Jwt is required"),
    "both": (
        lambda r: response(r, jwt=user_of(r), error="x"),
        "Authorization response had validation errors: Only Error or Jwt can be set",
    ),
    "audience": (
        lambda r: response(r, aud="x", jwt=user_of(r)),
        'Authorization response had validation errors: Audience "x" must be a server ID',
    ),
    "other server": (
        lambda r: response(r, aud=ServerKeys().public, jwt=user_of(r)),
        "Auth callout violation: auth callout response is not for server",
    ),
    "other user": (
        lambda r: response(r, sub=user_key().public, jwt=user_of(r)),
        "Auth callout violation: auth callout response is not for expected user",
    ),
    "signer": (lambda r: response(r, account_key(), jwt=user_of(r)), "Auth callout signing key is unknown"),
    "user signer": (lambda r: response(r, jwt=user_of(r, account_key())), "Jwt: unknown issuer"),
    "user subject": (lambda r: response(r, jwt=user_of(r, sub=user_key().public)), "Expected authorized user of "),
    "expired": (
        lambda r: response(r, jwt=user_of(r, exp=5)),
        "Error validating user JWT: claim is expired",
    ),
    "account": (
        lambda r: response(r, jwt=user_of(r, account="ZZ")),
        'No valid account "ZZ" for auth callout response on account "AUTH": account missing',
    ),
    "times": (
        lambda r: response(r, jwt=user_of(r, times=[{"start": "00:00:00", "end": "00:00:01"}])),
        'Authorized user on account "AUTH" outside of valid connect times',
    ),
}


@pytest.mark.req("PRO-AUT-006")
@pytest.mark.parametrize("name", REFUSALS)
def test_invalid_or_error_response_rejects_the_client(name: str) -> None:
    """After any faulty response, the client gets an authorization violation and the log gives the reason."""
    server, _ = configured()
    decider = service(server)
    client = ask(server)
    reply, request = decider.take()
    make, line = REFUSALS[name]
    decider.answer(reply, make(request))
    assert client.receive() == VIOLATION
    assert client.closed
    assert any(each.text.startswith(line) for each in server.log)


@pytest.mark.req("PRO-AUT-006")
def test_client_is_rejected_when_the_callout_times_out() -> None:
    """The client is rejected if no response arrives within the auth timeout, as when no service is connected."""
    server, _ = configured()
    client = ask(server)
    server.advance(SECOND - 1)
    assert not client.closed
    server.advance(1)
    assert client.receive() == VIOLATION
    line = 'Authorization callout response not received in time on account "AUTH"'
    assert line in [each.text for each in server.log]


@pytest.mark.req("PRO-AUT-006")
def test_response_for_a_closed_client_is_ignored() -> None:
    """A response for a client that has disconnected or has already been rejected is ignored."""
    server, _ = configured()
    decider = service(server)
    client = ask(server)
    reply, request = decider.take()
    client.close()
    decider.answer(reply, response(request, jwt=user_of(request)))
    late = ask(server)
    reply, request = decider.take()
    server.advance(SECOND)
    assert late.closed
    decider.answer(reply, response(request, jwt=user_of(request)))
    assert not decider.client.closed


@pytest.mark.req("PRO-AUT-004", "PRO-AUT-006")
def test_callout_user_is_disconnected_when_its_jwt_expires() -> None:
    """A user that the service authorized is disconnected when the user's claims expire."""
    server, _ = configured()
    decider = service(server)
    client = ask(server)
    reply, request = decider.take()
    decider.answer(reply, response(request, jwt=user_of(request, exp=NOW + 3)))
    server.advance(3 * SECOND)
    assert client.receive() == b"-ERR 'User Authentication Expired'\r\n"


@pytest.mark.req("PRO-AUT-006")
@pytest.mark.parametrize(("allowed", "asked"), [((), True), (("APP",), True), (("AUTH",), False)])
def test_users_outside_allowed_accounts_bypass_the_callout(allowed: tuple[str, ...], *, asked: bool) -> None:
    """If allowed accounts are listed, configured users of other accounts are authenticated without the service."""
    server, _ = configured(allowed=allowed)
    decider = service(server)
    client = login(server, "", None, user="app", **{"pass": "p"})
    client.send(b"PING\r\n")
    assert (client.receive() == b"") is asked
    assert (decider.client.receive() != b"") is asked


@pytest.mark.req("PRO-AUT-006")
def test_xkey_encrypts_requests_and_optionally_responses() -> None:
    """With an xkey, requests are encrypted and responses may be. An undecryptable response rejects the client."""
    theirs = ServerKeys()
    server, ours = configured(xkey=theirs.xkey)
    decider = service(server, theirs)
    for seal in (lambda answer: theirs.encrypt_for_xkey(answer, ours.xkey), lambda answer: answer):
        client = ask(server)
        reply, request = decider.take()
        assert request_body(request)["server_id"]["xkey"] == ours.xkey
        decider.answer(reply, seal(response(request, jwt=user_of(request))))
        assert not client.closed
    client = ask(server)
    reply, _ = decider.take()
    decider.answer(reply, b"xkv1" + bytes(80))
    assert client.receive() == VIOLATION


# -- operator mode -------------------------------------------------------------------------------------------------


class Delegated:
    """An operator-mode server with an account that delegates authorization to a callout service."""

    def __init__(self, *allowed: str) -> None:
        self.world = World()
        self.decider, self.app, self.other = user_key(), account_key(), account_key()
        self.world.kept[self.app.public] = account_token(self.app, self.world.operator)
        self.world.kept[self.other.public] = account_token(self.other, self.world.operator)
        accounts = [self.app.public, *allowed]
        self.world.kept[self.world.account.public] = self.world.token(
            authorization={"auth_users": [self.decider.public], "allowed_accounts": accounts}
        )
        self.server = self.world.serve()
        client = login(self.server, self.world.user(self.decider), self.decider)
        self.service = Service(self.server, client)

    def ask(self) -> VirtualClient:
        """Connect a client with sentinel credentials."""
        return login(self.server, self.world.user(user_key(), name="sentinel", bearer_token=True), None, user="bob")


@pytest.mark.req("PRO-AUT-006")
def test_operator_callout_assigns_users_only_to_allowed_accounts() -> None:
    """The account's callout service authorizes its users, and may issue users only for the allowed accounts."""
    delegated = Delegated()
    for signer, expected in (
        (delegated.app, True),
        (delegated.world.account, True),
        (delegated.other, False),
        (account_key(), False),
    ):
        client = delegated.ask()
        reply, request = delegated.service.take()
        info = request_body(request)["client_info"]
        assert (info["user"], info["name_tag"]) == ("bob", "sentinel")
        assert request["sub"] == delegated.world.account.public
        answer = response(request, delegated.world.account, jwt=user_of(request, signer, account=""))
        delegated.service.answer(reply, answer)
        assert client.closed is not expected
        if expected:
            client.send(b"PING\r\n")
            info = json.loads(client.receive().partition(b"INFO ")[2])
            assert info["remote_account"] == signer.public


@pytest.mark.req("PRO-AUT-006")
def test_operator_callout_is_used_only_for_the_accounts_valid_users() -> None:
    """A client with no JWT or with invalid credentials is rejected without a request to the service."""
    delegated = Delegated()
    assert login(delegated.server, "", None, user="bob").receive() == VIOLATION
    key = user_key()
    assert login(delegated.server, delegated.world.user(key), user_key()).receive() == VIOLATION
    assert delegated.service.client.receive() == b""
    assert not login(delegated.server, user_token(key, delegated.app), key).closed
