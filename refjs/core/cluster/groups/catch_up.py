"""Tracks whether a replica has caught up with its leader and keeps up with it, for ``/healthz`` (CLU-REC-008).

A follower's own commit index cannot show this, because it never exceeds the end of the follower's log. The follower
therefore takes a commit index that the leader has announced as its target. After reaching a target, it takes the next
announced index. A follower under load is always a few entries behind, so it is judged by how long a target takes.
"""

from typing import Final, final

from refjs.core.raft.messages import AppendEntries
from refjs.core.raft.state import Role, State
from refjs.core.types.units import Nanos

_SILENT_BEATS: Final = 3
"""A follower is not current after this many heartbeat intervals without a commit index from a leader."""
_LAG_BEATS: Final = 5
"""A follower is not current if it needs more than this many heartbeat intervals to reach a target.

The first target from a new leader can take two intervals, because an idle leader announces commits only in heartbeats.
"""


@final
class CatchUp:
    """The progress of one replica toward the commit index of its group."""

    __slots__ = ("_heard_at", "_index", "_keeps_up", "_set_at", "_state", "_term")

    def __init__(self, state: State) -> None:
        self._state = state
        self._term = 0
        """The term of the leader that announced the target, or 0 if there is no target yet."""
        self._index = 0
        self._set_at: Nanos = 0
        self._heard_at: Nanos = 0
        self._keeps_up = False
        """Whether the replica reached the previous target in time."""

    def record_leader_commit(self, message: AppendEntries, now: Nanos) -> None:
        """Record the commit index of a message that Raft has processed, if the message came from the leader."""
        has_commit = message.prev_index > 0 or len(message.entries) > 0  # heartbeats during a snapshot have none
        if has_commit and message.term == self._state.term and message.source == self._state.leader:
            self._update_catch_up_target(message.commit, now)

    def record_own_commit(self, now: Nanos) -> None:
        """Record a leader's own commit index, so that the replica stays current after it hands over leadership."""
        if self._state.role is Role.LEADER and _has_recent_quorum_contact(self._state, now):
            self._update_catch_up_target(self._state.commit, now)

    def _update_catch_up_target(self, commit: int, now: Nanos) -> None:
        term, is_after_silence = self._state.term, self._is_leader_silent(now)
        self._heard_at = now
        if is_after_silence:  # the group may have committed any number of entries in the meantime
            self._keeps_up = False
        elif self._is_applied_and_durable_to(self._term, self._index):
            self._keeps_up = not self._is_lagging_too_long(now)
        elif self._keeps_up or term == self._term:
            return
        self._term, self._index, self._set_at = term, commit, now

    def is_current(self, now: Nanos) -> bool:
        """Return whether the replica has everything that was committed before it started, and is not lagging."""
        state = self._state
        if state.role is Role.LEADER:
            if not _has_recent_quorum_contact(state, now):
                return False
            if self._is_applied_and_durable_to(state.term, 0):
                return True
        if self._is_leader_silent(now) or self._is_lagging_too_long(now):
            return False
        return self._keeps_up or self._is_applied_and_durable_to(self._term, self._index)

    def _is_applied_and_durable_to(self, term: int, index: int) -> bool:
        """Return whether the log is applied and durable up to ``index``, and up to an entry of ``term``.

        The commit index of a new leader can be out of date. Its first entry follows all that earlier leaders committed.
        """
        held = min(self._state.applied, self._state.acknowledged)
        return held >= index and self._state.memory_log.term_at(held) >= term

    def _is_leader_silent(self, now: Nanos) -> bool:
        return self._term == 0 or now - self._heard_at > _SILENT_BEATS * self._state.config.heartbeat

    def _is_lagging_too_long(self, now: Nanos) -> bool:
        return now - self._set_at > _LAG_BEATS * self._state.config.heartbeat


def _has_recent_quorum_contact(state: State, now: Nanos) -> bool:
    """Return whether a leader has recently heard from enough voters to form a quorum."""
    since, voters = now - _LAG_BEATS * state.config.heartbeat, state.members.peers
    heard = [peer for peer, progress in state.progress.items() if peer in voters and progress.heard_at >= since]
    return 1 + len(heard) >= state.members.quorum
