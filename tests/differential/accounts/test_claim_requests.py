"""Claims requests: refjs and nats-server give the same responses and treat connected clients the same."""

import json
import re
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from refjs.configuration.options import ResolverConfig, ResolverKind
from refjs.core.account.config import SecurityConfig, TrustConfig
from refjs.core.account.external_services import ClaimStore, ExternalServices, MemoryClaims
from refjs.core.engine.options import BrokerOptions
from refjs.server.claim_files import ClaimFiles
from refjs.server.machine.crypto import LibraryCrypto
from refjs.testing.identities import (
    UNLIMITED,
    Key,
    account_key,
    account_token,
    operator_key,
    operator_token,
    scoped_user_token,
    token,
    user_key,
    user_token,
)
from refjs.testing.peer import RealServer
from refjs.testing.virtual import VirtualServer
from tests.differential.accounts.operator_cases import shows
from tests.differential.accounts.security_play import End, Real, Virtual
from tests.released_server import followed

pytestmark = pytest.mark.peer

_SERVER = re.compile(rb'"server":\{.*?"time":"[^"]*"\}')


class Site:
    """An operator with a system account and two other accounts, stored in a resolver of type ``kind``."""

    def __init__(self, kind: ResolverKind, tmp_path: Path, **resolver: object) -> None:
        self.operator, self.system, self.a, self.b = operator_key(), account_key(), account_key(), account_key()
        self.system_user = user_key()
        self.kind = kind
        self.resolver = resolver
        self.claimed = operator_token(self.operator)
        self.tokens = {
            self.system.public: account_token(self.system, self.operator, name="SYS"),
            self.a.public: account_token(self.a, self.operator, name="A"),
        }
        self.ours, self.theirs = tmp_path / "ours", tmp_path / "theirs"

    @property
    def config(self) -> str:
        """The configuration for nats-server."""
        preload = "\n".join(f"{account}: {text}" for account, text in self.tokens.items())
        extra = "".join(f", {name}: {json.dumps(value)}" for name, value in self.resolver.items())
        files = f'{{ type: {self.kind.value}, dir: "{self.theirs}"{extra} }}'
        return f"""server_name: S
            operator: {self.claimed}
            system_account: {self.system.public}
            resolver: {"MEMORY" if self.kind is ResolverKind.MEMORY else files}
            resolver_preload {{ {preload} }}"""

    def serve(self) -> VirtualServer:
        """Start refjs."""
        preload = tuple(self.tokens.items())
        store: ClaimStore = MemoryClaims(preload)
        if self.kind is not ResolverKind.MEMORY:
            limit, deletes = self.resolver.get("limit", 0), self.resolver.get("allow_delete", False)
            hard = self.resolver.get("hard_delete", False)
            assert isinstance(limit, int)
            store = ClaimFiles(
                ResolverConfig(
                    kind=self.kind,
                    directory=str(self.ours),
                    preload=preload,
                    limit=limit,
                    allow_delete=bool(deletes),
                    hard_delete=bool(hard),
                )
            )
        security = SecurityConfig(trust=TrustConfig(operators=(self.claimed,)), system_account=self.system.public)
        options = BrokerOptions(server_name="S", security=security, jetstream=False, profile=followed())
        return VirtualServer(options, now=time.time_ns(), crypto=LibraryCrypto(), outside=ExternalServices(store))


class Console:
    """The operator's view of one server: requests in the system account, and clients of the other accounts."""

    def __init__(self, site: Site, ends: Iterator[End]) -> None:
        self._ends = ends
        self._open: list[End] = []
        self.system = self.login(site.system, site.system_user)
        self.system.exchange(b"SUB in 1\r\n")

    def login(self, account: Key, user: Key, text: str = "") -> End:
        """Connect a user."""
        end = next(self._ends)
        self._open.append(end)
        end.exchange(shows(text or user_token(user, account), user)(end.nonce))
        return end

    def close(self) -> None:
        """Close all connections."""
        for end in self._open:
            if isinstance(end, Real):
                end.close()

    def request(self, subject: str, body: str = "", answers: int = 1) -> list[bytes]:
        """Return the responses to a request, with server identities and times masked. A 503 counts as a response."""
        data = body.encode()
        received = self.system.ask(b"PUB %b in %d\r\n%b\r\n" % (subject.encode(), len(data), data))
        while received.count(b"MSG in 1 ") < answers:
            received += self.system.ask(b"")
        found = re.split(rb"H?MSG in 1 [\d ]+\r\n", received)[1:]
        return [_SERVER.sub(b'"server":{}', each) for each in found]


