"""Scripts about operator mode: which claims admit a client, and with which permissions (PRO-AUT-004 and following)."""

import json
import time
from collections.abc import Callable
from typing import Final, final

from refjs.core.account.config import SecurityConfig, TrustConfig
from refjs.core.account.external_services import ExternalServices, MemoryClaims
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.units import MILLISECOND
from refjs.server.machine.zones import KnownZones
from refjs.testing.identities import (
    JETSTREAM,
    UNLIMITED,
    Key,
    account_key,
    account_token,
    first_version_token,
    operator_key,
    operator_token,
    scoped_user_token,
    token,
    user_key,
    user_token,
)
from tests.differential.accounts.security_play import Ask, Say, Script, Step, Wait, connect, listen, raw_url

NOW: Final = int(time.time())
TOMORROW: Final = NOW + 86_400
"""A time that stays in the future during the longest test run."""


@final
class Realm:
    """An operator, its system account, and the JWTs of its accounts."""

    def __init__(self, *, jetstream: bool = False) -> None:
        self.operator, self.system = operator_key(), account_key()
        self.jetstream = jetstream
        self.tokens = {self.system.public: account_token(self.system, self.operator, name="SYS")}

    def account(self, key: Key | None = None, **body: object) -> Key:
        """Add an account, and return its key."""
        known = account_key() if key is None else key
        self.tokens[known.public] = account_token(known, self.operator, **body)
        return known

    def script(
        self, name: str, steps: list[Step], *requirements: str, log: bool = True, claimed: str = "", **operator: object
    ) -> Script:
        """Return a script whose server trusts this operator, or the operator JWT ``claimed`` if it is given."""
        claimed = claimed or operator_token(self.operator, **operator)
        preload = "\n".join(f"{account}: {text}" for account, text in self.tokens.items())
        security = SecurityConfig(trust=TrustConfig(operators=(claimed,)), system_account=self.system.public)
        return Script(
            name,
            f"""operator: {claimed}
                system_account: {self.system.public}
                resolver: MEMORY
                resolver_preload {{ {preload} }}""",
            BrokerOptions(security=security, jetstream=self.jetstream),
            tuple(steps),
            requirements,
            log,
            ExternalServices(MemoryClaims(tuple(self.tokens.items())), zones=KnownZones()),
        )


def shows(text: str, signer: Key | None, **options: str | int | bool) -> Callable[[str], bytes]:
    """Return a CONNECT that presents a JWT and signs the nonce with ``signer``."""

    def line(nonce: str) -> bytes:
        given: dict[str, str | int | bool] = {"jwt": text, "headers": True, "no_responders": True, **options}
        if signer is not None:
            given["sig"] = raw_url(signer.sign(nonce.encode())).decode()
        return connect(**given)

    return line


