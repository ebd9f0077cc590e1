"""Auth callout: refjs and nats-server send the same requests and treat every response the same."""

import contextlib
import json
import re
import signal
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

import pytest

from refjs.core.account.claims.jwt import decode_base64url
from refjs.core.account.config import AccountConfig, CalloutConfig, SecurityConfig, UserConfig
from refjs.core.account.external_services import ExternalServices
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND
from refjs.server.identity import ServerKeys
from refjs.server.machine.crypto import LibraryCrypto
from refjs.server.machine.zones import KnownZones
from refjs.testing.identities import Key, account_key, token, user_key
from refjs.testing.peer import RealServer
from refjs.testing.virtual import VirtualServer
from tests.differential.accounts.security_play import End, Real, Virtual, connect
from tests.differential.following import FollowingServer
from tests.released_server import followed
from tests.support.waiting import eventually

pytestmark = pytest.mark.peer
OBEYED = pytest.mark.peer("2.15.3")
"""Older releases ignore the limits of callout users, and close their connections on every reload."""

Body = dict[str, Any]
Answer = Callable[[Body], bytes]

ISSUER: Final = account_key()
SERVICE: Final = ServerKeys()
"""The keys with which the service encrypts and decrypts."""

_KEY: Final = re.compile(r"[ANUX][A-Z2-7]{55}")


def config(xkey: str, allowed: tuple[str, ...]) -> str:
    """Return the configuration for nats-server."""
    accounts = f"allowed_accounts: {json.dumps(list(allowed))}" if allowed else ""
    return f"""server_name: S
        accounts {{
            AUTH: {{ users: [ {{ user: auth, password: p }} ] }}
            APP: {{ users: [ {{ user: app, password: p }} ] }}
            OTHER: {{ users: [ {{ user: other, password: p }} ] }}
        }}
        authorization {{
            timeout: 1
            auth_callout {{ issuer: {ISSUER.public}, account: AUTH, auth_users: [ auth ]
                {f"xkey: {xkey}" if xkey else ""}
                {accounts} }}
        }}"""


def options(xkey: str, allowed: tuple[str, ...]) -> BrokerOptions:
    """Return the equivalent options for refjs."""
    security = SecurityConfig(
        accounts=(
            AccountConfig("AUTH", users=(UserConfig("auth", "p"),)),
            AccountConfig("APP", users=(UserConfig("app", "p"),)),
            AccountConfig("OTHER", users=(UserConfig("other", "p"),)),
        ),
        callout=CalloutConfig(ISSUER.public, "AUTH", ("auth",), xkey, allowed),
        timeout=SECOND,
    )
    return BrokerOptions(server_name="S", host="127.0.0.1", security=security, jetstream=False, profile=followed())


@dataclass(slots=True)
class Site:
    """One of the two servers."""

    open: Callable[[], End]
    lines: Callable[[], list[str]]


@contextlib.contextmanager
def ours(xkey: str, allowed: tuple[str, ...]) -> Iterator[Site]:
    """Yield the refjs server."""
    outside = ExternalServices(identity=ServerKeys(), zones=KnownZones())
    server = VirtualServer(options(xkey, allowed), now=time.time_ns(), crypto=LibraryCrypto(), outside=outside)

    def lines() -> list[str]:
        return [line.text for line in server.log if line.level is Level.WARN]

    yield Site(lambda: Virtual(server.connect()), lines)


@contextlib.contextmanager
def theirs(xkey: str, allowed: tuple[str, ...]) -> Iterator[Site]:
    """Yield the nats-server."""
    ends: list[Real] = []
    with RealServer(config=config(xkey, allowed), jetstream=False) as server:

        def open_() -> End:
            ends.append(Real(server.port))
            return ends[-1]

        def lines() -> list[str]:
            found = [line.partition("[WRN] ")[2] for line in server.log.splitlines()]
            return [line for line in found if line and "laintext" not in line]

        yield Site(open_, lines)
        for end in ends:
            end.close()