def consoles(site: Site) -> Iterator[Console]:
    """Yield a console for refjs, then one for nats-server."""
    server = site.serve()
    yield Console(site, (Virtual(server.connect()) for _ in range(100)))
    with RealServer(config=site.config, jetstream=False) as real:
        console = Console(site, (Real(real.port) for _ in range(100)))
        try:
            yield console
        finally:
            console.close()


def answers(site: Site, requests: list[tuple[str, str, int]]) -> list[list[list[bytes]]]:
    """Return each server's responses to ``requests``."""
    return [[console.request(*each) for each in requests] for console in consoles(site)]


def generic(operator: Key, subject: str, **body: object) -> str:
    """Return a request to delete accounts."""
    return token("generic", subject, operator, body)


@pytest.mark.req("EVT-REQ-006", "CFG-TOP-008")
def test_full_resolver_answers_claims_requests_like_nats_server(tmp_path: Path) -> None:
    """JWTs are looked up, stored up to the limit, listed and packed. A rejection gives its reason."""
    site = Site(ResolverKind.FULL, tmp_path, limit=3)
    a, b, other = site.a.public, site.b.public, operator_key()
    update = "$SYS.REQ.CLAIMS.UPDATE"
    requests = [
        (f"$SYS.REQ.ACCOUNT.{a}.CLAIMS.LOOKUP", "", 1),
        (f"$SYS.REQ.ACCOUNT.{b}.CLAIMS.LOOKUP", "", 1),
        ("$SYS.REQ.CLAIMS.PACK", "", 3),
        (update, "garbage", 1),
        (update, user_token(user_key(), site.a), 1),
        (update, account_token(site.b, other), 1),
        (update, account_token(site.b, site.operator, claims={"exp": 5}), 1),
        (update, account_token(site.b, site.operator, imports=[{"type": "stream"}]), 1),
        (f"$SYS.REQ.ACCOUNT.{a}.CLAIMS.UPDATE", account_token(site.b, site.operator), 1),
        (f"$SYS.REQ.ACCOUNT.{b}.CLAIMS.UPDATE", account_token(site.b, site.operator, name="last"), 1),
        (f"$SYS.REQ.ACCOUNT.{b}.CLAIMS.LOOKUP", "", 1),
        (update, account_token(account_key(), site.operator), 1),
        ("$SYS.REQ.CLAIMS.DELETE", generic(site.operator, site.operator.public, accounts=[a]), 1),
    ]
    ours, theirs = answers(site, requests)
    # The order of packed JWTs is undefined, and a new account has a different key on each server.
    assert [sorted(each) for each in ours] == [sorted(each) for each in theirs]
    files = [sorted(path.name for path in position.glob("*.jwt")) for position in (site.ours, site.theirs)]
    assert files[0] == files[1] == sorted(f"{key.public}.jwt" for key in (site.system, site.a, site.b))


@pytest.mark.req("EVT-REQ-006")
@pytest.mark.parametrize("hard", [False, True])
def test_account_deletion_requests_match_nats_server(tmp_path: Path, *, hard: bool) -> None:
    """A deletion must be self-signed by a trusted operator and list valid accounts. The system account stays."""
    site = Site(ResolverKind.FULL, tmp_path, allow_delete=True, hard_delete=hard)
    operator, a, unknown = site.operator, site.a.public, operator_key()
    requests = [
        ("$SYS.REQ.CLAIMS.DELETE", body, 1)
        for body in (
            "x",
            generic(operator, a, accounts=[a]),
            generic(unknown, unknown.public, accounts=[a]),
            generic(operator, operator.public),
            generic(operator, operator.public, accounts="x"),
            generic(operator, operator.public, accounts=[a, "x"]),
            generic(operator, operator.public, accounts=[site.system.public]),
            generic(operator, operator.public, accounts=[]),
            generic(operator, operator.public, accounts=[a]),
            generic(operator, operator.public, accounts=[a]),
        )
    ]
    requests += [("$SYS.REQ.CLAIMS.LIST", "", 1), (f"$SYS.REQ.ACCOUNT.{a}.CLAIMS.LOOKUP", "", 1)]
    ours, theirs = answers(site, requests)
    assert ours == theirs
    names = [sorted(path.name for path in position.iterdir()) for position in (site.ours, site.theirs)]
    assert names[0] == names[1]


