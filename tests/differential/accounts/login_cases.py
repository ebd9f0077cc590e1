"""Scripts about authentication: each has a configuration and clients that try to log in (PRO-AUT, PRO-CON)."""

import base64
from typing import Final

import bcrypt

from refjs.core.account.claims.nkey import Role
from refjs.core.account.config import (
    ConnectionType,
    Permissions,
    SecurityConfig,
    SubjectRule,
    UserConfig,
)
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.testing.identities import Key
from tests.differential.accounts.security_play import (
    SHORT_WAIT,
    Come,
    Say,
    Script,
    Wait,
    connect,
    raw_url,
    signed,
)
from tests.differential.accounts.security_words import P, attempts, bytes_of, options, pub, user

KEY: Final = Key(Role.USER, bytes(32))
OTHER_KEY: Final = Key(Role.USER, bytes([7] * 32))
HASH: Final = bcrypt.hashpw(b"secret", bcrypt.gensalt(4, prefix=b"2a")).decode()


_FIRST: Final = (
    b"PING\r\n", b"PUB a 1\r\nx\r\n", b"X", b"SUB a 1\r\n", b"INFO {}\r\n", b"+OK\r\n", b"UNSUB 1\r\n",
)  # fmt: skip

_PASSWORDS: Final = (("a", P), ("b", HASH), ("c", "$2a$bad"), ("d", "$2a$04$bad"))

PASSWORDS: Final = Script(
    "users with passwords, plain and hashed",
    f"""authorization {{ timeout: 1, users: [
        {{user: a, password: p}}, {{user: b, password: "{HASH}"}}, {{user: c, password: "$2a$bad"}},
        {{user: d, password: "$2a$04$bad"}} ] }}""",
    options(
        SecurityConfig(
            users=(*(user(name, password=password) for name, password in _PASSWORDS),),
            timeout=SECOND,
        )
    ),
    attempts(
        *_FIRST,
        connect(), connect("a"), connect("a", "x"), connect("z", "p"), connect("a", "p"), connect(auth_token="p"),
        connect("a", "p", nkey="x"), connect("b", "secret"), connect("b", HASH), connect("b", "x"),
        connect("c", "$2a$bad"), connect("d", "$2a$04$bad"), connect("a", "p", protocol=1) + b"PING\r\n",
        connect("a", "x", protocol=3), connect("a", "p", protocol=3), connect("a", "x", no_responders=True),
        connect("a", "p", no_responders=True), connect("a", "p", account="X"), connect("a", "p", new_account=True),
        connect("a", "p", account="X", protocol=3), connect("a", "p", verbose=True),
        connect("a", "p", verbose=True) + connect("a", "x", verbose=True),
        connect("a", "p") + b"SUB x 1\r\n" + connect("b", "secret") + pub(b"x"),
        connect("a", "p", verbose=True, pedantic=True) + b'CONNECT {}\r\nCONNECT {"pass":"q"}\r\n',
    ),
    ("PRO-CON-004", "PRO-CON-006", "PRO-CON-007", "PRO-CON-008", "PRO-CON-009", "PRO-CON-011", "PRO-AUT-001",
     "PRO-AUT-002", "PRO-INF-006", "PRO-LOG-001", "PRO-LOG-002"),
)  # fmt: skip

BROKEN: Final = Script(
    "what begins like CONNECT and is none",
    "authorization { users: [ {user: a, password: p} ] }",
    options(SecurityConfig(users=(user("a"),))),
    attempts(b"CX", b"CONNEX\r\n", b"CONNECT x\r\n", b"CONNECT " + b"x" * 5000, b"C\r\n", b"X", b"PUBX"),
    ("PRO-CON-004", "PRO-CON-005", "PRO-OPS-012"),
    log=False,  # refjs does not log the state of its parser.
)

TOKEN: Final = Script(
    "a token",
    "authorization { token: tok }",
    options(SecurityConfig(token="tok")),
    attempts(
        connect(), connect(auth_token="tok"), connect(auth_token="no"), connect("tok"), connect("a", "tok"),
        connect("x", auth_token="tok"), connect(auth_token="tok", protocol=1) + b"PING\r\n", b"SUB a 1\r\n",
        connect(auth_token="tok") + b"SUB a _sys_ 1\r\n",
        connect(auth_token="tok", name='the "name"', lang="py", version="1") + b"SUB a _sys_ 1\r\n",
    ),
    ("PRO-AUT-001", "PRO-CON-011"),
)  # fmt: skip