def ask(site: Site, service: End, line: bytes, answer: Answer, xkey: str) -> tuple[Body, bytes, bool]:
    """Connect a client. Return the service's request, the data that the client received, and whether it closed."""
    client = site.open()
    if isinstance(client, Real):
        client._socket.sendall(line + b"PING\r\n")
        head, _, rest = service.ask(b"").partition(b"\r\n")
    else:
        early = client.exchange(line)
        assert early == b""
        head, _, rest = service.ask(b"").partition(b"\r\n")
    words = head.split()
    body = rest[: int(words[-1])]
    if xkey:
        header, body = body[: int(words[-2])], body[int(words[-2]) :]
        sender = header.partition(b"Nats-Server-Xkey: ")[2].partition(b"\r\n")[0].decode()
        opened = SERVICE.decrypt_from_xkey(body, sender)
        assert opened is not None
        body = opened
    request: Body = json.loads(decode_base64url(body.decode().split(".")[1]))
    reply = answer(request)
    service.exchange(b"PUB %b %d\r\n%b\r\n" % (words[3], len(reply), reply))
    if isinstance(client, Real):
        return request, client._read(b"PONG\r\n"), client.closed
    return request, client.exchange(b"").removesuffix(b"PONG\r\n") or b"", client.closed


def respond(request: Body, *, signer: Key = ISSUER, sub: str = "", aud: str = "", **body: str) -> bytes:
    """Return the response to a request. ``sub`` and ``aud`` override the correct values."""
    about = request["nats"]
    claims = {"aud": aud or about["server_id"]["id"]}
    return token("authorization_response", sub or about["user_nkey"], signer, {"claims": claims, **body}).encode()


def user(
    request: Body, *, signer: Key = ISSUER, aud: str = "APP", subject: str = "", exp: int = 0, **body: object
) -> str:
    """Return a JWT for the user in a request."""
    limits: Body = {"pub": {}, "sub": {}, "subs": -1, "data": -1, "payload": -1}
    claims = {"aud": aud, "exp": exp}
    about: Body = {"name": "ann", "claims": claims, **limits, **body}
    return token("user", subject or request["nats"]["user_nkey"], signer, about)


STRANGER: Final = account_key()
ANSWERS: Final[dict[str, Answer]] = {
    "in": lambda r: respond(r, jwt=user(r)),
    "global": lambda r: respond(r, jwt=user(r, aud="$G")),
    "own": lambda r: respond(r, jwt=user(r, aud="AUTH")),
    "other": lambda r: respond(r, jwt=user(r, aud="OTHER")),
    "nowhere": lambda r: respond(r, jwt=user(r, aud="ZZ")),
    "anywhere": lambda r: respond(r, jwt=user(r, aud="")),
    "error": lambda r: respond(r, error="nope"),
    "empty": lambda _: b"",
    "garbage": lambda _: b"abc",
    "neither": respond,
    "both": lambda r: respond(r, jwt=user(r), error="x"),
    "audience": lambda r: respond(r, aud="x", jwt=user(r)),
    "other user": lambda r: respond(r, sub=user_key().public, jwt=user(r)),
    "signer": lambda r: respond(r, signer=STRANGER, jwt=user(r)),
    "user signer": lambda r: respond(r, jwt=user(r, signer=STRANGER)),
    "user subject": lambda r: respond(r, jwt=user(r, subject=user_key().public)),
    "expired": lambda r: respond(r, jwt=user(r, exp=5)),
    "elsewhere": lambda r: respond(r, jwt=user(r, src=["10.0.0.0/8"])),
    "other listener": lambda r: respond(r, jwt=user(r, allowed_connection_types=["WEBSOCKET"])),
    "permission of three words": lambda r: respond(r, jwt=user(r, pub={"allow": ["a b c"]})),
    "permission with a queue": lambda r: respond(r, jwt=user(r, pub={"deny": ["a b"]})),
    "permission of nothing": lambda r: respond(r, jwt=user(r, sub={"allow": [""]})),
    "permission with dots": lambda r: respond(r, jwt=user(r, pub={"allow": ["a..b", ".c"]}, src=["nonsense"])),
    "empty network": lambda r: respond(r, jwt=user(r, src=[""])),
    "no network": lambda r: respond(r, jwt=user(r, src=["nonsense"])),
    "no time zone": lambda r: respond(r, jwt=user(r, times_location="No/Where")),
    "out of hours": lambda r: respond(r, jwt=user(r, times=[{"start": "00:00:00", "end": "00:00:00"}])),
}