def _logins() -> Script:
    realm, key = Realm(), user_key()
    signer, scoped, unknown, bad = account_key(), account_key(), account_key(), account_key()
    template = {"pub": {}, "sub": {}, "subs": -1, "data": -1, "payload": -1}
    account = realm.account(
        signing_keys=[signer.public, {"kind": "user_scope", "key": scoped.public, "role": "r", "template": template}],
        revocations={user_key().public: NOW, key.public: NOW - 100},
    )
    no_bearers = realm.account(limits={**UNLIMITED, "disallow_bearer": True})
    all_gone = realm.account(revocations={"*": TOMORROW})
    expired = realm.account(claims={"exp": NOW - 9})
    early = realm.account(claims={"nbf": TOMORROW})
    realm.tokens[bad.public] = account_token(bad, operator_key())
    issued: dict[str, object] = {"iat": NOW - 200}
    cases: list[tuple[str, Key | None]] = [
        (user_token(key, account), key),
        (user_token(key, account, claims=issued), key),
        (user_token(key, account), None),
        (user_token(key, account), user_key()),
        (user_token(key, account, bearer_token=True), None),
        (user_token(key, no_bearers, bearer_token=True), None),
        (user_token(key, no_bearers), key),
        (user_token(key, all_gone), key),
        (user_token(key, expired), key),
        (user_token(key, early), key),
        (user_token(key, bad), key),
        (user_token(key, unknown), key),
        (user_token(key, signer), key),
        (user_token(key, signer, issuer_account=account.public), key),
        (user_token(key, unknown, issuer_account=account.public), key),
        (user_token(key, scoped, issuer_account=account.public), key),
        (scoped_user_token(key, scoped, account.public), key),
        (scoped_user_token(key, scoped, account.public, bearer_token=True), None),
        (user_token(key, account, claims={"exp": NOW - 1}), key),
        (user_token(key, account, claims={"nbf": TOMORROW}), key),
        (user_token(key, account, src=["10.0.0.0/8"]), key),
        (user_token(key, account, src=["127.0.0.0/8"]), key),
        (user_token(key, account, src=["127.0.0.1"]), key),
        (user_token(key, account, times=[{"start": "00:00:00", "end": "23:59:59"}]), key),
        (user_token(key, account, times=[{"start": "00:00:00", "end": "00:00:00"}]), key),
        (user_token(key, account, times=[{"start": "00:00:00", "end": "1:00"}]), key),
        (user_token(key, account, times=[{"start": "00:00:00", "end": "23:59:59"}], times_location="No/Where"), key),
        (user_token(key, account, allowed_connection_types=["WEBSOCKET"]), key),
        (user_token(key, account, allowed_connection_types=["standard"]), key),
        (user_token(key, account, allowed_connection_types=["X"]), key),
        (user_token(key, account, proxy_required=True), key),
        (account_token(account, realm.operator), account),
        ("", None),
        ("abc", None),
    ]
    steps: list[Step] = [Say(f"c{n}", shows(text, signer)) for n, (text, signer) in enumerate(cases)]
    steps += [Say("named", connect("a", "b")), Say("silent", b"")]
    return realm.script("tokens that hold, and those that do not", steps, "PRO-AUT-004", "PRO-AUT-009", "PRO-AUT-014")


def _first_version() -> Script:
    """Return a script with version 1 JWTs for the operator, the accounts, the users and an activation."""
    realm, key, signer, other = Realm(), user_key(), account_key(), account_key()
    exporter = account_key()
    limits = {name: value for name, value in UNLIMITED.items() if name != "leaf"}
    leave = first_version_token("activation", other.public, exporter, {"subject": "q", "type": "service"})
    offered = [{"subject": "q", "type": "service", "token_req": True}, {"subject": "st.>", "type": "stream"}]
    service = {"subject": "mine", "to": "q", "account": exporter.public, "type": "service", "token": leave}
    stream = {"subject": "st.>", "to": "pre", "account": exporter.public, "type": "stream"}
    accounts: list[tuple[Key, dict[str, object]]] = [
        (exporter, {"limits": limits, "signing_keys": [signer.public], "exports": offered}),
        (other, {"limits": limits, "imports": [service, stream]}),
        (realm.system, {"limits": limits}),
    ]
    for account, body in accounts:
        realm.tokens[account.public] = first_version_token("account", account.public, realm.operator, body, name="A")
    users = {
        "plain": first_version_token("user", key.public, exporter, {"pub": {}, "sub": {}}),
        "signed": first_version_token(
            "user", key.public, signer, {"pub": {"allow": ["a"]}}, issuer_account=exporter.public
        ),
        "importer": first_version_token("user", key.public, other, {}, tags=["x"]),
        "far": first_version_token("user", key.public, exporter, {"src": "192.0.2.0/24,198.51.100.0/24"}),
        "near": first_version_token("user", key.public, exporter, {"src": "192.0.2.0/24, 127.0.0.0/8"}),
        "small": first_version_token("user", key.public, exporter, {"payload": 3, "max": 1}),
        "revoked": first_version_token("user", key.public, signer, {"pub": {}}),
        "bearer": first_version_token("user", key.public, exporter, {"bearer_token": True}),
    }
    steps: list[Step] = [Say(name, shows(text, None if name == "bearer" else key)) for name, text in users.items()]
    steps += [
        Say("plain", b"SUB q 1\r\nSUB a 2\r\n"),
        Say("importer", b"SUB pre.> 1\r\n"),
        Say("importer", b"PUB mine 1\r\nx\r\n"),
        Say("signed", b"PUB a 1\r\nx\r\nPUB b 1\r\nx\r\n"),
        Say("near", b"PUB st.1 1\r\ny\r\n"),
        Say("small", b"PUB a 4\r\nlong\r\n"),
    ]
    claimed = first_version_token("operator", realm.operator.public, realm.operator, {}, name="OP")
    return realm.script("tokens of version 1", steps, "PRO-AUT-004", "PRO-AUT-016", claimed=claimed)


