"""Scripts about what users may publish and subscribe to (PRO-PRM)."""

from typing import Final

from refjs.core.account.config import (
    AccountConfig,
    Permissions,
    ResponseRule,
    SecurityConfig,
    SubjectRule,
)
from refjs.core.types.units import MILLISECOND, SECOND
from tests.differential.accounts.security_play import (
    SHORT_WAIT,
    Say,
    Script,
    Step,
    Wait,
    connect,
)
from tests.differential.accounts.security_words import P, options, pub, subs, tries, user

_PERMISSIONS: Final = """authorization { users: [ {user: all, password: p},
    {user: both, password: p, permissions: {
        publish: {allow: ["ok.>", "x.*"], deny: ["ok.no", "x.no.>"]},
        subscribe: {allow: ["s.>", "w.*"], deny: ["s.no", "s.*.no.>"]}}},
    {user: deny, password: p, permissions: {subscribe: {deny: ["d.no", "d.*.q", "*.x"]}}},
    {user: queue, password: p, permissions: {subscribe: {
        allow: ["q.a one", "q.a tw*", "q.b", "q.c *", "q.d v1.>", "q.e >", "q.f", "q.f one"],
        deny: ["q.b bad", "q.z", "q.y", "q.y bad"]}}},
    {user: held, password: p, permissions: {subscribe: {deny: ["k.b bad", "k.c", "k.d ba.>"]}}},
    {user: none, password: p, permissions: {subscribe: {deny: ">"}, publish: {deny: ">"}}},
    {user: any, password: p, permissions: {subscribe: {allow: ">"}, publish: {allow: ">"}}},
    {user: empty, password: p, permissions: {subscribe: {allow: []}, publish: {allow: []}}},
    {user: pub, password: p, permissions: {publish: "a"}},
    {user: once, password: p, permissions: {subscribe: "req.>", allow_responses: true}},
    {user: twice, password: p,
        permissions: {subscribe: "req.>", publish: "ok", allow_responses: {max: 2, expires: "300ms"}}},
    {user: often, password: p, permissions:
        {subscribe: "req.>", publish: {deny: ["nope.>"]}, allow_responses: {max: -1, expires: "5s"}}} ] }"""

_USERS: Final = SecurityConfig(
    users=(
        user("all"),
        user("both", Permissions(SubjectRule(("ok.>", "x.*"), ("ok.no", "x.no.>")),
                                 SubjectRule(("s.>", "w.*"), ("s.no", "s.*.no.>")))),
        user("deny", Permissions(subscribe=SubjectRule(deny=("d.no", "d.*.q", "*.x")))),
        user("queue", Permissions(subscribe=SubjectRule(
            ("q.a one", "q.a tw*", "q.b", "q.c *", "q.d v1.>", "q.e >", "q.f", "q.f one"),
            ("q.b bad", "q.z", "q.y", "q.y bad")))),
        user("held", Permissions(subscribe=SubjectRule(deny=("k.b bad", "k.c", "k.d ba.>")))),
        user("none", Permissions(SubjectRule(deny=(">",)), SubjectRule(deny=(">",)))),
        user("any", Permissions(SubjectRule((">",)), SubjectRule((">",)))),
        user("empty", Permissions(SubjectRule(()), SubjectRule(()))),
        user("pub", Permissions(SubjectRule(("a",)))),
        user("once", Permissions(subscribe=SubjectRule(("req.>",)), responses=ResponseRule())),
        user("twice", Permissions(SubjectRule(("ok",)), SubjectRule(("req.>",)),
                                  ResponseRule(2, 300 * MILLISECOND))),
        user("often", Permissions(SubjectRule(deny=("nope.>",)), SubjectRule(("req.>",)),
                                  ResponseRule(-1, 5 * SECOND))),
    )
)  # fmt: skip


def permitted(name: str, steps: tuple[Step, ...], *requirements: str) -> Script:
    """Return a script that uses the permissions above."""
    return Script(name, _PERMISSIONS, options(_USERS), steps, requirements)


