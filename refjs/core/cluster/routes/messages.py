"""The messages that cluster servers exchange, apart from routed client messages (``engine.router.RouteTo``)."""

from enum import IntEnum, unique
from typing import final

from refjs.core.engine.router import RouteTo
from refjs.core.raft.messages import Message
from refjs.core.types.units import ServerId, Subject


@final
class GroupMessage:
    """A Raft message for the group named ``group``."""

    __slots__ = ("group", "message")

    def __init__(self, group: str, message: Message) -> None:
        self.group = group
        self.message = message


@final
class PeerInterest:
    """A server's interest in one subject. For a queue group, ``weight`` is the number of members on that server.

    ``leaves`` has the name and the weight of each leaf cluster that subscribes through the server. ``weight`` excludes
    these subscribers, and is 0 if there are no others.
    """

    __slots__ = ("account", "leaves", "queue", "subject", "weight")

    def __init__(
        self, account: str, subject: Subject, queue: bytes, weight: int = 1, leaves: tuple[tuple[str, int], ...] = ()
    ) -> None:
        self.leaves = leaves
        self.account = account
        self.subject = subject
        self.queue = queue
        self.weight = weight

    def key(self) -> tuple[str, Subject, bytes]:
        """Return the account, subject and queue group that identify this interest."""
        return self.account, self.subject, self.queue


@final
class InterestUpdate:
    """The changes to the sender's subscription interest between ``version - 1`` and ``version``.

    ``birth`` changes whenever the sender restarts, so that receivers can tell that the version numbers have started
    again.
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
    """A heartbeat that shows that the sender is alive and carries the current version of its interest."""

    __slots__ = ("birth", "sender", "version")

    def __init__(self, sender: ServerId, birth: int, version: int) -> None:
        self.sender = sender
        self.birth = birth
        self.version = version


@final
class InterestRequest:
    """A request for the receiver's full interest snapshot, sent after a missed update."""

    __slots__ = ("sender",)

    def __init__(self, sender: ServerId) -> None:
        self.sender = sender


@final
class InterestSnapshot:
    """The sender's complete interest at ``version``."""

    __slots__ = ("birth", "interest", "sender", "version")

    def __init__(self, sender: ServerId, birth: int, version: int, interest: list[PeerInterest]) -> None:
        self.sender = sender
        self.birth = birth
        self.version = version
        self.interest = interest


@final
class ServerStatus:
    """A server's periodic status report, which other servers use for stream placement.

    ``free_storage`` and ``free_memory`` are the bytes available for streams, or -1 if unlimited. ``leaving`` means that
    the sender is about to stop and accepts no new streams. ``leader`` is the meta leader that the sender knows, if any.
    ``asleep`` lists the accounts that have streams but do not have JetStream enabled on the sender.
    """

    __slots__ = ("asleep", "cluster", "free_memory", "free_storage", "leader", "leaving", "sender", "tags")

    def __init__(  # noqa: PLR0913 - one argument per message field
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
    """A query to the leaders of the streams in ``account``. The ``about`` field selects the information to return."""

    __slots__ = ("about", "account", "number", "sender")

    def __init__(self, sender: ServerId, number: int, account: str, about: str) -> None:
        self.sender = sender
        self.number = number
        self.account = account
        self.about = about


@final
class LeaderReply:
    """The response to query ``number``, with a (stream name, data) pair for each stream that the sender leads."""

    __slots__ = ("known", "number", "sender")

    def __init__(self, sender: ServerId, number: int, known: list[tuple[str, bytes]]) -> None:
        self.sender = sender
        self.number = number
        self.known = known


@final
class GroupMembersFinal:
    """A stream leader's report to the meta leader that the stream's membership change is complete."""

    __slots__ = ("group", "revision", "sender", "term")

    def __init__(self, sender: ServerId, group: str, revision: int, term: int) -> None:
        self.sender = sender
        self.group = group
        self.revision = revision
        self.term = term


@final
class GroupAbandoned:
    """A stream leader's report to the meta leader that a restore of the stream from a backup was abandoned."""

    __slots__ = ("group", "sender")

    def __init__(self, sender: ServerId, group: str) -> None:
        self.sender = sender
        self.group = group


@unique
class HandoverStage(IntEnum):
    """The steps of a handover (``cluster.clients.handover``). The values are sent to other servers."""

    PAUSE = 1
    PAUSED = 2
    RESUME = 3


@final
class HandoverScope:
    """The client messages that a Raft group serves.

    A stream's group serves ``subjects`` and the JetStream subjects that name one of ``streams``, in ``account``. An
    empty ``account`` stands for the meta group, which serves the JetStream API of all accounts.
    """

    __slots__ = ("account", "streams", "subjects")

    def __init__(self, account: str, streams: list[bytes], subjects: list[Subject]) -> None:
        self.account = account
        self.streams = streams
        self.subjects = subjects


@final
class HandoverNotice:
    """One step in the handover of the Raft group ``group``. Only a ``PAUSE`` notice has a meaningful ``scope``."""

    __slots__ = ("group", "scope", "sender", "stage")

    def __init__(self, sender: ServerId, stage: HandoverStage, group: str, scope: HandoverScope | None = None) -> None:
        self.sender = sender
        self.stage = stage
        self.group = group
        self.scope = scope or HandoverScope("", [], [])


@final
class AccountNote:
    """Account state that servers share. The module of ``cluster.accounts`` that owns ``topic`` encodes ``body``."""

    __slots__ = ("body", "sender", "topic")

    def __init__(self, sender: ServerId, topic: int, body: bytes) -> None:
        self.sender = sender
        self.topic = topic
        self.body = body


@final
class ReplicaNote:
    """A request or an answer between two replicas of ``group``. ``replica_work.Topic`` lists the topics."""

    __slots__ = ("body", "group", "sender", "topic")

    def __init__(self, sender: ServerId, group: str, topic: int, body: bytes) -> None:
        self.sender = sender
        self.group = group
        self.topic = topic
        self.body = body


PeerMessage = (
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
    | AccountNote
    | HandoverNotice
    | ReplicaNote
)
