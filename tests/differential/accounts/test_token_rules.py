"""refjs and nats-server accept the same JWT uploads, operator reloads and algorithms, and treat open connections alike.

Each scenario returns its observations, and runs once on each kind of server.
"""

import json
import re
import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import pytest

from refjs.core.account.claims.jwt import jwt_payload_json
from refjs.testing.identities import (
    UNLIMITED,
    Key,
    account_key,
    account_token,
    credentials,
    first_version_token,
    operator_key,
    operator_token,
    token,
    user_key,
    user_token,
)
from refjs.testing.peer import RealServer, RefjsServer, ServerNotReadyError, ServerProcess
from tests.support.session import Session
from tests.support.token_cluster import CACHE, FULL, Realm
from tests.support.waiting import eventually

pytestmark = pytest.mark.peer("2.15.4")

Kind = type[RealServer] | type[RefjsServer]
HARD = FULL.replace("allow_delete: true", "allow_delete: true, hard_delete: true")
NOW = int(time.time())
_KEYS = re.compile(r"\b[AONU][A-Z2-7]{55}\b")


class Site:
    """One server in operator mode, with the sessions that a scenario has opened."""

    def __init__(self, stack: ExitStack, server: ServerProcess) -> None:
        self.server = stack.enter_context(server)
        self._stack = stack

    def connect(self, signer: Key | None = None, **options: object) -> Session:
        session = Session(self.server.port, signer, **options)
        self._stack.callback(session.close)
        return session

    def login(self, account: Key, **body: object) -> Session:
        user = user_key()
        return self.connect(user, jwt=user_token(user, account, **body))

    def reload(self, config: str) -> str:
        """Reload ``config``, and return the error, or an empty string on success."""
        before = len(self.server.log)
        (self.server.home / "server.conf").write_text(config)
        self.server.send_signal(signal.SIGHUP)
        ended = re.compile(r"Reloaded server configuration|Failed to reload server configuration: (.*)\n")
        found = eventually(lambda: ended.search(self.server.log[before:]))
        assert found is not None, self.server.log
        return _KEYS.sub("KEY", found[1] or "")


@contextmanager
def serving(kind: Kind, config: str) -> Iterator[Site]:
    with ExitStack() as stack:
        yield Site(stack, kind(config=config, jetstream=False))


def outcome(system: Session, subject: str, body: str) -> str:
    """Return the message or the error of a claims request."""
    answer = json.loads(system.ask(subject, body, seconds=30)[0])
    return str(answer["data"]["message"] if "data" in answer else answer["error"]["description"])


def push(system: Session, account: Key, jwt: str) -> str:
    return outcome(system, f"$SYS.REQ.ACCOUNT.{account.public}.CLAIMS.UPDATE", jwt)


def state(session: Session) -> tuple[bool, list[str]]:
    return session.send(), session.errors


def alike(scenario: Callable[[Kind], list[Any]]) -> list[Any]:
    """Assert that both kinds of server give the same observations, and return them."""
    ours, theirs = scenario(RefjsServer), scenario(RealServer)
    assert ours == theirs
    return ours


@pytest.mark.req("PRO-AUT-019")
@pytest.mark.parametrize(
    "resolver",
    [pytest.param(FULL, id="full", marks=pytest.mark.long)]
    + [pytest.param(text, id=name, marks=pytest.mark.slow) for name, text in (("hard", HARD), ("cache", CACHE))]
    + [pytest.param("MEMORY", id="memory", marks=pytest.mark.slow)],
)
def test_outdated_jwts_are_refused(resolver: str) -> None:
    """Older, untrusted and deleted JWTs are refused, and so is a deletion that is older than the JWT."""

    def scenario(kind: Kind) -> list[Any]:
        realm, now = Realm(), int(time.time())
        account = realm.account()

        def upload(age: int, connections: int = -1) -> list[object]:
            said = push(system, account, realm.jwt(account, {"conn": connections}, claims={"iat": now - age}))
            return [said, site.login(account).closed]

        def delete(age: int) -> list[object]:
            body: dict[str, object] = {"accounts": [account.public], "claims": {"iat": now - age}}
            request = token("generic", realm.operator.public, realm.operator, body)
            return [outcome(system, "$SYS.REQ.CLAIMS.DELETE", request), site.login(account).closed]

        with serving(kind, realm.config(resolver)) as site:
            system, _ = site.login(realm.system), site.login(account)
            seen = [upload(100), upload(100, 0), upload(200), upload(90)]
            seen.append([push(system, account, account_token(account, operator_key()))])
            if resolver != "MEMORY":
                seen += [delete(95), delete(80), upload(90), upload(80), upload(79)]
            seen.append([site.reload(realm.config(resolver)), upload(70, 0), site.reload(realm.config(resolver))])
            seen.append([site.login(account).closed])
            realm.preload[account.public] = realm.jwt(account, claims={"iat": now - 10})
            return [*seen, site.reload(realm.config(resolver)), site.login(account).closed]

    said, is_refused = alike(scenario)[2]
    assert said.endswith("jwt is older than the stored jwt, it must be re-issued")
    assert is_refused


