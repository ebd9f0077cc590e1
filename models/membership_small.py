"""Exhaustive check that the quorums before and after every permitted membership change overlap.

The model tests the production membership rule, ``is_single_voter_change``, on every assignment of servers to the voter
and learner roles.
"""

from collections.abc import Callable
from dataclasses import dataclass
from itertools import combinations, product
from typing import Final, final

from refjs.core.raft.messages import Members, Peers
from refjs.core.raft.quorum import is_single_voter_change
from refjs.core.types.units import ServerId
from refjs.models.explorer import Model

PROPERTY_IDS: Final = {"R9": "the quorums of successive memberships overlap, for every change that refjs allows"}

Rule = Callable[[Members, Members], bool]
"""A predicate that decides whether a group may change from one membership to another."""
State = tuple[Peers, Peers, bool]
"""The voters, the learners, and whether every new majority overlaps every majority of the previous membership."""


@final
@dataclass(frozen=True, slots=True)
class Scope:
    """The servers that can be members, and the membership change rule under test."""

    name: str
    servers: str = "abcde"
    rule: Rule = is_single_voter_change


@final
class MembershipModel(Model[State]):
    """The memberships that a group can reach if all servers start as voters."""

    def __init__(self, scope: Scope) -> None:
        self._rule = scope.rule
        self._servers = tuple(ServerId(name) for name in scope.servers)
        parts = product(("voter", "learner", "none"), repeat=len(self._servers))
        self._memberships = [
            Members(self._servers_with_role("voter", each), self._servers_with_role("learner", each)) for each in parts
        ]

    def initial(self) -> State:
        return self._servers, (), True

    def successors(self, state: State) -> list[State]:
        before = Members(state[0], state[1])
        allowed = [after for after in self._memberships if self._rule(before, after)]
        return [(after.voters, after.learners, _majorities_overlap(before.voters, after.voters)) for after in allowed]

    def violated_property(self, state: State) -> str:
        return "" if state[2] else "R9"

    def explain(self, before: State, after: State) -> str:
        return f"the voters change from {', '.join(before[0])} to {', '.join(after[0])}"

    def _servers_with_role(self, part: str, parts: tuple[str, ...]) -> Peers:
        return tuple(server for server, its in zip(self._servers, parts, strict=True) if its == part)


def _majorities_overlap(one: Peers, other: Peers) -> bool:
    majorities = [list(combinations(peers, len(peers) // 2 + 1)) for peers in (one, other)]
    return bool(other) and all(set(first) & set(second) for first, second in product(*majorities))


def _changes_one_or_two_voters(before: Members, after: Members) -> bool:
    return bool(after.voters) and len(set(before.voters) ^ set(after.voters)) in {1, 2}


SCOPES: Final = (Scope("voters and learners among five servers"),)
MUTANTS: Final = (Scope("two voters change at once", rule=_changes_one_or_two_voters),)
"""A rule that lets two voters change at once, so the old and new majorities can be disjoint (R9)."""
