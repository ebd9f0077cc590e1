"""The scopes in which SPIN explores the specification, and the mutants of it that SPIN must refuse.

The counts are exact: a search that ends early, or a specification that can do less than before, has others.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, TypeAlias, final

from refjs.models.consumer_plain import ConsumerScope
from refjs.models.raft_plain import PlainScope

Edit: TypeAlias = tuple[str, str]
"""A text that stands once in the specification, and what is to stand there instead."""


@final
@dataclass(frozen=True, slots=True)
class SpinScope:
    """What ``source`` is told, as words for ``spin -D``, and how many states it has then."""

    name: str
    switches: str
    states: int
    source: str = "explore.pml"


@final
@dataclass(frozen=True, slots=True)
class SharedScope:
    """A scope in which specification and code reach the same views: how many, and how many states SPIN has."""

    code: PlainScope | ConsumerScope
    views: int
    states: int

    @property
    def specification(self) -> SpinScope:
        """The same scope as SPIN is told it."""
        code = self.code
        if isinstance(code, ConsumerScope):
            switches = f"SERVERS=1 MESSAGES={code.messages} SENDS={code.sends}"
            return SpinScope(code.name, switches, self.states, "consumer.pml")
        sizes = f"SERVERS={code.servers} TERMS={code.terms} PROPOSALS={code.proposals}"
        return SpinScope(code.name, sizes + " CRASH" * code.crash + " TURNS" * code.turns, self.states)


@final
@dataclass(frozen=True, slots=True)
class SpinMutant:
    """A rule of the specification that is broken on purpose, a scope that holds without that, and what then fails."""

    name: str
    scope: SpinScope
    property_id: str
    edits: tuple[Edit, ...]


OVERWRITING: Final = SharedScope(PlainScope("overwriting: two terms by turns", 3, 2, 2, turns=True), 1_133, 4_828)
"""Here a server that knows of a commit gives up an entry behind it, which two servers alone never do."""
SHARED: Final = (
    SharedScope(PlainScope("three servers, one term, two entries", 3, 1, 2), 668, 668),
    SharedScope(PlainScope("three servers, one term, power fails", 3, 1, 1, crash=True), 426, 477),
    SharedScope(PlainScope("two servers, two terms, power fails", 2, 2, 2, crash=True), 425, 1_041),
    SharedScope(PlainScope("two servers, three terms, power fails", 2, 3, 1, crash=True), 794, 5_953),
    OVERWRITING,
    SharedScope(ConsumerScope("a consumer on one server: three messages, four deliveries", 3, 4), 175, 1_843),
)

TWO_TERMS: Final = SpinScope("three servers, two terms", "TERMS=2", 22_071)
FIGURE_8: Final = SpinScope("Figure 8: four terms by turns, entries reach one server", "TERMS=4 TURNS FED=4", 4_285)
SLOW_DISKS: Final = SpinScope("slow disks, power fails: one term", "TERMS=1 PROPOSALS=2 SLOW_DISK CRASH", 12_820)
CHANGES: Final = SpinScope("voters change twice: two terms by turns", "PROPOSALS=3 TURNS CHANGES", 103_426)
CONSUMER: Final = SpinScope("a consumer on three servers, of which any may lead", "", 77_151, "consumer.pml")
SPECIFICATION_ONLY: Final = (
    TWO_TERMS,
    FIGURE_8,
    SpinScope("snapshots, power fails: two servers, two terms", "SERVERS=2 PROPOSALS=2 SNAPSHOTS CRASH", 4_871),
    SLOW_DISKS,
    SpinScope("slow disks, power fails: two terms by turns", "TURNS SLOW_DISK CRASH", 75_836),
    SpinScope("voters change once: from two of three, two terms", "PROPOSALS=2 CHANGES FOUNDERS=3", 19_945),
    CHANGES,
    CONSUMER,
)
"""Scopes in which the specification is explored alone."""
LARGE: Final = (SpinScope("four terms by turns", "TERMS=4 TURNS", 1_463_427),)

MUTANTS: Final = (
    SpinMutant(
        "half of the voters are a majority", SHARED[2].specification, "R1", (("count > size)", "count >= size)"),)
    ),
    SpinMutant("vote without comparing logs", TWO_TERMS, "R4", (("asked_last[of(t, c)] > last[s]", "true"),)),
    SpinMutant(
        "old terms committed by counting",
        FIGURE_8,
        "R4",
        (("i > begin[term[s]] && ", ""), ("i > begin[t] && ", "")),
    ),
    SpinMutant("two voters change at once", CHANGES, "R5", ((" && !(members & (members - 1))", ""),)),
    SpinMutant(
        "voters change before the last change is committed",
        CHANGES,
        "R5",
        ((" && voters[entry(found, commit[s])] == voters_of(s)", ""),),
    ),
    SpinMutant(
        "entries are taken from a deposed leader",
        OVERWRITING.specification,
        "R7",
        (("any(t, term[s], TERMS)", "any(t, 0, TERMS)"),),
    ),
    SpinMutant(
        "a power failure erases the log",
        SLOW_DISKS,
        "R8",
        (("kept_vote[s], kept_length[s], kept_last[s])", "kept_vote[s], 0, 0)"),),
    ),
    SpinMutant(
        "entries count before they are durable",
        SLOW_DISKS,
        "R8",
        (("stored[of(term[s], k)] >= i", "last[k] == term[s] && length[k] >= i"),),
    ),
    SpinMutant(
        "nothing is sent again", CONSUMER, "C4", (("due -> is[at(leader, m)] == DUE : m == first", "m == first"),)
    ),
    SpinMutant("an expiry settles a message", CONSUMER, "C4", (("m)] = DUE;", "m)] = SETTLED;"),)),
    SpinMutant(
        "an ack is confirmed before it is applied",
        CONSUMER,
        "C6",
        (("m)] == SETTLED ->", "m)] == SETTLED || acked[m] ->"),),
    ),
    SpinMutant("a leader serves before it has applied all", CONSUMER, "C6", (("!behind ->", "true ->"),)),
)