@pytest.mark.req("PRO-AUT-020", "PRO-AUT-017")
@pytest.mark.parametrize(
    "resolver",
    [pytest.param(FULL, id="full", marks=pytest.mark.long), pytest.param("MEMORY", marks=pytest.mark.slow)],
)
def test_a_reload_replaces_the_operator_jwt(resolver: str) -> None:
    """Signing keys and pinned accounts change, connections that lose their trust close, and other changes fail."""

    def scenario(kind: Kind) -> list[Any]:
        realm, first, second = Realm(), operator_key(), operator_key()
        accounts = [realm.account(), account_key(), account_key()]
        for account, signer in zip(accounts[1:], (first, second), strict=True):
            realm.preload[account.public] = account_token(account, signer)
        both = {"signing_keys": [first.public, second.public]}
        bearer = user_token(user_key(), accounts[2], bearer_token=True)
        steps = [
            (operator_token(realm.operator, **both), ""),
            (operator_token(realm.operator, signing_keys=[second.public]), ""),
            (operator_token(operator_key(), **both), ""),
            (operator_token(realm.operator, claims={"exp": 5}, **both), ""),
            (operator_token(realm.operator, assert_server_version="9.0.0", **both), ""),
            (operator_token(realm.operator, system_account=accounts[0].public, **both), ""),
            (operator_token(realm.operator, system_account=realm.system.public, **both), ""),
            (operator_token(realm.operator, signing_keys=[accounts[0].public]), ""),
            (f"[{operator_token(realm.operator)}, {operator_token(operator_key())}]", ""),
            (operator_token(realm.operator, **both), f"default_sentinel: {bearer}\n"),
            (operator_token(realm.operator, **both), f"resolver_pinned_accounts: [{accounts[2].public}]\n"),
        ]
        realm.operator_jwt = operator_token(realm.operator, signing_keys=[first.public])
        seen = []
        with serving(kind, realm.config(resolver.replace("500ms", "50ms"))) as site:
            clients = [site.login(account) for account in accounts[:2]]
            for realm.operator_jwt, extra in steps:
                error = site.reload(realm.config(resolver.replace("500ms", "50ms")) + extra)
                logins = [site.login(account).closed for account in accounts] + [site.connect().closed]
                seen.append((error, [(each.send(), list(each.errors)) for each in clients], logins))
        return seen

    assert alike(scenario)[1] == ("", [(True, []), (False, ["Authorization Violation"])], [False, True, False, True])


@pytest.mark.req("PRO-AUT-020")
@pytest.mark.slow
def test_expired_operator_rejects_new_logins() -> None:
    """Open connections stay, and a reload of a renewed operator JWT ends the outage."""

    def scenario(kind: Kind) -> list[Any]:
        realm = Realm()
        account = realm.account()
        with serving(kind, realm.config("MEMORY")) as site:
            client = site.login(account)
            realm.operator_jwt = operator_token(realm.operator, claims={"exp": int(time.time()) + 3})
            seen: list[object] = [site.reload(realm.config("MEMORY")), "has an expiration at" in site.server.log]
            seen += [eventually(lambda: site.login(account).closed), state(client)]
            realm.operator_jwt = operator_token(realm.operator)
            return [*seen, site.reload(realm.config("MEMORY")), site.login(account).closed]

    assert alike(scenario) == ["", True, True, (True, []), "", False]