@pytest.mark.req("EVT-REQ-006", "CFG-TOP-008")
@pytest.mark.parametrize("kind", [ResolverKind.MEMORY, ResolverKind.CACHE])
def test_memory_and_cache_resolvers_answer_like_nats_server(kind: ResolverKind, tmp_path: Path) -> None:
    """A memory resolver updates only accounts in use. Neither it nor a cache serves other servers."""
    site = Site(kind, tmp_path)
    a, b = site.a.public, site.b.public
    requests = [
        (f"$SYS.REQ.ACCOUNT.{a}.CLAIMS.LOOKUP", "", 1),
        ("$SYS.REQ.CLAIMS.PACK", "", 1),
        ("$SYS.REQ.CLAIMS.DELETE", "x", 1),
        ("$SYS.REQ.CLAIMS.UPDATE", account_token(site.b, site.operator), 1),
        (f"$SYS.REQ.ACCOUNT.{b}.CLAIMS.UPDATE", account_token(site.b, site.operator), 1),
        (f"$SYS.REQ.ACCOUNT.{a}.CLAIMS.UPDATE", account_token(site.a, site.operator), 1),
    ]
    ours, theirs = answers(site, requests)
    assert ours == theirs


@pytest.mark.req("PRO-AUT-015", "EVT-REQ-006")
@pytest.mark.parametrize("kind", [ResolverKind.MEMORY, ResolverKind.FULL])
def test_account_update_disconnects_users_like_nats_server(kind: ResolverKind, tmp_path: Path) -> None:
    """Users are closed if they are revoked or their signing key is removed or changed. Invalid claims are ignored."""
    site = Site(kind, tmp_path)
    plain, scoped = account_key(), account_key()

    def scope(subject: str) -> dict[str, object]:
        template = {"pub": {"allow": [subject]}, "sub": {}, "subs": -1, "data": -1, "payload": -1}
        return {"kind": "user_scope", "key": scoped.public, "role": "r", "template": template}

    first: list[object] = [plain.public, scope("x")]
    site.tokens[site.a.public] = account_token(site.a, site.operator, name="A", signing_keys=first)
    users = [user_key() for _ in range(5)]
    old = {"iat": int(time.time()) - 60}
    of_account = {"issuer_account": site.a.public}
    texts = [
        user_token(users[0], site.a, claims=old),
        user_token(users[1], plain, claims=old, **of_account),
        scoped_user_token(users[2], scoped, site.a.public, claims=old),
        user_token(users[3], site.a, claims=old),
        user_token(users[4], site.a, claims=old),
    ]
    updates = [
        account_token(site.a, operator_key(), signing_keys=[]),
        account_token(site.a, site.operator, signing_keys=[plain.public, scope("y")]),
        account_token(site.a, site.operator, signing_keys=[]),
        account_token(site.a, site.operator, revocations={users[0].public: int(time.time()) - 30}),
        account_token(site.a, site.operator, limits={**UNLIMITED, "conn": 1}),
        account_token(site.a, site.operator, limits={**UNLIMITED, "conn": 0}),
    ]
    seen: list[list[object]] = []
    for console in consoles(site):
        ends = [console.login(site.a, user, text) for user, text in zip(users, texts, strict=True)]
        happened: list[object] = []
        for update in updates:
            happened.append(console.request(f"$SYS.REQ.ACCOUNT.{site.a.public}.CLAIMS.UPDATE", update))
            happened.append([(b"" if end.closed else end.exchange(b""), end.closed) for end in ends])
        again = console.login(site.a, users[0], texts[0])
        seen.append([*happened, again.closed])
    assert seen[0] == seen[1]


@pytest.mark.req("PRO-AUT-015")
def test_deleting_an_account_disconnects_its_users(tmp_path: Path) -> None:
    """Deleting an account closes its connections and prevents new logins."""
    site = Site(ResolverKind.FULL, tmp_path, allow_delete=True)
    seen = []
    for console in consoles(site):
        user = user_key()
        end = console.login(site.a, user)
        body = generic(site.operator, site.operator.public, accounts=[site.a.public])
        answer = console.request("$SYS.REQ.CLAIMS.DELETE", body)
        received = end.exchange(b"")
        seen.append((answer, received, end.closed, console.login(site.a, user).closed))
    assert seen[0] == seen[1]
    assert seen[0][1:] == (b"-ERR 'Account Authentication Expired'\r\n", True, True)