PUBLISH: Final = permitted(
    "publishing what is allowed and what is denied",
    (
        *tries("c", "both", [pub(subject) for subject in (
            b"ok.1", b"ok.no", b"y", b"x.a", b"x.*", b"x.>", b"ok.*", b"ok..b", b"_GR_.x", b"$NRG.x")]),
        *(Say("c", line) for line in (pub(b"y", b"r"), pub(b"ok.1", b"y"), pub(b"ok.1", b"$JS.ACK.x"),
                                      pub(b"y", b"$JS.ACK.x"))),
        Say("c", connect("both", P, verbose=True)), Say("c", pub(b"y") + pub(b"ok.1") + pub(b"ok.*")),
        Say("c", connect("both", P, pedantic=True)),
        Say("c", pub(b"y") + pub(b"y..x") + pub(b"ok..x") + pub(b"ok.*") + pub(b"ok.1", b"a..b")),
        *tries("none", "none", [pub(b"x"), pub(b"x..y")]), *tries("empty", "empty", [pub(b"x")]),
        *tries("any", "any", [pub(b"x..y") + pub(b"x")]),

        *tries("pub", "pub", [*subs(b">"), pub(b"x"), pub(b"a")]),
    ),
    "PRO-PRM-001", "PRO-PRM-002", "PRO-SUB-006", "PRO-SUB-007", "PRO-LOG-002",
)  # fmt: skip

SUBSCRIBE: Final = permitted(
    "subscribing to what is allowed and what is denied",
    (
        *tries("c", "both", subs(b"s.a", b"s.no", b"s.*", b"s.>", b">", b"w.*", b"w.>", b"s.a qq", b"s.no qq",
                                 b"s.x.no.>", b"s.x.no.a", b"s.*.no.>", b"s.*.no", b"s..a", b"y..a", b"y", b"w.a.b")),
        Say("c", b"SUB y 1\r\nSUB s.ok 1\r\nUNSUB 16\r\n"),
        Say("c", connect("both", P, verbose=True)), Say("c", b"SUB y 1\r\nSUB s.no 2\r\nSUB s.a 3\r\nSUB y..x 4\r\n"),
        *tries("none", "none", subs(b"x", b">", b"x..y")),
        *tries("empty", "empty", subs(b"x", b">", b"x..y")), *tries("any", "any", subs(b"x", b">", b"x..y")),
    ),
    "PRO-PRM-001", "PRO-PRM-003",
)  # fmt: skip

FILTERED: Final = permitted(
    "what denied subjects let through to wildcards",
    (
        *tries("both", "both", subs(b"s.>", b"s.*", b"s.> q", b"s.a.no.>", b"w.>")),
        *tries("deny", "deny", subs(b"d.no", b"d.>", b"d.*.q", b"d.x.q", b"a.x", b">.x", b">")),
        *tries("held", "held", subs(b"k.* bad", b"k.> bad", b"k.> good", b"k.>", b"k.b", b"k.c", b"k.c x", b"k.d ba.x",
                                    b"k.d ba")),
        Say("all", connect("all", P, headers=True, no_responders=True)),
        *(Say("all", pub(subject)) for subject in (
            b"s.no", b"s.yes", b"s.1.no.2", b"s.1.no", b"w.a", b"w.a.b", b"d.no", b"d.q.q", b"d.ok", b"e.x")),
    ),
    "PRO-PRM-004",
)  # fmt: skip

FILTERED_QUEUES: Final = permitted(
    "what queue entries let through to queues",
    (
        *tries("held", "held", subs(b"k.> bad", b"k.> good", b"k.>", b"> ba.x")),
        Say("all", connect("all", P, headers=True, no_responders=True)),
        *(Say("all", pub(subject)) for subject in (b"k.a", b"k.b", b"k.c", b"k.d")),
        Say("held", b"UNSUB 1\r\nUNSUB 3\r\nUNSUB 4\r\n"),
        Say("all", b"SUB in 1\r\n" + pub(b"k.c", b"in")),
        Say("all", b"SUB k.c good 2\r\n"), Say("all", pub(b"k.c") * 8),
    ),
    "PRO-PRM-004", "PRO-PRM-005",
)  # fmt: skip

