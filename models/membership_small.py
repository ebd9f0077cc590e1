"""Every step from one membership to another that a group of few servers may take, and whether their quorums meet.

Asked of the shipped rule ``one_voter_apart``, for all sets of voters and learners among the servers of a scope.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from itertools import combinations, product
from typing import Final, TypeAlias, final

from refjs.models.explorer import Model
from refjs.raft.messages import Members, Peers
from refjs.raft.quorum import one_voter_apart
from refjs.types.units import ServerId

PROPERTY_IDS: Final = {"R9": "the quorums of successive memberships overlap, for every change that refjs allows"}

Rule: TypeAlias = Callable[[Members, Members], bool]
"""Tells whether a group may go from one membership to the next."""
State: TypeAlias = tuple[Peers, Peers, bool]
"""The voters, the learners, and whether each of their majorities meets each one of the membership before."""


@final
@dataclass(frozen=True, slots=True)
class Scope:
    """Who may be a member, and the rule that is asked."""

    name: str
    servers: str = "abcde"
    rule: Rule = one_voter_apart


@final
class MembershipModel(Model[State]):
    """The memberships that a group comes to, in which all servers vote at first."""

    def __init__(self, scope: Scope) -> None:
        self._rule = scope.rule
        self._servers = tuple(ServerId(name) for name in scope.servers)
        parts = product(("voter", "learner", "none"), repeat=len(self._servers))
        self._memberships = [Members(self._who("voter", each), self._who("learner", each)) for each in parts]

    def initial(self) -> State:
        return self._servers, (), True

    def successors(self, state: State) -> list[State]:
        before = Members(state[0], state[1])
        allowed = [after for after in self._memberships if self._rule(before, after)]
        return [(after.voters, after.learners, _meet(before.voters, after.voters)) for after in allowed]

    def broken(self, state: State) -> str:
        return "" if state[2] else "R9"

    def explain(self, before: State, after: State) -> str:
        return f"the voters {', '.join(before[0])} become {', '.join(after[0])}"

    def _who(self, part: str, parts: tuple[str, ...]) -> Peers:
        return tuple(server for server, its in zip(self._servers, parts, strict=True) if its == part)


def _meet(one: Peers, other: Peers) -> bool:
    majorities = [list(combinations(peers, len(peers) // 2 + 1)) for peers in (one, other)]
    return bool(other) and all(set(first) & set(second) for first, second in product(*majorities))


def _two_voters_apart(before: Members, after: Members) -> bool:
    return bool(after.voters) and len(set(before.voters) ^ set(after.voters)) in {1, 2}


SCOPES: Final = (Scope("voters and learners among five servers"),)
MUTANTS: Final = (Scope("two voters change at once", rule=_two_voters_apart),)
"""A rule that allows too much: two majorities then have no server in common (R9)."""
