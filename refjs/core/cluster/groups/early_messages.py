"""Keeps the Raft messages that arrive for a group before this server has opened it."""

from typing import Final, final

from refjs.core.cluster.groups.group import Group
from refjs.core.raft.messages import AppendEntries, Message, RequestVote
from refjs.core.types.units import Nanos, ServerId

GROUPS_MAX: Final = 1_000
"""The maximum number of Raft groups for which vote requests are buffered.

Without a limit, vote requests for groups that this server has left would stay in the buffer forever.
"""


@final
class EarlyVotes:
    """Buffers each server's latest vote request for Raft groups that are not yet open on this server.

    The first candidate of a new group requests votes immediately, and a group with empty logs needs a vote from every
    member. With the vote request buffered, a slower server can vote as soon as it has opened the group, instead of
    waiting seconds for the next request.
    """

    def __init__(self) -> None:
        self.waiting: dict[str, dict[ServerId, RequestVote]] = {}

    def buffer_vote_request(self, group: str, message: Message) -> None:
        """Buffer ``message`` for ``group`` if the message is a vote request."""
        if not isinstance(message, RequestVote):
            return
        if group not in self.waiting and len(self.waiting) == GROUPS_MAX:
            del self.waiting[next(iter(self.waiting))]
        self.waiting.setdefault(group, {})[message.source] = message

    def pop_vote_requests(self, group: str) -> list[RequestVote]:
        """Return and clear the buffered vote requests for ``group``."""
        return list(self.waiting.pop(group, {}).values())


@final
class EarlyProbes:
    """Buffers the leader's latest probe for Raft groups that are not yet open on this server.

    A leader probes a new replica at once, and repeats the probe only with its next heartbeat. A buffered probe is given
    only to an empty log, which rejects it. Its entries are therefore not needed, and an old probe can do no harm.
    """

    def __init__(self) -> None:
        self.waiting: dict[str, AppendEntries] = {}

    def buffer_probe(self, group: str, probe: AppendEntries) -> None:
        """Buffer ``probe`` without its entries, unless an empty log would accept it."""
        if probe.prev_index:
            if group not in self.waiting and len(self.waiting) == GROUPS_MAX:
                del self.waiting[next(iter(self.waiting))]
            self.waiting[group] = AppendEntries(
                probe.source, probe.target, probe.term, probe.prev_index, probe.prev_term, probe.commit, []
            )

    def deliver_probe(self, group: Group, now: Nanos) -> None:
        """Give the buffered probe to a group that has opened, if this server is joining that group."""
        raft = group.raft
        probe = self.waiting.pop(group.name, None) if raft.state.open else None
        if probe is not None and raft.last_index == 0 and raft.me not in raft.peers:
            raft.step(probe, now)
