"""The examples of ``docs/run-the-server/security.md``, with clients that try permitted and forbidden operations."""

import json
import re
from pathlib import Path
from typing import Final

import refjs
from refjs.core.account.claims.nkey import Role
from refjs.core.account.config import (
    AccountConfig,
    AccountLimits,
    JetStreamLimits,
    Permissions,
    ResponseRule,
    SecurityConfig,
    SubjectRule,
    UserConfig,
)
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.units import MINUTE, SECOND
from refjs.testing.identities import Key
from tests.differential.accounts.security_play import Ask, Say, Script, Step, connect, listen, raw_url, signed
from tests.differential.accounts.security_words import pub, subs

GUIDE: Final = Path(refjs.__file__).resolve().parent.parent / "docs" / "run-the-server" / "security.md"
KEY: Final = Key(Role.USER, bytes(32))


def examples() -> dict[str, str]:
    """Return the configurations of the guide, by the name in their first line."""
    return dict(re.findall(r"```conf\n# (\w+)\n(.*?)```", GUIDE.read_text(), re.DOTALL))


def script(name: str, security: SecurityConfig, steps: list[Step], *requirements: str, jetstream: bool) -> Script:
    """Return the script of an example."""
    options = BrokerOptions(jetstream=jetstream, security=security)
    return Script(f"guide: {name}", examples()[name], options, tuple(steps), requirements)


USERS: Final = script(
    "users",
    SecurityConfig(
        users=(
            UserConfig("alice", "$2b$04$sXKsQF3t8p3AIooTmftGZezaskz2AIUcF1ZU/ZIqC.34YX1PjGEZK"),
            UserConfig(nkey=KEY.public),
            UserConfig("guest", "g", permissions=Permissions(SubjectRule(("news.ask",)),
                                                             SubjectRule(("news.>", "_INBOX.guest")))),
        ),
        no_auth_user="guest",
        timeout=SECOND,
    ),
    [
        Say("alice", connect("alice", "wonderland")), Say("a2", connect("alice", "x")),
        Say("key", signed(KEY, raw_url)),
        Say("guest", connect()), Say("guest", b"".join(subs(b"news.>", b"other", b"_INBOX.guest"))),
        Say("guest", pub(b"news.ask") + pub(b"news.told")), Say("alice", pub(b"news.told")),
        Say("g2", b"SUB news.> 1\r\nSUB > 2\r\n"), Say("g3", connect("guest", "x")),
    ],
    "PRO-AUT-001", "PRO-AUT-002", "PRO-AUT-003", "PRO-AUT-007",
    jetstream=False,
)  # fmt: skip


def _api(client: str, endpoint: str, **body: object) -> Ask:
    return Ask(client, f"$JS.API.{endpoint}", json.dumps(body).encode() if body else b"")


ACCOUNTS: Final = script(
    "accounts",
    SecurityConfig(
        accounts=(
            AccountConfig("LAB", users=(UserConfig("lab", "l"),), limits=AccountLimits(2, 3, 1 << 10),
                          jetstream=JetStreamLimits(1 << 20, 10 << 10, 1, 2, 10)),
            AccountConfig("OFFICE", users=(UserConfig("office", "o"),)),
        )
    ),
    [
        Say("lab", connect("lab", "l") + listen("lab")), Say("office", connect("office", "o") + listen("office")),
        _api("lab", "INFO"), _api("office", "INFO"), _api("lab", "STREAM.CREATE.S", name="S", subjects=["s"]),
        _api("lab", "STREAM.CREATE.T", name="T", subjects=["t"]), _api("office", "STREAM.CREATE.S", name="S"),
        *[Ask("lab", "s", b"x" * 1000)] * 11, Say("office", b"SUB > 1\r\n"), Say("lab", pub(b"s") + pub(b"u")),
        _api("lab", "INFO"),
    ],
    "PRO-ACC-001", "PRO-ACC-006", "CFG-JS-003", "CFG-JS-004",
    jetstream=True,
)  # fmt: skip

PERMISSIONS: Final = script(
    "permissions",
    SecurityConfig(
        users=(
            UserConfig("visitor", "v"),
            UserConfig("worker", "w", permissions=Permissions(
                SubjectRule(("jobs.>", "_INBOX.>"), ("jobs.admin.>",)),
                SubjectRule(("jobs.>", "jobs.todo workers", "_INBOX.worker"), ("jobs.admin.>",)))),
            UserConfig("service", "s", permissions=Permissions(subscribe=SubjectRule(("ask.>",)),
                                                               responses=ResponseRule(2, MINUTE))),
            UserConfig("boss", "b", permissions=Permissions()),
        ),
        default_permissions=Permissions(SubjectRule(("public.>",)), SubjectRule(("public.>",))),
    ),
    [
        Say("visitor", connect("visitor", "v")), Say("visitor", b"".join(subs(b"public.>", b"jobs.>", b">"))),
        Say("visitor", pub(b"public.x") + pub(b"jobs.x")),
        Say("worker", connect("worker", "w")),
        Say("worker", b"".join(subs(b"jobs.>", b"jobs.todo workers", b"jobs.todo others", b"jobs.admin.x", b">"))),
        Say("boss", connect("boss", "b") + listen("boss")), Say("boss", b"SUB > 1\r\n"),
        Say("boss", pub(b"jobs.todo") + pub(b"jobs.admin.x")), Say("worker", pub(b"jobs.admin.x") + pub(b"jobs.done")),
        Say("service", connect("service", "s")), Say("service", b"SUB ask.> 1\r\n" + pub(b"_INBOX.boss")),
        Say("boss", pub(b"ask.me", b"_INBOX.boss")), Say("service", pub(b"_INBOX.boss") * 3),
    ],
    "PRO-PRM-001", "PRO-PRM-004", "PRO-PRM-005", "PRO-PRM-006", "PRO-PRM-008",
    jetstream=False,
)  # fmt: skip

