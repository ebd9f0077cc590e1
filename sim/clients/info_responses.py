"""The parts of stream and consumer info that several clients and the monitoring of real servers read."""

from collections.abc import Iterable
from typing import final

import msgspec

from refjs.core.types.peer_id import peer_id
from refjs.core.types.units import Seq


@final
class Peer(msgspec.Struct, frozen=True):
    """Another member of a Raft group."""

    name: str = ""
    peer: str = ""


@final
class Placement(msgspec.Struct, frozen=True):
    """The ``cluster`` field of a stream or a consumer."""

    raft_group: str = ""
    leader: str = ""
    replicas: tuple[Peer, ...] | None = None

    def member_names(self, known: Iterable[str]) -> set[str]:
        """Return the members' names. A peer that is down may be listed only by the ID of a name in ``known``."""
        names = {peer_id(name): name for name in known}
        return {self.leader, *(names.get(peer.peer, peer.name) for peer in self.replicas or ())} - {""}


class Counters(msgspec.Struct, frozen=True):
    """The fields of a stream's state that a backup must preserve."""

    messages: int = 0
    bytes: int = 0
    first_seq: Seq = 0
    last_seq: Seq = 0
    num_deleted: int = 0
    consumer_count: int = 0


@final
class StreamState(Counters, frozen=True):
    """The ``state`` field of a stream."""

    first_ts: str = ""
    last_ts: str = ""
    num_subjects: int = 0


@final
class Sequences(msgspec.Struct, frozen=True):
    """The ``delivered`` or ``ack_floor`` field of a consumer."""

    consumer_seq: Seq = 0
    stream_seq: Seq = 0