def play(site: Site, answers: dict[str, Answer], xkey: str = "") -> tuple[list[object], list[str]]:
    """Return what clients received for each response, and the log lines, with keys masked."""
    service = site.open()
    service.exchange(connect("auth", "p", headers=True, no_responders=True) + b"SUB $SYS.REQ.USER.AUTH 1\r\n")
    seen: list[object] = []
    for name, answer in answers.items():
        logged = site.lines()
        _, received, closed = ask(site, service, connect("bob", "x"), answer, xkey)
        seen.append((name, received.removesuffix(b"PONG\r\n"), closed))
        if closed:  # nats-server may close the connection before it logs the reason.
            eventually(site.lines, logged.__ne__, seconds=10)
    return seen, [_KEY.sub("KEY", line) for line in site.lines()]


@pytest.mark.req("PRO-AUT-006", "PRO-PRM-009")
@pytest.mark.parametrize("allowed", [(), ("APP",)])
@OBEYED
def test_callout_responses_admit_or_reject_like_nats_server(allowed: tuple[str, ...]) -> None:
    """On both servers, each response admits the client or rejects it with the same reason in the log."""
    with ours("", allowed) as one, theirs("", allowed) as other:
        assert play(one, ANSWERS) == play(other, ANSWERS)


@pytest.mark.req("PRO-AUT-006")
@pytest.mark.parametrize("allowed", [(), ("APP",)])
def test_same_users_bypass_the_callout_as_in_nats_server(allowed: tuple[str, ...]) -> None:
    """Configured users go through the callout unless they are exempt or their account is not listed."""
    seen = []
    for manner in (ours, theirs):
        with manner("", allowed) as site:
            service = site.open()
            service.exchange(connect("auth", "p") + b"SUB $SYS.REQ.USER.AUTH 1\r\n")
            other = site.open()
            if allowed:
                seen.append((other.exchange(connect("other", "p")), service.exchange(b"")))
            request, _, _ = ask(site, service, connect("app", "p"), ANSWERS["in"], "")
            seen.append((request["nats"]["connect_opts"]["user"], service.exchange(b"")))
    half = len(seen) // 2
    assert seen[:half] == seen[half:]


GUESTS: Final[list[Body]] = [
    {"aud": "AUTH"},
    {"aud": "AUTH", "sub": {"allow": [">"]}},
    {"subs": 1},
    {"payload": 4},
    {"allowed_connection_types": ["standard"]},
]


@pytest.mark.req("PRO-AUT-006")
@pytest.mark.parametrize("claims", GUESTS)
@OBEYED
def test_callout_users_get_the_same_limits_and_permissions(claims: Body) -> None:
    """A callout user has the limits in its JWT, and cannot see other logins even in the service's account."""
    seen = []
    for manner in (ours, theirs):
        with manner("", ()) as site:
            service, client = site.open(), site.open()
            service.exchange(connect("auth", "p") + b"SUB $SYS.REQ.USER.AUTH 1\r\n")
            ask(
                Site(partial(_itself, client), list),
                service,
                connect("bob", "x"),
                lambda r: respond(r, jwt=user(r, **claims)),
                "",
            )
            listened = client.exchange(b"SUB $SYS.REQ.USER.AUTH 1\r\nSUB $SYS._INBOX.x 2\r\n")
            tried = listened, client.exchange(b"PUB $SYS.REQ.USER.AUTH 0\r\n\r\nPUB a 5\r\n12345\r\n")
            seen.append((tried, service.exchange(b"PUB $SYS.REQ.USER.AUTH 0\r\n\r\n")))
    assert seen[0] == seen[1]


