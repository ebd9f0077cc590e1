"""Scripts about account limits, the system account and reloads (PRO-ACC, PRO-LIV-004)."""

from dataclasses import replace
from typing import Final

from refjs.core.account.config import (
    AccountConfig,
    AccountLimits,
    Permissions,
    ResponseRule,
    SecurityConfig,
    SubjectRule,
)
from refjs.core.types.units import MINUTE
from tests.differential.accounts.security_play import (
    Ask,
    Come,
    Reload,
    Say,
    Script,
    connect,
    listen,
)
from tests.differential.accounts.security_words import P, options, pub, subs, tries, user

TOKENS: Final = Script(
    "too many tokens, too many subscriptions",
    """max_sub_tokens: 2
       max_subscriptions: 3
       authorization { users: [ {user: a, password: p, permissions: {subscribe: "ok.>"}}, {user: b, password: p} ] }""",
    replace(
        options(SecurityConfig(users=(user("a", Permissions(subscribe=SubjectRule(("ok.>",)))), user("b")))),
        max_sub_tokens=2,
        max_subscriptions=3,
    ),
    tuple(
        step
        for name in "ab"
        for step in tries(name, name, subs(
            b"no.b.c", b"no.b.c _sys_", b"ok.b.c _sys_", b"ok.b _sys_", b"ok.a", b"ok.a.b", b"ok.a..b", b"ok.b",
            b"ok.c", b"ok.d", b"ok.d _sys_", b"ok.d.e", b"ok..d", b"no.d"))
    ),
    ("PRO-SUB-005", "PRO-LIV-004", "PRO-SUB-008"),
)  # fmt: skip

LIMITS: Final = Script(
    "what an account limits",
    """max_payload: 20
       accounts { A { limits: {max_connections: 2, max_subscriptions: 3, max_payload: 10},
                      users: [{user: a, password: p}] },
                  B { limits: {max_payload: 30, max_subscriptions: -1, max_connections: -1},
                      users: [{user: b, password: p}] },
                  C { limits: {max_connections: 0}, users: [{user: c, password: p}] } }""",
    replace(
        options(
            SecurityConfig(
                accounts=(
                    AccountConfig("A", users=(user("a"),), limits=AccountLimits(2, 3, 10)),
                    AccountConfig("B", users=(user("b"),), limits=AccountLimits(-1, -1, 30)),
                    AccountConfig("C", users=(user("c"),), limits=AccountLimits(0)),
                )
            )
        ),
        max_payload=20,
    ),
    (
        Say("a", connect("a", P, protocol=1)), Say("a", b"PING\r\n"),
        Say("a", b"".join(subs(b"x", b"x", b"x", b"x", b"x..y"))), Say("a", b"SUB y 3\r\nUNSUB 1\r\nSUB y 4\r\n"),
        Say("a", b"PUB q 10\r\n0123456789\r\n"),
        *tries("a2", "a", []), Say("a3", connect("a", P)), Say("a4", connect("a", P, protocol=9)),
        Say("a5", connect("a", "x")), Say("a2", connect("a", P)), Say("a", b"PUB q 11\r\n01234567890\r\n"),
        Say("a6", connect("a", P)),
        Say("b", connect("b", P, protocol=1)), Say("b", b"PING\r\n"), Say("b", b"PUB q 21\r\n" + b"x" * 21 + b"\r\n"),
        Say("c", connect("c", P)),
        Say("b2", connect("b", P, name="n") + connect("a", P, name="m")),
    ),
    ("PRO-ACC-006", "PRO-LIV-004", "PRO-LIV-005", "PRO-CON-012", "PRO-AUT-011"),
    log=False,  # nats-server writes some of these lines twice.
)  # fmt: skip

SYSTEM: Final = Script(
    "the system account and another",
    """system_account: S
       accounts { S { users: [{user: s, password: p}] }, A { users: [{user: a, password: p}] } }""",
    options(
        SecurityConfig(
            accounts=(AccountConfig("S", users=(user("s"),)), AccountConfig("A", users=(user("a"),))),
            system_account="S",
        )
    ),
    (
        Say("s", connect("s", P, protocol=1)), Say("s", b"PING\r\n"), Say("a", connect("a", P, protocol=1)),
        Say("a", b"PING\r\n"), Say("a", b"SUB x 1\r\n"), Say("s", b"SUB x 1\r\n"), Say("a", pub(b"x")),
        Say("s", pub(b"x")), Say("a", connect("s", P)), Say("a", pub(b"x")),
    ),
    ("PRO-ACC-001", "PRO-ACC-007", "PRO-INF-006"),
)  # fmt: skip

