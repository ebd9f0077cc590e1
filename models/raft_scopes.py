"""The scopes (bounded configurations) of the Raft model, and the injected bugs that it must detect.

``SCOPES`` are small enough for every test run, and ``LARGE_SCOPES`` are meant for nightly runs. The Raft model does not
include clocks, learners or leadership transfer. Randomised tests and the simulator cover clocks, learners and
leadership transfer instead.

A counterexample from the model checker can be converted to a plan file for the simulator. ``refjs sim run --plan FILE``
replays the steps of the counterexample on complete servers and checks the result.
"""

import json
import re
from dataclasses import dataclass, fields, replace
from typing import Final, final

from refjs.core.raft.config import RaftRules
from refjs.models.explorer import Violation
from refjs.models.raft_small import Scope

CHECKED: Final = ("R1", "R2", "R3", "R4", "R5", "R6", "R7", "R8")
"""The properties that the simulator checks when it replays a counterexample."""
STEP_MS: Final = 10_000
"""The time between replayed steps, which exceeds the election timeout so that any timer is due at each step."""
_SERVER: Final = re.compile(r"\b[a-e]\b")
_STORE: Final = Scope("", stored=True, slow_sync=True)
"""Shared settings for the scopes that test the production log store against partial loss of unsynced writes."""
SCOPES: Final = (
    Scope("log: two terms, two entries", crash=False),
    Scope("crash: servers lose power during two terms with one entry", log_max=1),
    Scope("disk: each fsync takes time during one term with two entries", terms_max=1, slow_sync=True),
    Scope("pre-vote: one term, two entries", terms_max=1, crash=False, prevote=True),
    Scope(
        "damage: servers a and b campaign in turn, and one server loses its log",
        log_max=1,
        crash=False,
        damage=True,
        candidates="ab",
    ),
    Scope("joining: server c joins servers a and b during two terms", members="ab", changes=("abc",), crash=False),
    Scope(
        "leaving: servers a and b campaign in turn, and server c leaves", changes=("ab",), crash=False, candidates="ab"
    ),
    Scope(
        "two at once: servers a and b campaign in turn, and server a removes both peers",
        changes=("a",),
        crash=False,
        candidates="ab",
    ),
    Scope(
        "four terms: servers a and b campaign in turn, and their entries reach only server c",
        terms_max=4,
        log_max=1,
        batch=1,
        crash=False,
        candidates="abab",
        fed="c",
    ),
    Scope(
        "window: server a is elected with pre-votes and sends three entries without waiting",
        terms_max=1,
        log_max=3,
        batch=1,
        window=8,
        crash=False,
        prevote=True,
        candidates="a",
    ),
    Scope("loss: a server loses its log during two terms with one entry", log_max=1, crash=False, damage=True),
    Scope(
        "snapshots: servers a and b campaign in turn, send snapshots and lose power",
        log_max=1,
        candidates="ab",
        compacts=True,
        part=24,
    ),
    Scope(
        "late snapshots: server a leads with three entries, and snapshots can arrive late",
        terms_max=1,
        log_max=3,
        crash=False,
        candidates="a",
        compacts=True,
    ),
    Scope(
        "slow snapshots: server a leads, and servers lose power during a snapshot transfer",
        terms_max=1,
        candidates="a",
        compacts=True,
        slow_sync=True,
    ),
    replace(_STORE, name="store: one term, one entry", terms_max=1, log_max=1),
    replace(
        _STORE,
        name="compacted store: server a leads and compacts a log of two entries",
        terms_max=1,
        candidates="a",
        compacts=True,
    ),
    Scope(
        "state elsewhere: servers a and b campaign, and the state is kept outside the log",
        log_max=1,
        candidates="ab",
        compacts=True,
        stored=True,
        elsewhere=True,
    ),
)
_BACK: Final = Scope("", eager=True, recovers=True, is_new_group=True)
RECOVERIES: Final = (
    replace(_BACK, name="back: two terms, two entries", crash=False),
    replace(
        _BACK,
        name="back from power failures: the group recovers after two elections and one entry",
        log_max=1,
        candidates="ab",
    ),
    replace(
        _BACK,
        name="back with pre-votes: the group recovers after one term and two entries",
        terms_max=1,
        crash=False,
        prevote=True,
    ),
    replace(
        _BACK,
        name="back from the loss of a log: the group recovers after two terms and one entry",
        log_max=1,
        crash=False,
        damage=True,
    ),
    replace(
        _BACK,
        name="back from both: the group recovers from a power failure and a lost log",
        log_max=1,
        damage=True,
        candidates="ab",
    ),
    replace(
        _BACK,
        name="back when c joined: the group recovers after server c joins within two terms",
        members="ab",
        changes=("abc",),
        crash=False,
    ),
    replace(
        _BACK,
        name="back when c left: the group recovers after server c leaves during two elections",
        changes=("ab",),
        crash=False,
        candidates="ab",
    ),
    replace(
        _BACK,
        name="back by snapshots: the group recovers through snapshots after two elections",
        log_max=1,
        crash=False,
        candidates="ab",
        compacts=True,
    ),
)
"""Scopes that also check liveness: the Raft group must recover from every reachable state after faults stop."""
LARGE_SCOPES: Final = (
    Scope(
        "three terms with two entries, in which servers a, b and a campaign", terms_max=3, crash=False, candidates="aba"
    ),
    Scope("two terms, two entries, power fails at any time"),
    Scope(
        "three terms with two entries and power failures, in which servers a, b and a campaign",
        terms_max=3,
        candidates="aba",
    ),
)


