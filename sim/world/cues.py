"""Cues: short-lived server events, such as an fsync or a vote, that can trigger a fault.

An fsync or a vote lasts only a few milliseconds, so a fault that is scheduled for a fixed time rarely coincides with
one. Signalling a server event has no effect on the simulation unless a fault is waiting for that event.
"""

from collections.abc import Callable
from enum import StrEnum, unique
from typing import final

Listener = Callable[[str], None]
"""A callback that is called with a server's name while that server is still processing an event."""


@unique
class Cue(StrEnum):
    """A server event that can trigger a fault. All but the events of Raft also occur on a standalone server."""

    STARTS = "starts"
    SYNCS = "syncs"
    CREATES_A_FILE = "creates_a_file"
    REPLACES_A_FILE = "replaces_a_file"
    TRUNCATES_A_FILE = "truncates_a_file"
    REMOVES_A_FILE = "removes_a_file"
    CAMPAIGNS = "campaigns"
    VOTES = "votes"
    WINS = "wins"
    HANDS_OVER = "hands_over"
    COMMITS = "commits"
    CHANGES_MEMBERS = "changes_members"
    """The server appends a membership change to a group's log."""
    REJECTS_ENTRIES = "rejects_entries"
    """The server rejects Raft entries because its log lacks the preceding entry."""
    CUTS_ITS_LOG = "cuts_its_log"
    """The server truncates its log to replace conflicting entries with those of a newer leader."""
    REFILLS_ITS_LOG = "refills_its_log"
    """The server is catching up after losing part or all of its log, and is not yet allowed to vote again."""
    COMPACTS_ITS_LOG = "compacts_its_log"
    SENDS_A_SNAPSHOT = "sends_a_snapshot"
    HOLDS_PART_OF_A_SNAPSHOT = "holds_part_of_a_snapshot"
    INSTALLS_A_SNAPSHOT = "installs_a_snapshot"
    REMOVES_IN_STEPS = "removes_in_steps"
    """The server ends a turn in the middle of a large removal, or while requests wait for one to commit."""
    PAUSES_A_STREAM = "pauses_a_stream"
    """The server ends a turn in the middle of a search, a checkpoint or the start of a stream's consumers."""
    PAUSES_IN_AN_ENTRY = "pauses_in_an_entry"
    """The server ends a turn in the middle of a log entry, such as a rollup."""


@final
class Cues:
    """A registry of the callbacks that are waiting for each kind of fault-triggering server event."""

    __slots__ = ("_listeners",)

    def __init__(self) -> None:
        self._listeners: list[tuple[Cue, Listener]] = []

    def add_listener(self, cue: Cue, listener: Listener) -> None:
        """Register ``listener`` to be called whenever the event ``cue`` occurs on a server."""
        self._listeners.append((cue, listener))

    def emit(self, cue: Cue, server: str) -> None:
        """Call every listener that is registered for the event ``cue``."""
        for awaited, listener in self._listeners:
            if awaited is cue:
                listener(server)