QUEUES: Final = permitted(
    "queues that subjects are allowed for",
    tries("c", "queue", subs(
        b"q.a", b"q.a one", b"q.a two", b"q.a tw*", b"q.a tw", b"q.b", b"q.b bad", b"q.b x", b"q.c", b"q.c a",
        b"q.c a.b", b"q.d v1", b"q.d v1.x", b"q.d v1.>", b"q.e", b"q.e a.b", b"q.* one", b"q.>", b"q.z q",
        b"q.a one*", b"q.b ba*", b"q.b *", b"q.f", b"q.f one", b"q.f two", b"q.y", b"q.y bad", b"q.y x")),
    "PRO-PRM-005", "PRO-PRM-003",
)  # fmt: skip


def _responses(user_: str) -> tuple[Step, ...]:
    return (
        *tries("c", user_, [*subs(b"req.>"), pub(b"foo") + pub(b"ok") + pub(b"inbox") + pub(b"nope.a")]),
        Say("all", connect("all", P) + b"SUB inbox 9\r\n"),
        Say("all", pub(b"req.a", b"inbox") + pub(b"req.b", b"nope.a")),
        Say("c", pub(b"inbox") * 3 + pub(b"nope.a")),
        Say("all", pub(b"req.a", b"inbox")), Wait(SHORT_WAIT), Say("c", pub(b"inbox")),
        Say("c", b"SUB req.* 2\r\n"), Say("all", pub(b"req.a", b"inbox")), Say("c", pub(b"inbox") * 5),
        Say("all", pub(b"req.a", b"inbox") * 2), Say("c", pub(b"inbox") * 7),
        Say("all", pub(b"req.a", b"inbox")), Say("c", pub(b"inbox")), Say("all", pub(b"req.a", b"inbox")),
        Say("c", pub(b"inbox") * 5),
        Say("all", pub(b"req.a", b"in.*")), Say("c", pub(b"in.x") + pub(b"in.*")),
    )  # fmt: skip


RESPONSES: Final = tuple(
    permitted(f"responses of {user_!r}", _responses(user_), "PRO-PRM-006") for user_ in ("once", "twice", "often")
)

DEFAULTS: Final = Script(
    "permissions for users that have none of their own",
    """authorization { default_permissions: {publish: "dd"}, users: [ {user: g, password: p},
        {user: h, password: p, permissions: {subscribe: "x"}} ] }""",
    options(
        SecurityConfig(
            users=(user("g"), user("h", Permissions(subscribe=SubjectRule(("x",))))),
            default_permissions=Permissions(SubjectRule(("dd",))),
        )
    ),
    (*tries("g", "g", [pub(b"zz") + pub(b"dd")]), *tries("h", "h", [pub(b"zz") + b"SUB y 1\r\n"])),
    ("PRO-PRM-008",),
)

ACCOUNT_DEFAULTS: Final = Script(
    "permissions for users of an account that have none of their own",
    """authorization { timeout: 1, default_permissions: {publish: "dd"} }
       accounts { A { users: [{user: a, password: p}] },
         B { default_permissions: {publish: "bb"},
             users: [{user: b, password: p}, {user: c, password: p, permissions: {subscribe: "x"}}] } }""",
    options(
        SecurityConfig(
            accounts=(
                AccountConfig("A", users=(user("a"),)),
                AccountConfig(
                    "B",
                    users=(user("b"), user("c", Permissions(subscribe=SubjectRule(("x",))))),
                    default_permissions=Permissions(SubjectRule(("bb",))),
                ),
            ),
            default_permissions=Permissions(SubjectRule(("dd",))),
        )
    ),
    tuple(step for name in "abc" for step in tries(name, name, [pub(b"zz") + pub(b"bb") + pub(b"dd")])),
    ("PRO-PRM-008",),
)

CASES: Final = (
    PUBLISH, SUBSCRIBE, FILTERED, FILTERED_QUEUES, QUEUES, *RESPONSES, DEFAULTS, ACCOUNT_DEFAULTS,
)  # fmt: skip