TOO_MANY: Final = Script(
    "more clients than the server takes",
    "max_connections: 1",
    replace(options(SecurityConfig()), max_connections=1),
    (Say("a", connect()), Say("b", b"")),
    ("PRO-CON-012",),
)

RELOAD: Final = Script(
    "other users, passwords, permissions, limits and accounts than before",
    """accounts { A { users: [{user: a, password: p}, {user: a2, password: p}, {user: a3, password: p},
                              {user: mv, password: p}, {user: r, password: p}] },
                  B { users: [{user: b, password: p}] }, D { users: [{user: d, password: p}] } }""",
    options(
        SecurityConfig(
            accounts=(
                AccountConfig("A", users=tuple(user(name) for name in ("a", "a2", "a3", "mv", "r"))),
                AccountConfig("B", users=(user("b"),)),
                AccountConfig("D", users=(user("d"),)),
            )
        )
    ),
    (
        *(step for name in ("a", "a2", "a3", "mv", "r", "b", "d") for step in tries(name, name, [])),
        Say("a", b"".join(subs(b"x", b"ok.>", b"ok.no", b"y"))), Say("r", b"".join(subs(b"x", b"ok.>", b"x q"))),
        Say("b", b"SUB x 1\r\n"), Come("silent"),
        Reload(
            """accounts { A { limits: {max_connections: 9, max_payload: 5},
                   users: [{user: a, password: p, permissions: {
                       subscribe: {allow: ["ok.>", "y"], deny: "ok.no"}, publish: "x"}},
                       {user: r, password: p, permissions: {subscribe: {allow: ["ok.>"], deny: "ok.no"}}},
                       {user: a3, password: changed}] },
                 B { users: [{user: b, password: p}, {user: mv, password: p}, {user: new, password: p}] } }""",
            SecurityConfig(
                accounts=(
                    AccountConfig(
                        "A",
                        users=(
                            user("a", Permissions(SubjectRule(("x",)), SubjectRule(("ok.>", "y"), ("ok.no",)))),
                            user("r", Permissions(subscribe=SubjectRule(("ok.>",), ("ok.no",)))),
                            user("a3", password="changed"),
                        ),
                        limits=AccountLimits(9, -1, 5),
                    ),
                    AccountConfig("B", users=(user("b"), user("mv"), user("new"))),
                )
            ),
        ),
        Say("r", pub(b"ok.no") + pub(b"ok.yes") + b"SUB ok.a 7\r\n"), Say("r", b"PUB a 6\r\n123456\r\n"),
        *tries("new", "new", []), Say("new", pub(b"x")), Say("d2", connect("d", P)),
        Say("a4", connect("a3", "changed")),
    ),
    ("PRO-AUT-008", "CFG-RLD-002"),
    log=False,  # The order in which clients are checked is undefined.
)  # fmt: skip

USER_INFO: Final = Script(
    "what users are told of themselves",
    """accounts { A { default_permissions: {publish: {deny: "none"}}, users: [ {user: a, password: p},
        {user: b, password: p, permissions: {publish: {allow: ["$SYS.REQ.USER.INFO"], deny: "c"},
            subscribe: {allow: ["_INBOX.b"], deny: ["d q"]}, allow_responses: {max: 3, expires: "1m"}}},
        {user: c, password: p, permissions: {publish: {allow: ">"}, allow_responses: true}} ] } }""",
    options(
        SecurityConfig(
            accounts=(
                AccountConfig(
                    "A",
                    users=(
                        user("a"),
                        user("b", Permissions(
                            SubjectRule(("$SYS.REQ.USER.INFO",), ("c",)),
                            SubjectRule(("_INBOX.b",), ("d q",)),
                            ResponseRule(3, MINUTE),
                        )),
                        user("c", Permissions(SubjectRule((">",)), responses=ResponseRule())),
                    ),
                    default_permissions=Permissions(SubjectRule(deny=("none",))),
                ),
            )
        )
    ),
    tuple(
        step
        for name in "abc"
        for step in (Say(name, connect(name, P) + listen(name)), Ask(name, "$SYS.REQ.USER.INFO"))
    ),
    ("PRO-ACC-009",),
)  # fmt: skip

CASES: Final = (USER_INFO, TOKENS, LIMITS, SYSTEM, TOO_MANY, RELOAD)