_NEXT: Final = "$JS.API.CONSUMER.MSG.NEXT.ORDERS."


def _consumer(client: str, name: str, filter_: str = "") -> Ask:
    config = {"name": name, "ack_policy": "explicit", **({"filter_subject": filter_} if filter_ else {})}
    subject = f"CONSUMER.CREATE.ORDERS.{name}" + (f".{filter_}" if filter_ else "")
    return _api(client, subject, stream_name="ORDERS", config=config)


def _refused(client: str, subject: str, body: bytes = b"") -> Say:
    return Say(client, f"PUB {subject} _INBOX.{client} {len(body)}\r\n".encode() + body + b"\r\n")


JETSTREAM: Final = script(
    "jetstream",
    SecurityConfig(
        accounts=(
            AccountConfig("SHOP", jetstream=JetStreamLimits(), users=(
                UserConfig("admin", "a"),
                UserConfig("shop", "p", permissions=Permissions(SubjectRule(("orders.>",)),
                                                                SubjectRule(("_INBOX.shop",)))),
                UserConfig("shipping", "s", permissions=Permissions(
                    SubjectRule(("$JS.API.CONSUMER.INFO.ORDERS.ship", "$JS.API.CONSUMER.MSG.NEXT.ORDERS.ship",
                                 "$JS.ACK.ORDERS.ship.>")),
                    SubjectRule(("_INBOX.shipping",)))),
                UserConfig("auditor", "u", permissions=Permissions(
                    SubjectRule(("$JS.API.INFO", "$JS.API.STREAM.NAMES", "$JS.API.STREAM.INFO.ORDERS",
                                 "$JS.API.CONSUMER.INFO.ORDERS.*", "$JS.API.DIRECT.GET.ORDERS.orders.eu.>")),
                    SubjectRule(("_INBOX.auditor",)))),
                UserConfig("planner", "l", permissions=Permissions(
                    SubjectRule(("$JS.API.CONSUMER.CREATE.ORDERS.plan.orders.eu.>",
                                 "$JS.API.CONSUMER.DELETE.ORDERS.plan")),
                    SubjectRule(("_INBOX.planner",)))),
            )),
        )
    ),
    [
        *(Say(name, connect(name, password, headers=True) + listen(name)) for name, password in (
            ("admin", "a"), ("shop", "p"), ("shipping", "s"), ("auditor", "u"), ("planner", "l"))),
        _api("admin", "STREAM.CREATE.ORDERS", name="ORDERS", subjects=["orders.>"], allow_direct=True),
        _consumer("admin", "ship"), _consumer("admin", "other"),
        # The shop may store orders and do nothing else.
        Ask("shop", "orders.eu.1", b"e"), Ask("shop", "orders.us.1", b"u"), Say("shop", b"SUB orders.> 1\r\n"),
        _refused("shop", "$JS.API.STREAM.INFO.ORDERS"), _refused("shop", "$JS.API.STREAM.PURGE.ORDERS"),
        _refused("shop", "$JS.ACK.ORDERS.ship.1.1.1.1.1"), Say("shop", b"SUB _INBOX.admin 2\r\n"),
        # Shipping may use one consumer.
        Ask("shipping", _NEXT + "ship"), Ask("shipping", "$JS.ACK.ORDERS.ship.1.1.1.1700000000000000000.1", b"+ACK"),
        _api("shipping", "CONSUMER.INFO.ORDERS.ship"), _refused("shipping", _NEXT + "other"),
        _refused("shipping", "$JS.ACK.ORDERS.other.1.1.1.1.1"), _refused("shipping", "orders.eu.2"),
        _refused("shipping", "$JS.API.CONSUMER.DELETE.ORDERS.ship"),
        _refused("shipping", "$JS.API.STREAM.MSG.GET.ORDERS", b'{"seq":2}'),
        # The auditor may read statistics and the European orders.
        _api("auditor", "STREAM.NAMES"), _api("auditor", "STREAM.INFO.ORDERS"),
        _api("auditor", "CONSUMER.INFO.ORDERS.other"), Ask("auditor", "$JS.API.DIRECT.GET.ORDERS.orders.eu.1"),
        _refused("auditor", "$JS.API.DIRECT.GET.ORDERS.orders.us.1"), _refused("auditor", "$JS.API.DIRECT.GET.ORDERS"),
        _refused("auditor", "$JS.API.STREAM.DELETE.ORDERS"), _refused("auditor", "$JS.API.STREAM.UPDATE.ORDERS"),
        # The planner may create one consumer, for the European orders.
        _consumer("planner", "plan", "orders.eu.>"),
        _refused("planner", "$JS.API.CONSUMER.CREATE.ORDERS.plan.orders.us.>"),
        _refused("planner", "$JS.API.CONSUMER.CREATE.ORDERS.plan"), _refused("planner", _NEXT + "plan"),
        _api("planner", "CONSUMER.DELETE.ORDERS.plan"), _refused("planner", "$JS.API.CONSUMER.DELETE.ORDERS.ship"),
        _api("auditor", "INFO"),
    ],
    "PRO-PRM-007",
    jetstream=True,
)  # fmt: skip

CASES: Final = (USERS, ACCOUNTS, PERMISSIONS, JETSTREAM)