def _rights() -> Script:
    realm = Realm()
    plain = realm.account()
    denying = realm.account(default_permissions={"pub": {"deny": ["d"]}, "sub": {"allow": ["s.>"]}})
    small = realm.account(limits={**UNLIMITED, "conn": 2, "subs": 3, "payload": 6})
    tries = b"SUB s.a 1\r\nSUB s.b 2\r\nSUB x 3\r\nSUB s.c 4\r\nPUB d 0\r\n\r\nPUB s.a 3\r\nabc\r\nPUB x 5\r\n12345\r\n"
    bodies: list[dict[str, object]] = [
        {},
        {"subs": 2, "payload": 4},
        {"subs": 1, "payload": 3},
        {"subs": 100, "payload": 1 << 30},
        {"data": 2},  # nats-server parses this limit but does not enforce it.
        {"pub": {"allow": ["s.>"], "deny": ["s.b"]}, "sub": {"deny": ["s.b"]}},
        {"resp": {"max": 1, "ttl": 0}},
        {"sub": {"allow": ["s.a q"]}},
    ]
    steps: list[Step] = []
    for n, account in enumerate((plain, denying, small)):
        for m, body in enumerate(bodies):
            key = user_key()
            steps += [
                Say(f"c{n}.{m}", shows(user_token(key, account, **body), key)),
                Say(f"c{n}.{m}", tries),
            ]
    return realm.script("rights and limits by claims", steps, "PRO-AUT-011", "PRO-PRM-008", "PRO-ACC-006", log=False)


def _entries() -> Script:
    realm, scope = Realm(), account_key()
    template = {"pub": {"allow": ["y q", "z"]}, "sub": {}, "subs": -1, "data": -1, "payload": -1}
    account = realm.account(
        signing_keys=[{"kind": "user_scope", "key": scope.public, "role": "r", "template": template}]
    )
    strange = realm.account(default_permissions={"pub": {"allow": ["y q"]}})
    rules: list[dict[str, object]] = [
        {"allow": [entry]}
        for entry in ("y q", "y q r", "y  q", "y ", " q", "", "y.", ".y", "y..q", "y q..r", "y*", "y q*")
    ]
    users = [(account, user_key(), {side: rule}) for rule in rules for side in ("pub", "sub")]
    users += [(account, user_key(), {"pub": {"deny": ["y q"]}}), (account, user_key(), {"sub": {"deny": ["y q"]}})]
    users += [(strange, user_key(), {})]
    steps: list[Step] = [
        Say(f"c{n}", shows(user_token(key, signer, **body), key)) for n, (signer, key, body) in enumerate(users)
    ]
    scoped = user_key()
    steps += [Say("s", shows(scoped_user_token(scoped, scope, account.public), scoped))]
    steps += [Say("s", b"PUB y 0\r\n\r\nPUB z 0\r\n\r\n")]
    return realm.script("entries of permissions that are none", steps, "PRO-PRM-009", log=False)


def _scopes() -> Script:
    realm, account = Realm(), account_key()
    rules: list[dict[str, object]] = [
        {"allow": ["x.{{name()}}"]},
        {"allow": ["x.{{ NAME() }}.>", "{{name()}}y"]},
        {"allow": ["x.{{account-name()}}", "x.{{account-tag(reg)}}"]},
        {"allow": ["x.{{tag(A)}}.{{tag(b)}}"]},
        {"allow": ["x.{{tag(Up)}}", "x.{{tag(up)}}"]},
        {"allow": ["x.{{tag(none)}}", "y"]},
        {"allow": ["x.{{tag(none)}}"]},
        {"allow": ["x.{{tag(wild)}}"]},
        {"deny": ["x.{{tag(a)}}"]},
        {"deny": ["x.{{tag(none)}}"]},
        {"allow": ["x.{{other()}}", "y"]},
        {"allow": ["x.{{name()}} q", "y"]},
    ]
    keys = [account_key() for _ in rules]
    limits = {"subs": -1, "data": -1, "payload": 9}
    scopes = [
        {"kind": "user_scope", "key": key.public, "role": "r", "template": {"pub": rule, "sub": rule, **limits}}
        for key, rule in zip(keys, rules, strict=True)
    ]
    realm.account(account, name="HERE", signing_keys=scopes, tags=["reg:eu"])
    subjects = ["x.bob", "x.bob.1", "boby", "x.HERE", "x.eu", "x.1.3", "x.2.4", "x.3.1", "x.one", "x.1", "y", "x.any"]
    said = [f"PUB {each} 0\r\n\r\nSUB {each} {n}\r\nUNSUB {n}\r\n" for n, each in enumerate(subjects)]
    tries = "".join(said).encode()
    tags = ["a:1", "a:2", "b:3", "b:4", "Up:one", "wild:*"]
    steps: list[Step] = []
    for n, key in enumerate(keys):
        user = user_key()
        text = scoped_user_token(user, key, account.public, name="bob", tags=tags)
        steps += [Say(f"c{n}", shows(text, user)), Say(f"c{n}", tries)]
    return realm.script("scoped signing keys", steps, "PRO-AUT-014", log=False)