@final
@dataclass(frozen=True, slots=True)
class Mutant:
    """A deliberately broken Raft rule, the scope in which it is tested, and the property that it violates."""

    name: str
    within: str
    """The scope in which to test the bug, identified by the part of the scope's name before the colon."""
    rules: RaftRules
    property_id: str

    @property
    def scope(self) -> Scope:
        """The scope that ``within`` names, with the injected Raft bug enabled."""
        [valid] = [scope for scope in SCOPES if scope.name.startswith(f"{self.within}:")]
        return replace(valid, name=self.name, rules=self.rules)


MUTANTS: Final = (
    Mutant("double vote in a term", "log", RaftRules(double_vote=True), "R6"),
    Mutant("vote told before it is durable", "crash", RaftRules(vote_before_sync=True), "R6"),
    Mutant("entry acknowledged before it is durable", "crash", RaftRules(ack_before_sync=True), "R4"),
    Mutant("vote without comparing logs", "log", RaftRules(blind_vote=True), "R4"),
    Mutant("vote with a hole in the log", "loss", RaftRules(vote_with_hole=True), "R4"),
    Mutant("two voters leave at once", "two at once", RaftRules(hasty_changes=True), "R4"),
    Mutant("old terms committed by counting (Figure 8)", "four terms", RaftRules(count_old_terms=True), "R4"),
)


def counterexample_to_yaml_plan(scope: Scope, violation: Violation) -> str:
    """Return a counterexample as a YAML plan, or an empty string if the simulator cannot replay or check it."""
    if violation.property_id not in CHECKED or scope.compacts or scope.stored or scope.window > 1:
        return ""
    lines = [
        f"# {violation.property_id} does not hold. Replay this plan with: refjs sim run --plan FILE",
        "scenario: raft_steps",
    ]
    lines += ["seed: 1", "clients:"]
    for at_ms, event in [(0, event) for event in _build_simulator_setup_steps(scope)] + _assign_step_times(
        violation.steps
    ):
        lines.append(f"- {{at_ms: {at_ms}, do: step, event: {json.dumps(event)}}}")
    heal_ms = (len(violation.steps) + 1) * STEP_MS
    return "\n".join([*lines, f"heal_ms: {heal_ms}", f"end_ms: {heal_ms + STEP_MS}", ""])


def _build_simulator_setup_steps(scope: Scope) -> list[str]:
    """Return the plan steps that configure the simulated servers to match ``scope``."""
    broken = [rule.name for rule in fields(scope.rules) if getattr(scope.rules, rule.name) is True]
    terms = [f"all break {name}" for name in broken]
    if scope.batch < scope.log_max + scope.terms_max:
        terms.append(f"all send {scope.batch} at a time")
    if scope.prevote:
        terms.append("all ask before they campaign")
    if scope.slow_sync:
        terms.append("all have slow disks")
    if scope.members:
        terms.append(f"all begin with {_to_simulator_names(', '.join(scope.members))}")
    return terms


def _assign_step_times(steps: tuple[str, ...]) -> list[tuple[int, str]]:
    return [(number * STEP_MS, _to_simulator_names(step)) for number, step in enumerate(steps, 1)]


def _to_simulator_names(text: str) -> str:
    """Replace the model's server names in ``text`` with the simulator's names, for example ``a`` with ``n1``."""
    return _SERVER.sub(lambda found: f"n{ord(found[0]) - ord('a') + 1}", text)
