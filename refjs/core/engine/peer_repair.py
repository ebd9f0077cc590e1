"""The interface through which a stream that cannot read its files gets the data from its other replicas."""

from abc import ABC, abstractmethod

from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.replica.replica import Replica
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.types.message import LostMessage


class PeerRepair(ABC):
    """Repairs this server's replicas from those of other servers."""

    @abstractmethod
    def request_lost_message(self, assignment: AssignStream, replica: Replica, loss: LostMessage) -> bool:
        """Report that this server cannot read a message. Return whether the other replicas are asked for it."""

    @abstractmethod
    def fetch_from_peers(self, assignment: AssignStream, replica: Replica, error: UnreadableMessage) -> None:
        """Ask the other replicas, if there are any, for a message that the disk keeps failing to read."""

    @abstractmethod
    def request_new_index(self, assignment: AssignStream, damage: str) -> None:
        """Report that this server cannot read an index page, which is then replaced without a restart."""

    @abstractmethod
    def forget_read_errors(self, group: str) -> None:
        """Record that the reads of a stream succeed again."""
