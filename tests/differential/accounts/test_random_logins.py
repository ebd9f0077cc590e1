"""Random CONNECTs under every kind of configuration are admitted, rejected and logged as in nats-server."""

import json
import re
from random import Random
from typing import Final

import pytest

from refjs.core.account.config import AccountConfig, AccountLimits, Permissions, SecurityConfig, SubjectRule, UserConfig
from tests.differential.accounts.login_cases import HASH, KEY, OTHER_KEY
from tests.differential.accounts.security_play import Line, Say, Script, Step, on_both, raw_url
from tests.differential.accounts.security_words import options, pub, user
from tests.differential.layouts.pool import Servers

_PUBLISHER: Final = user("b", Permissions(SubjectRule(("x",))))

CONFIGS: Final = {
    "a token": ("authorization { token: tok }", SecurityConfig(token="tok")),
    "users": (
        f'authorization {{ users: [ {{user: a, password: p}}, {{user: b, password: "{HASH}"}} ] }}',
        SecurityConfig(users=(user("a"), user("b", password=HASH))),
    ),
    "keys and users": (
        f"authorization {{ users: [ {{nkey: {KEY.public}}}, {{user: a, password: p}} ] }}",
        SecurityConfig(users=(UserConfig(nkey=KEY.public), user("a"))),
    ),
    "keys": (
        f"authorization {{ users: [ {{nkey: {KEY.public}}} ] }}",
        SecurityConfig(users=(UserConfig(nkey=KEY.public),)),
    ),
    "a user for nobody": (
        f"""no_auth_user: a
            accounts {{ A {{ users: [ {{user: a, password: p}}, {{nkey: {KEY.public}}} ] }},
                B {{ users: [ {{user: b, password: p, permissions: {{publish: x}}}} ] }} }}""",
        SecurityConfig(
            accounts=(
                AccountConfig("A", users=(user("a"), UserConfig(nkey=KEY.public))),
                AccountConfig("B", users=(_PUBLISHER,)),
            ),
            no_auth_user="a",
        ),
    ),
    "accounts": (
        """accounts { A { users: [ {user: a, password: p} ] },
               B { limits: {max_connections: 9}, users: [ {user: b, password: p, permissions: {publish: x}} ] } }""",
        SecurityConfig(
            accounts=(
                AccountConfig("A", users=(user("a"),)),
                AccountConfig("B", users=(_PUBLISHER,), limits=AccountLimits(9)),
            )
        ),
    ),
    "nothing": ("port: -1", SecurityConfig()),
}  # fmt: skip

_SAID: Final[dict[str, tuple[float, tuple[str | int | bool, ...]]]] = {
    "user": (0.6, ("a", "b", "z", "", "tok")),
    "pass": (0.6, ("p", "secret", "x", "", HASH, "tok")),
    "auth_token": (0.3, ("tok", "x", "", "p")),
    "nkey": (0.3, (KEY.public, OTHER_KEY.public, "", "x")),
    "jwt": (0.1, ("x",)),
    "protocol": (0.2, (0, 1, 2, -1)),
    "headers": (0.2, (True, False)),
    "no_responders": (0.2, (True,)),
    "account": (0.1, ("A",)),
    "name": (0.1, ("n",)),
    "verbose": (1, (False, False, False, True)),
    "pedantic": (1, (False, False, True)),
}
"""The fields of a CONNECT, each with its probability and possible values."""

_THEN: Final = (
    b"", b"PING\r\n", pub(b"x"), pub(b"y"), b"SUB x 1\r\n" + pub(b"x"), b"SUB q _sys_ 1\r\n",
)  # fmt: skip


def line(random: Random) -> Line:
    """Return a CONNECT, signed by one of the keys or unsigned, followed by further data."""
    given = {key: random.choice(values) for key, (often, values) in _SAID.items() if random.random() < often}
    signer = random.choice((KEY, OTHER_KEY, None))
    then = random.choice(_THEN)

    def said(nonce: str) -> bytes:
        signature = "" if signer is None else raw_url(signer.sign(nonce.encode())).decode()
        return b"CONNECT " + json.dumps({**given, "sig": signature}).encode() + b"\r\n" + then

    return said


def steps(random: Random) -> tuple[Step, ...]:
    """Return steps for clients that send one CONNECT, or occasionally two."""
    found: list[Step] = []
    for number in range(40):
        found.append(Say(f"client {number}", line(random)))
        if random.random() < 0.2:
            found.append(Say(f"client {number}", line(random)))
    return tuple(found)


@pytest.mark.peer
@pytest.mark.req(
    "PRO-CON-001", "PRO-CON-009", "PRO-CON-011", "PRO-AUT-001", "PRO-AUT-003", "PRO-AUT-007", "PRO-LOG-002"
)
@pytest.mark.layouts(alternate=True)
@pytest.mark.parametrize("name", CONFIGS)
def test_random_connect_responses_and_logs_match_nats_server(servers: Servers, name: str) -> None:
    """For any CONNECT, both servers send the same response and write the same log lines."""
    config, security = CONFIGS[name]
    script = Script(name, config, options(security), steps(Random(name)), ())
    ours, theirs = on_both(servers, lambda: script)
    assert ours.received == theirs.received
    # refjs redacts a user name that equals the token, and "tok" is the only value that both fields have.
    assert [re.sub(r'(User "|user:)\[REDACTED]', r"\1tok", each) for each in ours.log] == list(theirs.log)
