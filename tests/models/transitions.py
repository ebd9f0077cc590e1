"""Translates the steps of one Raft group into transitions of the specification in ``models/promela``.

The transitions are derived from the state changes and the sent messages that the Raft observer reports after each step.
Each output line starts with a transition name from ``models/promela/replay.pml``, followed by server numbers, terms and
log indexes. Translating steps into Promela transitions does not affect the simulation or its history.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple, final

from refjs.core.raft.encoding import decode_members
from refjs.core.raft.messages import AppendAccepted, EntryKind, Message, Peers, RequestVote, VoteReply
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role

NOBODY: Final = 255
"""The server number that means "no server"."""
_ROLES: Final = {Role.CANDIDATE: 1, Role.LEADER: 2}


class _SpecView(NamedTuple):
    """The part of a server's state that the specification models."""

    term: int = 0
    vote: int = NOBODY
    role: int = 0
    length: int = 0
    last: int = 0
    commit: int = 0


@final
class Transitions:
    """Translates the steps of one Raft group into Promela transitions. ``peers`` are the initial members."""

    def __init__(self, peers: Peers, group: str) -> None:
        self.lines: list[str] = []
        """The transitions so far, in order."""
        self._peers = peers
        self._group = group
        self._looks: dict[str, _SpecView] = {}
        self._rafts: dict[str, Raft] = {}
        self._sent: list[AppendAccepted | RequestVote | VoteReply] = []

    def on_send(self, group: str, message: Message) -> None:
        """Store a sent message until ``after_raft_step`` processes the step that sent it."""
        if group == self._group and isinstance(message, RequestVote | VoteReply | AppendAccepted):
            self._sent.append(message)

    def after_raft_step(self, group: str, raft: Raft) -> None:
        """Add the transitions for a step's state changes and sent messages."""
        if group != self._group:
            return
        me = self._peers.index(raft.me)
        before, now = self._looks.get(raft.me, _SpecView()), self._promela_state_of(raft)
        found: list[str] = []
        if self._rafts.get(raft.me, raft) is not raft:
            base = raft.state.memory_log.base_index
            found.append(f"again {me} {now.term} {now.vote} {now.length} {now.last} {base}")
            before = now._replace(role=0, commit=base)
        self._rafts[raft.me], self._looks[raft.me] = raft, now
        if before != now:
            found += self._derive_state_transitions(raft, me, before, now)
        found += dict.fromkeys(self._drain_sent_vote_ack_transitions(me, now))
        if found:
            self.lines += [*found, " ".join(map(str, ("is", me, *now)))]

    def _promela_state_of(self, raft: Raft) -> _SpecView:
        vote, log = raft.state.hard_state.vote, raft.state.memory_log
        voted = self._peers.index(vote) if vote else NOBODY
        return _SpecView(raft.term, voted, _ROLES.get(raft.role, 0), log.last_index, log.last_term, raft.commit)

    def _derive_state_transitions(self, raft: Raft, me: int, before: _SpecView, now: _SpecView) -> Iterator[str]:
        """Yield the Promela transitions between two states of a server, starting with those in the earlier term."""
        term, length, commit = before.term, before.length, before.commit
        if before.role == _ROLES[Role.LEADER] and now.term == term:
            reached = min(now.commit, length)
            yield from self._derive_commit_transitions(raft, me, commit, reached)
            yield from self._derive_append_transitions(raft, me, length)
            commit, length = max(commit, reached), now.length
        if now.term > term:
            campaigned = now.vote == me
            if now.term > term + campaigned:
                yield f"Enter {me} {now.term - campaigned} 0"
            if campaigned:
                yield f"Campaign {me} 0 0"
        stood = _ROLES[Role.CANDIDATE] if now.term > term and now.vote == me else before.role
        if now.role < stood:  # a server also resigns if its disk fails during the step
            yield f"Resign {me} 0 0"
        if now.vote not in {me, NOBODY} and (now.term > term or now.vote != before.vote):
            yield f"Vote {me} {now.vote} 0"
        if now.role == _ROLES[Role.LEADER]:
            if before.role != now.role or now.term > term:
                yield f"TellVote {me} {me} 0"
                yield f"Win {me} 0 0"
                yield from self._derive_append_transitions(raft, me, length + 1)
            yield from self._derive_commit_transitions(raft, me, commit, now.commit)
        else:
            last = before.last if length == before.length else now.last
            yield from self._derive_follower_transitions(
                raft, me, before._replace(length=length, last=last, commit=commit), now
            )

    def _derive_append_transitions(self, raft: Raft, me: int, length: int) -> Iterator[str]:
        """Yield the transitions for the entries that a leader appended."""
        log = raft.state.memory_log
        for entry in log.slice(length + 1, log.last_index):
            voters = self._server_bitmask(decode_members(entry.data).voters) if entry.kind is EntryKind.PEERS else 0
            old = self._server_bitmask(raft.state.members.members_at_index(entry.index - 1).voters)
            changes = voters and voters != old
            yield f"Change {me} {voters} {entry.index}" if changes else f"Append {me} 0 0"

    def _derive_commit_transitions(self, raft: Raft, me: int, commit: int, reached: int) -> Iterator[str]:
        """Yield the Promela transitions for a leader's commit, in which its own log may count towards the quorum."""
        if reached > commit:
            stored = min(raft.state.durable, reached)
            yield f"Store {me} {raft.term} {stored}"
            yield f"Conclude {me} 0 {reached}"

    def _derive_follower_transitions(self, raft: Raft, me: int, before: _SpecView, now: _SpecView) -> Iterator[str]:
        """Yield the transitions for the entries, snapshot or commit index that a follower accepted."""
        base = raft.state.memory_log.base_index
        if (now.length, now.last) != (before.length, before.last):
            restored = base == now.length == now.commit > before.length
            yield f"{'Install' if restored else 'Take'} {me} {now.term} {now.length}"
        if now.commit > before.commit:
            yield f"Learn {me} {now.term} {now.commit}"

    def _drain_sent_vote_ack_transitions(self, me: int, now: _SpecView) -> Iterator[str]:
        """Yield the Promela transitions for the votes and log acknowledgements that the server sent in this step.

        The specification allows a server to send a vote or an acknowledgement only after it is durable.
        """
        sent, self._sent = self._sent, []
        for message in sent:
            if isinstance(message, AppendAccepted):
                yield f"Store {me} {message.term} {message.match}"
            elif not message.pre and (isinstance(message, RequestVote) or message.granted):
                voted = message.source if isinstance(message, RequestVote) else message.target
                yield f"TellVote {me} {self._peers.index(voted)} 0"

    def _server_bitmask(self, servers: Peers) -> int:
        return sum(1 << self._peers.index(server) for server in servers)