@pytest.mark.req("PRO-AUT-006")
def test_encrypted_callouts_match_nats_server() -> None:
    """With an xkey, requests are encrypted and responses may be. An undecryptable response rejects the client."""

    def sealed(request: Body) -> bytes:
        return SERVICE.encrypt_for_xkey(respond(request, jwt=user(request)), request["nats"]["server_id"]["xkey"])

    answers: dict[str, Answer] = {
        "sealed": sealed,
        "plain": ANSWERS["in"],
        "rubbish": lambda _: b"xkv1" + bytes(90),
        "short": lambda _: b"xkv1",
    }
    with ours(SERVICE.xkey, ()) as one, theirs(SERVICE.xkey, ()) as other:
        assert play(one, answers, SERVICE.xkey) == play(other, answers, SERVICE.xkey)


@pytest.mark.req("PRO-AUT-006")
@pytest.mark.parametrize(
    "line",
    [
        connect(),
        connect("bob", "x", protocol=1, name="n", lang="python", version="1.2"),
        connect(auth_token="t"),
        connect(nkey="UAAA", sig="abc"),
        connect(jwt="a.b.c"),
    ],
)
def test_callout_request_matches_nats_server(line: bytes) -> None:
    """The request for the same client has the same fields, in the same order and with the same values."""
    seen = []
    for manner in (ours, theirs):
        with manner("", ()) as site:
            service = site.open()
            service.exchange(connect("auth", "p") + b"SUB $SYS.REQ.USER.AUTH 1\r\n")
            request, _, _ = ask(site, service, line, ANSWERS["in"], "")
            assert request["exp"] - request.pop("iat") == 1
            del request["exp"], request["nats"]["client_info"]["id"]
            request["jti"] = len(request["jti"])
            seen.append(_KEY.sub("KEY", json.dumps(request)))
    assert seen[0] == seen[1]


RELOADS: Final[list[tuple[str, str, str, bool]]] = [
    ("auth_users: [ auth ]", "auth_users: [ auth, app ]", "not supported for AuthCallout", True),
    ("timeout: 1", "timeout: 3", "Reloaded: authorization timeout", True),
    ("user: app, password: p", "user: app, password: p, permissions: {publish: x}", "Reloaded: accounts", True),
    ("OTHER:", "MORE: {}, OTHER:", "Reloaded: accounts", True),
    ("user: app, password: p", "user: app, password: q", "Reloaded: accounts", False),
    ("user: other, password: p", "user: another, password: p", "Reloaded: accounts", False),
]


@pytest.mark.req("PRO-AUT-006", "PRO-AUT-008", "CFG-RLD-005")
@pytest.mark.parametrize("kind", [FollowingServer, RealServer])
@pytest.mark.parametrize(("before", "after", "said", "stays"), RELOADS)
@OBEYED
def test_reload_closes_callout_users_only_if_logins_change(
    kind: type[FollowingServer | RealServer], before: str, after: str, said: str, *, stays: bool
) -> None:
    """Callout users are closed silently if the configured logins change. The service itself stays connected."""
    text = config("", ())
    with kind(config=text, jetstream=False) as server:
        service, client = Real(server.port), Real(server.port)
        service.exchange(connect("auth", "p", headers=True, no_responders=True) + b"SUB $SYS.REQ.USER.AUTH 1\r\n")
        ask(Site(partial(_itself, client), list), service, connect("bob", "x"), ANSWERS["in"], "")
        assert not client.closed
        (server.home / "server.conf").write_text(text.replace(before, after))
        server.send_signal(signal.SIGHUP)
        assert server.wait_for_log(said), server.log
        if said.startswith("Reloaded"):  # nats-server logs each change before it closes any connection.
            assert server.wait_for_log("Reloaded server configuration"), server.log
        assert (client.exchange(b"") == b"PONG\r\n") is stays
        assert service.exchange(b"") == b"PONG\r\n"
        client.close()
        service.close()


def _itself(end: End) -> End:
    return end
