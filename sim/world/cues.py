"""Cues: moments in a server's work that last a few milliseconds, and that a fault may wait for.

A fault that comes by the clock hardly ever meets them.  Where none waits, a cue changes nothing in a run.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import StrEnum, unique
from typing import TypeAlias, final

Listener: TypeAlias = Callable[[str], None]
"""Is told the name of a server, in the middle of that server's step."""


@unique
class Cue(StrEnum):
    """What a server does; the first six also one that is alone."""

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
    """A change of a group's members enters its log."""
    REJECTS_ENTRIES = "rejects_entries"
    """It lacks what comes before them."""
    CUTS_ITS_LOG = "cuts_its_log"
    """Its last entries give way to those of a later leader."""
    REFILLS_ITS_LOG = "refills_its_log"
    """It has lost a part of its log or all of it, and has got something back, but not its vote yet."""
    COMPACTS_ITS_LOG = "compacts_its_log"
    SENDS_A_SNAPSHOT = "sends_a_snapshot"
    HOLDS_PART_OF_A_SNAPSHOT = "holds_part_of_a_snapshot"
    INSTALLS_A_SNAPSHOT = "installs_a_snapshot"


@final
class Cues:
    """Who waits for which cue."""

    __slots__ = ("_listeners",)

    def __init__(self) -> None:
        self._listeners: list[tuple[Cue, Listener]] = []

    def listen(self, cue: Cue, listener: Listener) -> None:
        """Tell ``listener`` from now on of each server that gives the cue."""
        self._listeners.append((cue, listener))

    def give(self, cue: Cue, server: str) -> None:
        """Tell those who wait for it."""
        for awaited, listener in self._listeners:
            if awaited is cue:
                listener(server)