@pytest.mark.req("PRO-AUT-022")
@pytest.mark.long
def test_allowed_algorithms_exclude_version_1_jwts() -> None:
    """A reload closes the connections that depend on an excluded JWT, and invalid lists are refused."""

    def scenario(kind: Kind) -> list[Any]:
        realm, old, user = Realm(), account_key(), user_key()
        account = realm.account()
        realm.preload[old.public] = first_version_token("account", old.public, realm.operator, {"limits": UNLIMITED})
        old_user = first_version_token("user", user.public, account, {})
        seen: list[object] = []
        with serving(kind, realm.config("MEMORY")) as site:

            def logins() -> list[Session]:
                return [site.login(account), site.connect(user, jwt=old_user), site.login(old)]

            for value in ("[]", "5", '["x"]', "ml-dsa-44", "ED25519", "[ed25519-nkey]"):
                clients = logins()
                error = site.reload(f"{realm.config('MEMORY')}allowed_algorithms: {value}\n")
                seen.append((error.rpartition("server.conf")[2], [*map(state, clients)], [*map(state, logins())]))
        return seen

    refused = (False, ["Authorization Violation"])
    assert alike(scenario)[5] == ("", [(True, []), refused, refused], [(True, []), refused, refused])


@pytest.mark.req("PRO-AUT-015")
@pytest.mark.long
def test_account_update_applies_to_open_connections() -> None:
    """Default permissions, payload and subscription limits, and the ban on bearer tokens apply at once."""

    def scenario(kind: Kind) -> list[Any]:
        realm = Realm()
        account = realm.account()
        defaults = {"pub": {"deny": ["x"]}, "sub": {"deny": ["x"]}}
        updates = [{"default_permissions": defaults}, *[{"limits": each} for each in ({"payload": 5}, {"subs": 2})]]
        seen = []
        with serving(kind, realm.config("MEMORY")) as site:
            system = site.login(realm.system)
            for update in [*updates, {"limits": {"disallow_bearer": True}}]:
                push(system, account, realm.jwt(account))
                clients = [site.login(account, bearer_token=True), site.login(account, pub={"allow": [">"]})]
                clients[0].sub("x")
                clients[0].sub("y")
                push(system, account, realm.jwt(account, **update))  # type: ignore[arg-type]
                clients[0].pub("x", b"0123456789")
                if update == {"limits": {"subs": 2}}:
                    eventually(lambda clients=clients: not clients[0].send())  # type: ignore[misc]
                seen.append([(each.send(), sorted(set(each.errors))) for each in clients])
        return seen

    assert all(first[1] for first, _ in alike(scenario))


@contextmanager
def answering(service: Session, signer: Key, user_jwt: Callable[[str], str]) -> Iterator[list[dict[str, Any]]]:
    """Run an auth callout service that admits everybody, and yield the list of its requests."""
    requests: list[dict[str, Any]] = []
    done = threading.Event()

    def serve() -> None:
        while not done.is_set() and not service.closed:
            for message in service.take(1, 0.05):
                request = json.loads(jwt_payload_json(message.payload.decode()))["nats"]
                requests.append(request)
                claims = {"aud": request["server_id"]["id"]}
                body: dict[str, object] = {"claims": claims, "jwt": user_jwt(request["user_nkey"])}
                service.pub(message.reply, token("authorization_response", request["user_nkey"], signer, body).encode())

    service.sub("$SYS.REQ.USER.AUTH")
    thread = threading.Thread(target=serve)
    thread.start()
    try:
        yield requests
    finally:
        done.set()
        thread.join()


def shown(system: Session) -> dict[str, object]:
    """Return what ``/connz?auth=1`` shows about the newest connection's login."""
    newest = system.json("$SYS.REQ.SERVER.PING.CONNZ", {"auth": True})["data"]["connections"][-1]
    return {name: newest.get(name) for name in ("authorized_user", "jwt", "issuer_key", "name_tag", "tags")}