HASHED_TOKEN: Final = Script(
    "a hashed token",
    f'authorization {{ token: "{HASH}" }}',
    options(SecurityConfig(token=HASH)),
    attempts(connect(auth_token="secret"), connect(auth_token=HASH), connect(auth_token="")),
    ("PRO-AUT-002",),
)

NKEYS: Final = Script(
    "keys that sign a challenge",
    f"authorization {{ users: [ {{nkey: {KEY.public}}}, {{user: a, password: p}} ] }}",
    options(SecurityConfig(users=(UserConfig(nkey=KEY.public), user("a")))),
    attempts(
        connect(), signed(KEY, raw_url), signed(KEY, base64.b64encode),
        signed(KEY, bytes_of(b"")), signed(KEY, bytes_of(raw_url(b"x" * 64))),
        signed(KEY, bytes_of(b"!!")), signed(OTHER_KEY, raw_url), connect(nkey=KEY.public),
        connect(nkey="x", sig="x"), connect("a", "p"), connect("a", "p", nkey=KEY.public),
        signed(KEY, raw_url, user="a"), signed(KEY, raw_url, protocol=1), signed(KEY, raw_url, protocol=7),
    ),
    ("PRO-AUT-003", "PRO-INF-005"),
)  # fmt: skip

NO_AUTH_USER: Final = Script(
    "a user for those who say nothing",
    f"""no_auth_user: v
        authorization {{ users: [
        {{user: v, password: p, permissions: {{publish: a}}}}, {{user: w, password: p}}, {{nkey: {KEY.public}}} ] }}""",
    options(
        SecurityConfig(
            users=(user("v", Permissions(SubjectRule(("a",)))), user("w"), UserConfig(nkey=KEY.public)),
            no_auth_user="v",
        )
    ),
    attempts(
        connect(), pub(b"b"), pub(b"a"), connect("w"), connect("w", "p"), connect(auth_token="x"), connect(nkey="x"),
        connect(sig="x"), connect(jwt="x"), connect(protocol=1) + b"PING\r\n", b'CONNECT {"pass":"q"}\r\n',
        b"SUB x 1\r\n" + connect("w", "p") + pub(b"b"), b"INFO {}\r\n", b"+OK\r\n", b"PING\r\n",
        b"SUB > 1\r\n" + pub(b"a") + connect() + pub(b"a"), connect() + b"SUB x 1\r\n" + connect("w", "p") + pub(b"x"),
    ),
    ("PRO-AUT-007", "PRO-INF-004", "PRO-CON-004"),
)  # fmt: skip

NOBODY_NEEDED: Final = Script(
    "no authentication",
    "port: -1",
    options(SecurityConfig()),
    attempts(connect("x") + b"SUB a _sys_ 1\r\n", connect(nkey="x") + b"SUB a _sys_ 1\r\n",
             connect(auth_token="x") + b"SUB a _sys_ 1\r\n", b"SUB a _sys_ 1\r\n",
             connect(name="n", lang="l") + b"SUB a _sys_ 1\r\n" + connect("y", name="m") + b"SUB a _sys_ 1\r\n"),
    ("PRO-ACC-008", "PRO-CON-003", "PRO-LOG-001"),
)  # fmt: skip

CONNECTION_TYPES: Final = Script(
    "users for some listeners only",
    """authorization { users: [ {user: s, password: p, allowed_connection_types: ["STANDARD", "MQTT"]},
        {user: w, password: p, allowed_connection_types: ["WEBSOCKET"]} ] }""",
    options(
        SecurityConfig(
            users=(
                user("s", types=frozenset({ConnectionType.STANDARD, ConnectionType.MQTT})),
                user("w", types=frozenset({ConnectionType.WEBSOCKET})),
            )
        )
    ),
    attempts(connect("s", P), connect("w", P)),
    ("PRO-AUT-009",),
)

TIMEOUT: Final = Script(
    "a client that says nothing",
    "no_auth_user: a\nauthorization { timeout: 0.2, users: [ {user: a, password: p} ] }",
    options(SecurityConfig(users=(user("a"),), no_auth_user="a", timeout=200 * MILLISECOND)),
    (Say("speaks", connect("a", P)), Come("silent"), Wait(SHORT_WAIT)),
    ("PRO-CON-010", "PRO-AUT-013"),
)

CASES: Final = (TIMEOUT, PASSWORDS, BROKEN, TOKEN, HASHED_TOKEN, NKEYS, NO_AUTH_USER, NOBODY_NEEDED, CONNECTION_TYPES)
