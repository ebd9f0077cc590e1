"""The parsed client operations that ``Parser.feed`` returns and the broker consumes.

Client operations are created on the hot path, so they are plain final classes with explicit constructors, which are
fast to instantiate (docs/decisions/0005).
"""

from typing import final

from refjs.core.types.message import Message
from refjs.core.types.units import Subject


@final
class Connect:
    """A ``CONNECT {json}`` operation, whose JSON is parsed by ``wire.connect`` (PRO-CON-001)."""

    __slots__ = ("options",)

    def __init__(self, options: bytes) -> None:
        self.options = options


Publish = Message
"""A ``PUB`` or ``HPUB`` operation, which is represented directly by the published message."""


@final
class Subscribe:
    """A ``SUB <subject> [queue] <sid>`` operation. An empty ``queue`` means a plain subscription."""

    __slots__ = ("queue", "sid", "subject")

    def __init__(self, subject: Subject, queue: bytes, sid: bytes) -> None:
        self.subject = subject
        self.queue = queue
        self.sid = sid


@final
class Unsubscribe:
    """An ``UNSUB <sid> [max]`` operation. If ``max_msgs`` is 0, the subscription ends immediately (PRO-DLV-004)."""

    __slots__ = ("max_msgs", "sid")

    def __init__(self, sid: bytes, max_msgs: int) -> None:
        self.sid = sid
        self.max_msgs = max_msgs


@final
class Ping:
    """A ``PING`` operation."""

    __slots__ = ()


@final
class Pong:
    """A ``PONG`` operation, which is the reply to the server's PING."""

    __slots__ = ()


@final
class Ignored:
    """A ``+OK`` or ``INFO`` operation from a client, which is valid but has no effect (PRO-OPS-010)."""

    __slots__ = ()


@final
class Violation:
    """A protocol violation, after which the server sends ``-ERR 'text'`` and closes the connection.

    If ``text`` is empty, the server closes the connection without sending an error. A parser returns no further
    operations after a protocol violation.
    """

    __slots__ = ("connecting", "text")

    def __init__(self, text: str, *, connecting: bool = False) -> None:
        self.text = text
        self.connecting = connecting
        """Whether the invalid operation appears to be a CONNECT, judging by its first letter (PRO-CON-004)."""


Operation = Connect | Message | Subscribe | Unsubscribe | Ping | Pong | Ignored | Violation
