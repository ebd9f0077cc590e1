"""A subscription of a client, a service of this server, another server, or a leaf node."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import TypeAlias, final

from refjs.account.permissions import CompiledPermissions
from refjs.types.message import Client, Message
from refjs.types.units import Subject

Receiver: TypeAlias = Callable[[Message], bool]
"""A service inside the server: takes a message; returns whether that counts as received (PRO-DLV-009)."""


class AccountLink(ABC):
    """A leaf node connection, which joins an account here to one of another server (LEAF-MSG-001)."""

    @abstractmethod
    def takes(self, subject: Subject, origin: AccountLink | None) -> bool:
        """Tell whether a message on ``subject`` that came over ``origin`` (None: from here) may cross."""

    @abstractmethod
    def carry(self, message: Message, queues: list[bytes]) -> None:
        """Send a message to the plain subscriptions behind the link, and to one member of each of ``queues``."""


@final
class Subscription:
    """One subscription; exactly one of ``client``, ``sink`` (a service), ``peer`` (a server) and ``link`` receives."""

    __slots__ = (
        "client",
        "defers",
        "delivered",
        "head",
        "head_subject",
        "link",
        "local",
        "max_msgs",
        "peer",
        "queue",
        "rights",
        "sid",
        "sink",
        "subject",
        "weight",
    )

    def __init__(  # noqa: PLR0913 - the record's fields
        self,
        subject: Subject,
        queue: bytes = b"",
        *,
        client: Client | None = None,
        sid: bytes = b"",
        sink: Receiver | None = None,
        peer: str = "",
        link: AccountLink | None = None,
        local: bool = False,
        defers: bool = False,
    ) -> None:
        self.subject = subject
        self.queue = queue
        self.client = client
        self.sid = sid
        self.sink = sink
        self.peer = peer
        self.link = link
        self.weight = 1
        """How many subscriptions it stands for: one behind a link may be a whole group (LEAF-OPS-002)."""
        self.local = local
        """Whether other servers are not told of it."""
        self.rights: CompiledPermissions | None = None
        """Whose denials hold back what wildcards would let in (PRO-PRM-004); those of a reload until its review."""
        self.defers = defers
        """Whether this service may defer what follows from a message (``engine.router``)."""
        self.max_msgs = 0
        """After how many deliveries it ends (PRO-DLV-004); 0: never."""
        self.delivered = 0
        self.head_subject = b""
        self.head = b""
        """How a frame of a message on ``head_subject``, the last one delivered, begins (``encode.head``)."""

    def receives(self, subject: Subject) -> bool:
        """Tell whether a message on ``subject`` is let through (PRO-PRM-004, PRO-AUT-008)."""
        rights = self.rights
        if rights is None:
            return True
        if rights.is_new and not rights.may_subscribe(self.subject, self.queue):
            return False
        return rights.may_receive(subject, self.queue)