@pytest.mark.req("PRO-AUT-006", "PRO-AUT-008")
@pytest.mark.long
def test_callout_user_tags_are_shown_and_server_tag_reload_closes_users() -> None:
    """Monitoring shows the returned tags, and a reload of the server's tags closes the users."""
    issuer = account_key()
    base = f"""
        accounts {{
            AUTH {{ users: [{{user: auth, password: p}}] }}, SYS {{ users: [{{user: s, password: p}}] }}, APP {{}}
        }}
        system_account: SYS
        authorization {{ auth_callout {{ issuer: {issuer.public}, account: AUTH, auth_users: [auth, s] }} }}
    """

    def user_jwt(key: str) -> str:
        limits = {"subs": -1, "data": -1, "payload": -1}
        return token("user", key, issuer, {"name": "ann", "claims": {"aud": "APP"}, "tags": ["T:1", "u"], **limits})

    def scenario(kind: Kind) -> list[Any]:
        with serving(kind, base + "server_tags: [A, b]") as site:
            service, system = (site.connect(None, user=name, **{"pass": "p"}) for name in ("auth", "s"))
            with answering(service, issuer, user_jwt) as requests:
                site.connect(user="bob")
                seen = [shown(system), requests[0]["server_id"]["tags"]]
                for extra in (
                    "server_tags: [a, b]",
                    "server_tags: [c]",
                    "",
                    "ping_max: 5",
                    "allowed_algorithms: ed25519-nkey",
                ):
                    client = site.connect(user="bob")
                    seen.append((client.closed, site.reload(f"{base}{extra}\n"), state(client)))
        return seen

    seen = alike(scenario)
    assert (seen[0]["tags"], seen[2][2], seen[3][2]) == (["T:1", "u"], (True, []), (False, []))


@pytest.mark.req("PRO-AUT-006", "PRO-AUT-015")
@pytest.mark.slow
def test_account_update_can_disconnect_callout_users() -> None:
    """In operator mode, a revocation, a removed signing key and a reload each close the users of a callout."""
    realm, signer, key = Realm(), account_key(), user_key()
    keys = [signer.public]
    target = realm.account(signing_keys=keys)
    auth = realm.account(authorization={"auth_users": [key.public], "allowed_accounts": [target.public]})

    def user_jwt(nkey: str) -> str:
        body = {"name": "ann", "issuer_account": target.public, "tags": ["t"], "subs": -1, "data": -1, "payload": -1}
        return token("user", nkey, signer, {**body, "claims": {"iat": NOW - 50}})

    def scenario(kind: Kind) -> list[Any]:
        with serving(kind, realm.config(FULL)) as site:
            system = site.login(realm.system)
            with answering(site.connect(key, jwt=user_token(key, auth)), auth, user_jwt):
                site.login(auth)
                seen: list[object] = [shown(system)]
                for body in ({"signing_keys": keys}, {"signing_keys": keys, "revocations": {"*": NOW}}, {}):
                    client = site.login(auth)
                    push(system, target, realm.jwt(target, None, **body))
                    seen.append(state(client))
                    push(system, target, realm.jwt(target, signing_keys=keys))
                client = site.login(auth)
                return [*seen, client.closed, site.reload(realm.config(FULL)), state(client)]

    assert alike(scenario)[1:4] == [(True, []), (False, ["User Authentication Revoked"]), (False, [])]


@pytest.mark.req("PRO-AUT-021")
@pytest.mark.slow
@pytest.mark.parametrize("resolver", [CACHE, FULL], ids=["cache", "full"])
def test_a_leaf_node_gets_its_accounts_from_the_hub(resolver: str, tmp_path: Any) -> None:  # noqa: ANN401
    """A leaf node in operator mode fetches a remote's account from a nats-server hub, and follows its updates."""

    def scenario(kind: Kind) -> list[Any]:
        realm = Realm()
        account = realm.account()
        with serving(RealServer, realm.config(FULL) + "leafnodes { listen: 127.0.0.1:-1 }") as hub:
            port = re.findall(r"leafnode connections on [\d.]+:(\d+)", hub.server.log)[0]
            remotes = []
            for each in (account, realm.system):
                user, path = user_key(), tmp_path / each.public
                path.write_text(credentials(user_token(user, each), user))
                remotes.append(f'{{ url: "nats://127.0.0.1:{port}", credentials: "{path}", account: {each.public} }}')
            del realm.preload[account.public]
            config = realm.config(resolver) + f"leafnodes {{ remotes: [{', '.join(remotes)}] }}"
            with pytest.raises(ServerNotReadyError, match="operator mode requires account nkeys in remotes"):
                kind(config=config.replace(f", account: {account.public}", ""), jetstream=False).__enter__()
            with serving(kind, config) as leaf:
                client = eventually(lambda: leaf.login(account), lambda session: not session.closed)
                client.sub("x")
                publisher = hub.login(account)
                arrived = bool(eventually(lambda: (publisher.pub("x"), client.take(1, 0.2))[1]))  # type: ignore[func-returns-value]
                push(hub.login(realm.system), account, realm.jwt(account, {"conn": 0}))
                return [arrived, eventually(lambda: not client.send())]

    assert alike(scenario) == [True, True]