def build_expiry_script(lifetime: int = 1) -> Script:
    """Return a script in which a user and an account expire after ``lifetime`` seconds, and a client reconnects."""
    realm, key = Realm(), user_key()
    soon: dict[str, object] = {"exp": int(time.time()) + lifetime}
    account, short = realm.account(), realm.account(claims=soon)
    steps: list[Step] = [
        Say("user", shows(user_token(key, account, claims=soon), key)),
        Say("account", shows(user_token(key, short), key)),
        Wait((1_000 * lifetime + 300) * MILLISECOND),
        Say("reconnected", shows(user_token(key, short), key)),
    ]
    return realm.script("claims that run out", steps, "PRO-AUT-004")


def _activation(subject: str, to: Key, by: Key, kind: str = "stream", **body: object) -> str:
    return token("activation", to.public, by, {"subject": subject, "kind": kind, **body})


def _activations() -> Script:
    realm, exporter, signer, unknown = Realm(), account_key(), account_key(), account_key()
    importers = [account_key() for _ in range(16)]
    exports = [
        {"name": "o", "subject": "open.>", "type": "stream"},
        {"name": "c", "subject": "closed.>", "type": "stream", "token_req": True},
        {
            "name": "r",
            "subject": "gone.>",
            "type": "stream",
            "token_req": True,
            "revocations": {importers[0].public: TOMORROW},
        },
        {"name": "s", "subject": "svc", "type": "service", "token_req": True},
    ]
    realm.account(exporter, name="EXP", exports=exports, signing_keys=[signer.public])
    claimed = {"issuer_account": exporter.public}
    tokens: list[tuple[str, Callable[[Key], str]]] = [
        ("gone.a", lambda key: _activation("gone.a", key, exporter)),
        ("open.a", lambda _: ""),
        ("closed.a", lambda _: ""),
        ("closed.a", lambda key: _activation("closed.a", key, exporter)),
        ("closed.a", lambda key: _activation("closed.>", key, exporter)),
        ("closed.a", lambda key: _activation("closed.b", key, exporter)),
        ("closed.a", lambda _: _activation("closed.a", user_key(), exporter)),
        ("closed.a", lambda key: _activation("closed.a", key, unknown)),
        ("closed.a", lambda key: _activation("closed.a", key, signer)),
        ("closed.a", lambda key: _activation("closed.a", key, signer, **claimed)),
        ("closed.a", lambda key: _activation("closed.a", key, unknown, **claimed)),
        ("closed.a", lambda key: _activation("closed.a", key, exporter, "service")),
        ("closed.a", lambda key: _activation("closed.a", key, exporter, claims={"exp": NOW - 5})),
        ("closed.a", lambda key: _activation("closed.a", key, exporter, claims={"nbf": TOMORROW})),
        ("closed.a", lambda _: "garbage"),
        ("other.a", lambda _: ""),
    ]
    steps: list[Step] = []
    for n, (key, (subject, make)) in enumerate(zip(importers, tokens, strict=True)):
        wanted = {"name": "n", "subject": subject, "type": "stream", "account": exporter.public, "token": make(key)}
        realm.account(key, imports=[wanted])
        user = user_key()
        steps += [Say(f"c{n}", shows(user_token(user, key), user)), Say(f"c{n}", b"SUB > 1\r\n")]
    user = user_key()
    steps.append(Say("exp", shows(user_token(user, exporter), user)))
    steps += [Say("exp", f"PUB {s} 1\r\n!\r\n".encode()) for s in ("open.a", "closed.a", "gone.a", "other.a")]
    return realm.script("activation tokens", steps, "PRO-AUT-016")


