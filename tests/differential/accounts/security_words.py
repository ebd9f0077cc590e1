"""Building blocks for security scripts: users, logins and attempts (see ``security_play``)."""

from collections.abc import Callable, Sequence
from typing import Final

from refjs.core.account.config import (
    Permissions,
    SecurityConfig,
    UserConfig,
)
from refjs.core.engine.options import BrokerOptions
from tests.differential.accounts.security_play import (
    Line,
    Say,
    Step,
    connect,
)

P: Final = "p"


def options(security: SecurityConfig) -> BrokerOptions:
    """Return the options of a server that has ``security`` and no JetStream."""
    return BrokerOptions(jetstream=False, security=security)


def bytes_of(text: bytes) -> Callable[[bytes], bytes]:
    """Return an encoder that gives ``text`` for every signature."""
    return lambda _: text


def attempts(*lines: Line) -> tuple[Step, ...]:
    """Return steps that send each line from a separate client."""
    return tuple(Say(f"client {number}", line) for number, line in enumerate(lines))


def tries(client: str, user: str, lines: Sequence[bytes]) -> tuple[Step, ...]:
    """Return steps in which one client logs in as ``user`` and sends the lines one by one."""
    return (Say(client, connect(user, P)), *(Say(client, line) for line in lines))


def subs(*subjects: bytes) -> list[bytes]:
    """Return a SUB for each subject, with its queue if any."""
    return [b"SUB %b %d\r\n" % (subject, sid) for sid, subject in enumerate(subjects, 1)]


def pub(subject: bytes, reply: bytes = b"") -> bytes:
    """Return a PUB of one byte."""
    return b"PUB %b %b 1\r\nx\r\n" % (subject, reply) if reply else b"PUB %b 1\r\nx\r\n" % subject


def user(name: str, permissions: Permissions | None = None, password: str = P, **others: object) -> UserConfig:
    """Return a user with the common password."""
    types = others.get("types", frozenset())
    assert isinstance(types, frozenset)
    return UserConfig(name, password, permissions=permissions, connection_types=types)
