"""The bounds within which SPIN checks the specification, and the injected bugs that SPIN must detect.

Each SPIN search must visit exactly the number of states listed here. An unexpected state count means that the search
ended early or that the behaviour of the specification has changed.
"""

from dataclasses import dataclass
from typing import Final, final

from refjs.models.consumer_plain import ConsumerScope
from refjs.models.raft_plain import PlainScope

Edit = tuple[str, str]
"""A string that occurs exactly once in the specification, and its replacement."""


@final
@dataclass(frozen=True, slots=True)
class SpinScope:
    """The ``spin -D`` switches for the file ``source``, and the expected number of states."""

    name: str
    switches: str
    states: int
    source: str = "explore.pml"


@final
@dataclass(frozen=True, slots=True)
class SharedScope:
    """A scope in which the specification and the code must reach the same state summaries (views).

    ``views`` is the expected number of state summaries, and ``states`` is the expected number of SPIN states.
    """

    code: PlainScope | ConsumerScope
    views: int
    states: int

    @property
    def spin_scope(self) -> SpinScope:
        """The same scope, expressed as SPIN switches."""
        code = self.code
        if isinstance(code, ConsumerScope):
            switches = f"SERVERS=1 MESSAGES={code.messages} SENDS={code.sends}"
            return SpinScope(code.name, switches, self.states, "consumer.pml")
        switches = f"SERVERS={code.servers} TERMS={code.terms} PROPOSALS={code.proposals}"
        if code.crash:
            switches += " CRASH"
        if code.turns:
            switches += " TURNS"
        return SpinScope(code.name, switches, self.states)


@final
@dataclass(frozen=True, slots=True)
class SpinMutant:
    """A bug injected into the specification, the scope in which it is tested, and the property that it violates."""

    name: str
    scope: SpinScope
    property_id: str
    edits: tuple[Edit, ...]


OVERWRITING: Final = SharedScope(
    PlainScope("overwriting: two terms with alternating candidates", 3, 2, 2, turns=True), 1_133, 4_828
)
"""A three-server scope in which a server with some committed entries overwrites a later, uncommitted entry."""
SHARED: Final = (
    SharedScope(PlainScope("three servers, one term, two entries", 3, 1, 2), 668, 668),
    SharedScope(PlainScope("three servers, one term, power failures", 3, 1, 1, crash=True), 426, 477),
    SharedScope(PlainScope("two servers, two terms, power failures", 2, 2, 2, crash=True), 425, 1_041),
    SharedScope(PlainScope("two servers, three terms, power failures", 2, 3, 1, crash=True), 794, 5_953),
    OVERWRITING,
    SharedScope(ConsumerScope("a consumer on one server: three messages, four deliveries", 3, 4), 175, 1_843),
)

TWO_TERMS: Final = SpinScope("three servers, two terms", "TERMS=2", 22_071)
FIGURE_8: Final = SpinScope("Figure 8: four terms, entries reach one server", "TERMS=4 TURNS FED=4", 4_285)
SLOW_DISKS: Final = SpinScope("slow disks and power failures: one term", "TERMS=1 PROPOSALS=2 SLOW_DISK CRASH", 12_820)
CHANGES: Final = SpinScope(
    "two membership changes: two terms, alternating candidates", "PROPOSALS=3 TURNS CHANGES", 103_426
)
CONSUMER: Final = SpinScope("a consumer for which any server can become leader", "", 77_151, "consumer.pml")
SPECIFICATION_ONLY: Final = (
    TWO_TERMS,
    FIGURE_8,
    SpinScope("snapshots and power failures: two servers, two terms", "SERVERS=2 PROPOSALS=2 SNAPSHOTS CRASH", 4_871),
    SLOW_DISKS,
    SpinScope("slow disks and power failures: two terms, alternating candidates", "TURNS SLOW_DISK CRASH", 75_836),
    SpinScope("one membership change: two initial voters, two terms", "PROPOSALS=2 CHANGES FOUNDERS=3", 19_945),
    CHANGES,
    CONSUMER,
)
"""Scopes that are explored only in the specification, without a comparison with the code."""
LARGE: Final = (SpinScope("four terms, alternating candidates", "TERMS=4 TURNS", 1_463_427),)

MUTANTS: Final = (
    SpinMutant(
        "half of the voters count as a majority", SHARED[2].spin_scope, "R1", (("count > size)", "count >= size)"),)
    ),
    SpinMutant("a server votes without comparing logs", TWO_TERMS, "R4", (("asked_last[of(t, c)] > last[s]", "true"),)),
    SpinMutant(
        "earlier terms are committed by counting replicas",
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
        "a follower accepts entries from a deposed leader",
        OVERWRITING.spin_scope,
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
        "entries count towards a commit before they are durable",
        SLOW_DISKS,
        "R8",
        (("stored[of(term[s], k)] >= i", "last[k] == term[s] && length[k] >= i"),),
    ),
    SpinMutant(
        "messages are never redelivered",
        CONSUMER,
        "C4",
        (("due -> is[at(leader, m)] == DUE : m == first", "m == first"),),
    ),
    SpinMutant("an ack timeout counts as an ack", CONSUMER, "C4", (("m)] = DUE;", "m)] = SETTLED;"),)),
    SpinMutant(
        "an ack is confirmed before it is applied",
        CONSUMER,
        "C6",
        (("m)] == SETTLED ->", "m)] == SETTLED || acked[m] ->"),),
    ),
    SpinMutant("a leader serves clients before applying its whole log", CONSUMER, "C6", (("!behind ->", "true ->"),)),
)