def _sharing() -> Script:
    realm, exporter, importer = Realm(), account_key(), account_key()
    exports = [
        {"name": "o", "subject": "open.>", "type": "stream"},
        {"name": "s", "subject": "svc.*", "type": "service", "response_type": "Singleton"},
        {"name": "t", "subject": "old", "type": "service"},
    ]
    realm.account(exporter, name="EXP", exports=exports)
    theirs = {"account": exporter.public}
    imports = [
        {"name": "a", "subject": "open.a", "type": "stream", "local_subject": "here.a", **theirs},
        {"name": "b", "subject": "open.b", "type": "stream", "to": "pre", **theirs},
        {"name": "s", "subject": "svc.one", "type": "service", "local_subject": "do", **theirs},
        {"name": "t", "subject": "ask", "to": "old", "type": "service", **theirs},
    ]
    realm.account(importer, name="IMP", imports=imports, mappings={"from": [{"subject": "into", "weight": 100}]})
    users = {"exp": (exporter, user_key()), "imp": (importer, user_key())}
    steps: list[Step] = [Say(name, shows(user_token(key, account), key)) for name, (account, key) in users.items()]
    steps += [
        Say("imp", b"SUB here.> 1\r\nSUB pre.> 2\r\nSUB open.> 3\r\nSUB into 4\r\nSUB from 5\r\n" + listen("imp")),
        Say("exp", b"SUB svc.* 1\r\nSUB old 2\r\n"),
        Say("exp", b"PUB open.a 1\r\n!\r\nPUB open.b 1\r\n?\r\n"),
        Say("imp", b"PUB from 2\r\nhi\r\n"),
        Say("imp", b"PUB do 2\r\nhi\r\nPUB ask 2\r\nho\r\nPUB svc.one 2\r\nno\r\nPUB old 2\r\nno\r\n"),
    ]
    return realm.script("exports, imports and mappings by claims", steps, "PRO-ACC-002", "PRO-ACC-005")


def _jetstream() -> Script:
    realm = Realm(jetstream=True)
    limits = {"mem_storage": 1000, "disk_storage": 2000, "streams": 2, "consumer": 1}
    accounts = {
        "none": realm.account(limits=UNLIMITED),
        "all": realm.account(limits={**UNLIMITED, **JETSTREAM}),
        "some": realm.account(limits={**UNLIMITED, **limits}),
        "disk": realm.account(limits={**UNLIMITED, "disk_storage": -1, "streams": -1, "consumer": -1}),
        "tiers": realm.account(limits={**UNLIMITED, "tiered_limits": {"R1": {"disk_storage": 500, "streams": 1}}}),
    }
    steps: list[Step] = []
    for name, account in accounts.items():
        key = user_key()
        steps.append(Say(name, shows(user_token(key, account), key)))
        steps.append(Say(name, listen(name)))
        if name == "none":
            steps.append(Ask(name, "$JS.API.INFO"))
            continue
        steps.append(Ask(name, "$JS.API.INFO"))
        steps += [
            _create(name, "F1", storage="file", max_bytes=400),
            _create(name, "M1", storage="memory", max_bytes=900),
            _create(name, "M2", storage="memory", max_bytes=900),
            _create(name, "F2", storage="file", max_bytes=3000),
            _create(name, "F3", storage="file"),
            _create(name, "F4", storage="file"),
            Ask(name, "$JS.API.INFO"),
        ]
    return realm.script("JetStream by claims", steps, "PRO-AUT-010", "STR-API-021", log=False)


def _create(client: str, stream: str, **config: object) -> Ask:
    body = {"name": stream, "subjects": [stream], **config}
    return Ask(client, f"$JS.API.STREAM.CREATE.{stream}", json.dumps(body).encode())


BUILDERS: Final = (
    _logins,
    _first_version,
    _rights,
    _entries,
    _scopes,
    build_expiry_script,
    _activations,
    _sharing,
    _jetstream,
)
"""The functions that build the scripts. Each use builds a new script, because some JWTs expire quickly."""
