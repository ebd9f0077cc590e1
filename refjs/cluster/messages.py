"""What the servers of a cluster tell each other, besides messages of clients (``broker.routed.RouteTo``)."""

from __future__ import annotations

from typing import TypeAlias, final

from refjs.engine.router import RouteTo
from refjs.raft.messages import Message
from refjs.types.units import ServerId, Subject


@final
class GroupMessage:
    """A message of the Raft group ``group``."""

    __slots__ = ("group", "message")

    def __init__(self, group: str, message: Message) -> None:
        self.group = group
        self.message = message


@final
class PeerInterest:
    """One subject that is subscribed to on the sender, alone or in a queue group of ``weight`` members there."""

    __slots__ = ("account", "queue", "subject", "weight")

    def __init__(self, account: str, subject: Subject, queue: bytes, weight: int = 1) -> None:
        self.account = account
        self.subject = subject
        self.queue = queue
        self.weight = weight

    def key(self) -> tuple[str, Subject, bytes]:
        """Return what tells it from others."""
        return self.account, self.subject, self.queue


@final
class InterestUpdate:
    """What changed on the sender between its versions ``version - 1`` and ``version``.

    ``birth`` tells apart the lives of a server, whose versions begin anew.
    """

    __slots__ = ("added", "birth", "removed", "sender", "version")

    def __init__(
        self, sender: ServerId, birth: int, version: int, added: list[PeerInterest], removed: list[PeerInterest]
    ) -> None:
        self.sender = sender
        self.birth = birth
        self.version = version
        self.added = added
        self.removed = removed


@final
class InterestHeartbeat:
    """Says that the sender lives and which version its interest has."""

    __slots__ = ("birth", "sender", "version")

    def __init__(self, sender: ServerId, birth: int, version: int) -> None:
        self.sender = sender
        self.birth = birth
        self.version = version


@final
class InterestRequest:
    """Asks for the receiver's whole interest: an update was missed."""

    __slots__ = ("sender",)

    def __init__(self, sender: ServerId) -> None:
        self.sender = sender


@final
class InterestSnapshot:
    """The sender's whole interest at ``version``."""

    __slots__ = ("birth", "interest", "sender", "version")

    def __init__(self, sender: ServerId, birth: int, version: int, interest: list[PeerInterest]) -> None:
        self.sender = sender
        self.birth = birth
        self.version = version
        self.interest = interest


@final
class ServerStatus:
    """What the sender says of itself now and then, for those who choose servers.

    ``free_storage`` and ``free_memory`` are the bytes left for streams, -1 where there is no bound; ``leaving`` says
    that it will stop soon and takes nothing new; ``leader`` leads the metadata as far as it knows, if any server does;
    ``asleep`` are accounts that have streams, and no JetStream there.
    """

    __slots__ = ("asleep", "cluster", "free_memory", "free_storage", "leader", "leaving", "sender", "tags")

    def __init__(  # noqa: PLR0913 - a message's fields
        self,
        sender: ServerId,
        cluster: str,
        tags: list[str],
        *,
        free_storage: int,
        free_memory: int,
        leaving: bool,
        leader: ServerId,
        asleep: list[str],
    ) -> None:
        self.sender = sender
        self.cluster = cluster
        self.tags = tags
        self.free_storage = free_storage
        self.free_memory = free_memory
        self.leaving = leaving
        self.leader = leader
        self.asleep = asleep


@final
class LeaderQuery:
    """Asks what only the leaders of streams know of ``account``; ``about`` names the kind of knowledge."""

    __slots__ = ("about", "account", "number", "sender")

    def __init__(self, sender: ServerId, number: int, account: str, about: str) -> None:
        self.sender = sender
        self.number = number
        self.account = account
        self.about = about


@final
class LeaderReply:
    """Answers the query of that ``number``: pairs of a stream that the sender leads and what it knows of it."""

    __slots__ = ("known", "number", "sender")

    def __init__(self, sender: ServerId, number: int, known: list[tuple[str, bytes]]) -> None:
        self.sender = sender
        self.number = number
        self.known = known


@final
class GroupMembersFinal:
    """The leader of ``group`` in ``term`` says that it has exactly the members of ``revision`` of its assignment."""

    __slots__ = ("group", "revision", "sender", "term")

    def __init__(self, sender: ServerId, group: str, revision: int, term: int) -> None:
        self.sender = sender
        self.group = group
        self.revision = revision
        self.term = term


@final
class GroupAbandoned:
    """The leader of ``group`` says that its stream, which was to be restored, will not be."""

    __slots__ = ("group", "sender")

    def __init__(self, sender: ServerId, group: str) -> None:
        self.sender = sender
        self.group = group


PeerMessage: TypeAlias = (
    RouteTo
    | GroupMessage
    | InterestUpdate
    | InterestHeartbeat
    | InterestRequest
    | InterestSnapshot
    | ServerStatus
    | LeaderQuery
    | LeaderReply
    | GroupMembersFinal
    | GroupAbandoned
)
