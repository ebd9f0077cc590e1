"""With random permissions and random clients, refjs allows, rejects and delivers the same as nats-server."""

import json
from random import Random
from typing import Final

import pytest

from refjs.core.account.config import Permissions, ResponseRule, SecurityConfig, SubjectRule, UserConfig
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.units import MINUTE
from tests.differential.accounts.security_play import Say, Script, Step, connect, on_both
from tests.differential.accounts.security_words import P, pub
from tests.differential.layouts.pool import Servers

WORDS: Final = ("a", "b", "c")
QUEUES: Final = ("q.*", "r.*", "*", "q.>", ">")
USERS_COUNT: Final = 6
STEPS_COUNT: Final = 120


def pattern(random: Random) -> str:
    """Return a valid pattern over a small alphabet."""
    tokens = [random.choice((*WORDS, "*")) for _ in range(random.randint(1, 3))]
    if random.random() < 0.3:
        tokens[-1] = ">"
    return ".".join(tokens)


def entry(random: Random) -> str:
    """Return an entry of a subscribe permission, occasionally with a queue group."""
    queue = f" {random.choice(QUEUES)}" if random.random() < 0.3 else ""
    return pattern(random) + queue


def rule(random: Random, *, queues: bool) -> SubjectRule:
    """Return a random rule with allowed and denied subjects."""
    make = entry if queues else pattern
    allow = tuple(make(random) for _ in range(random.randint(0, 3)))
    deny = tuple(make(random) for _ in range(random.choice((0, 0, 1, 2))))
    return SubjectRule(allow or None, deny)


def permissions(random: Random) -> Permissions:
    """Return random permissions."""
    responses = ResponseRule(random.randint(1, 3), MINUTE) if random.random() < 0.4 else None
    return Permissions(rule(random, queues=False), rule(random, queues=True), responses)


def as_text(users: tuple[UserConfig, ...]) -> str:
    """Return the users in configuration file syntax."""
    lines = []
    for user in users:
        given = user.permissions
        assert given is not None
        parts = [
            f"{name}: {{ allow: {json.dumps(rule.allow or [])}, deny: {json.dumps(rule.deny)} }}"
            for name, rule in (("publish", given.publish), ("subscribe", given.subscribe))
        ]
        if given.responses is not None:
            parts.append(f'allow_responses: {{ max: {given.responses.max_msgs}, expires: "1m" }}')
        lines.append(f"{{ user: {user.name}, password: {P}, permissions: {{ {', '.join(parts)} }} }}")
    return "authorization { users: [\n" + ",\n".join(lines) + "\n] }\n"


def subject(random: Random) -> bytes:
    """Return a subject to publish on, which is occasionally unusual."""
    words = (*WORDS, *WORDS, *WORDS, "*", "")
    return ".".join(random.choice(words) for _ in range(random.randint(1, 3))).encode() or b"a"


def step(random: Random, number: int) -> Step:
    """Return a random action of a random user."""
    name = f"u{random.randrange(USERS_COUNT)}"
    kind = random.random()
    if kind < 0.3:
        queue = f" {random.choice('qr')}.{number}" if random.random() < 0.4 else ""  # One member per group.
        wanted = pattern(random) if random.random() < 0.9 else "a..b"
        return Say(name, f"SUB {wanted}{queue} {number}\r\n".encode())
    if kind < 0.4:
        return Say(name, b"UNSUB %d\r\n" % random.randrange(max(number, 1)))
    return Say(name, pub(subject(random), subject(random) if random.random() < 0.4 else b""))


def script(seed: int) -> Script:
    """Return the script of ``seed``."""
    random = Random(seed)
    users = tuple(UserConfig(f"u{number}", P, permissions=permissions(random)) for number in range(USERS_COUNT))
    steps: list[Step] = [Say(user.name, connect(user.name, P)) for user in users]
    options = BrokerOptions(jetstream=False, security=SecurityConfig(users=users))
    steps += [step(random, number) for number in range(STEPS_COUNT)]
    return Script(f"seed {seed}", as_text(users), options, tuple(steps), ())


@pytest.mark.peer
@pytest.mark.req("PRO-PRM-001", "PRO-PRM-002", "PRO-PRM-003", "PRO-PRM-004", "PRO-PRM-005", "PRO-PRM-006")
@pytest.mark.layouts(alternate=True)
@pytest.mark.parametrize("seed", range(8))
def test_random_permissions_are_enforced_like_nats_server(servers: Servers, seed: int) -> None:
    """For any permissions and operations, every client receives the same from both servers."""
    played = script(seed)
    ours, theirs = on_both(servers, lambda: played)
    assert ours.received == theirs.received
    assert ours.log == theirs.log
