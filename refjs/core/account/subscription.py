"""A subscription that belongs to a client, a built-in service, a cluster peer or a leaf node."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Final, final

from refjs.core.account.permissions import CompiledPermissions
from refjs.core.types.message import Client, Message
from refjs.core.types.units import ConnId, Subject

type Receiver = Callable[[Message], bool]
"""The callback through which a built-in service receives a message.

The callback returns whether the service counts as a receiver of the message (PRO-DLV-009).
"""

ONE_SERVER: Final = b" "
"""The queue group of a shadow subscription whose messages one server of a leaf cluster handles for all (LEAF-CLU-001).

No client can use this name. A link to a hub replaces it with a name for its cluster. Other links omit the shadow.
"""


class AccountLink(ABC):
    """A leaf node connection, which links a local account to an account on another server (LEAF-MSG-001)."""

    def __init__(self, conn: ConnId, remote_name: str, *, to_hub: bool, traces: bool) -> None:
        self.conn = conn
        self.client: Client | None = None
        """The connection ``conn``."""
        self.remote_name = remote_name
        self.to_hub = to_hub
        """Whether the remote server is the hub. Such a link serves only this server, not its cluster (LEAF-CLU-001)."""
        self.traces = traces
        """Whether the remote server supports message tracing."""

    @abstractmethod
    def may_forward(self, subject: Subject) -> bool:
        """Return whether the link's permissions allow sending a message on ``subject``."""

    @abstractmethod
    def forward_message(self, message: Message, queues: list[bytes]) -> None:
        """Send a message to the remote server's plain subscriptions and to one member of each group in ``queues``."""


@final
class Subscription:
    """A subscription, which delivers to exactly one client, built-in service, cluster peer or leaf node link."""

    __slots__ = (
        "client",
        "defers",
        "delivered",
        "head",
        "head_subject",
        "is_active",
        "leaf_cluster",
        "link",
        "local",
        "max_msgs",
        "peer",
        "queue",
        "rights",
        "sid",
        "sink",
        "stores",
        "subject",
        "weight",
    )

    def __init__(  # noqa: PLR0913 - one argument per field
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
        stores: bool = False,
    ) -> None:
        self.subject = subject
        self.queue = queue
        self.client = client
        self.sid = sid
        self.sink = sink
        self.peer = peer
        self.link = link
        self.leaf_cluster: str | None = None
        """The cluster name of the leaf node or hub that has the subscribers, or None if they are in this cluster.

        The leaf node connection is ``link``, or else it ends at the server ``peer``. The name can be empty.
        """
        self.stores = stores
        """Whether the subscribing service is a stream. Other services do not receive trace-only messages."""
        self.weight = 1
        """The number of subscribers that this subscription stands for.

        A leaf node subscription can represent a whole queue group (LEAF-OPS-002).
        """
        self.local = local
        """Whether the subscription is hidden from other servers."""
        self.rights: CompiledPermissions | None = None
        """The permissions that filter deliveries to a wildcard subscription (PRO-PRM-004).

        After a reload changes a user's permissions, deliveries to each of the user's subscriptions are filtered until
        that subscription has been rechecked.
        """
        self.defers = defers or stores
        """Whether the subscribing service may delay messages to batch them into one log entry (see ``engine.router``).
        """
        self.is_active = False
        """Whether the subscription belongs to an account at the moment."""
        self.max_msgs = 0
        """The number of deliveries after which the subscription is removed, or 0 for no limit (PRO-DLV-004)."""
        self.delivered = 0
        self.head_subject = b""
        self.head = b""
        """The cached beginning of the MSG frame for the last subject delivered to this subscription."""

    def permits_delivery(self, subject: Subject) -> bool:
        """Return whether the permissions allow delivery of a message on ``subject`` (PRO-PRM-004, PRO-AUT-008)."""
        rights = self.rights
        if rights is None:
            return True
        if rights.is_new and not rights.may_subscribe(self.subject, self.queue):
            return False
        return rights.may_receive(subject, self.queue)
