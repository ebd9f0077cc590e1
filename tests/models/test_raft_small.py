"""Model checking of the production Raft code in small scopes, and of mutants that it must detect."""

from dataclasses import replace
from typing import Final

import pytest

from refjs.core.raft.config import RaftRules
from refjs.models.__main__ import main
from refjs.models.drive import Drive
from refjs.models.explorer import Exploration, explore
from refjs.models.raft_scopes import LARGE_SCOPES, MUTANTS, SCOPES, Mutant
from refjs.models.raft_small import PROPERTY_IDS, Description, RaftModel, Scope
from tools.mutants.patch import apply_mutants, load_patch_mutants

# States, transitions and depth. A change means that the transition functions changed, so review it before updating.
EXPECTED: Final = {
    "log": (119_239, 753_808, 27),
    "crash": (216_121, 1_377_832, 24),
    "disk": (16_978, 80_586, 29),
    "pre-vote": (65_837, 423_183, 28),
    "damage": (43_836, 309_632, 25),
    "joining": (30_545, 204_468, 28),
    "leaving": (14_741, 94_348, 26),
    "two at once": (13_273, 85_087, 26),
    "four terms": (22_265, 137_057, 33),
    "window": (91_818, 541_075, 30),
    "loss": (527_855, 3_446_558, 27),
    "snapshots": (53_016, 405_233, 29),
    "late snapshots": (26_651, 67_092, 25),
    "slow snapshots": (20_664, 110_585, 27),
    "store": (6_056, 32_292, 20),
    "compacted store": (32_842, 199_807, 27),
    "state elsewhere": (80_209, 627_156, 30),
}
EXPECTED_LARGE: Final = {
    "three terms with two entries, in which servers a, b and a campaign": (1_107_311, 6_445_218, 39),
    "two terms, two entries, power fails at any time": (5_596_905, 43_455_388, 36),
    "three terms with two entries and power failures, in which servers a, b and a campaign": (
        14_853_172,
        121_582_038,
        42,
    ),
}
SNAPSHOT_FAULTS: Final = (
    ("a snapshot lacks its last entry", "snapshots", "R5"),
    ("applied moves back after a snapshot", "snapshots", "CHECK"),
    ("an old snapshot replaces a newer log", "late snapshots", "CHECK"),
)
"""Bugs injected into the core, each with the scope that shows it and the property that it violates."""
STEPS: Final = {
    "double": 4,
    "vote told": 5,
    "entry": 9,
    "vote without": 8,
    "vote with": 9,
    "old terms": 18,
    "two voters": 9,
}


def seen(scope: Scope) -> Exploration:
    return explore(RaftModel(scope), states_max=1_000_000)


@pytest.mark.parametrize(
    "scope",
    [pytest.param(SCOPES[0], marks=pytest.mark.smoke), *SCOPES[1:]],
    ids=lambda scope: scope.name.partition(":")[0],
)
@pytest.mark.long
def test_raft_properties_hold_in_every_reachable_state(scope: Scope) -> None:
    """Every Raft property holds in every reachable state of a scope, and the number of states is as expected."""
    expected = EXPECTED[scope.name.partition(":")[0]]
    assert seen(scope) == Exploration(*expected, complete=True, violation=None)


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.scope.name)
def test_each_mutant_is_detected_by_a_shortest_counterexample(mutant: Mutant) -> None:
    """Each deviation from Raft violates the expected property after the smallest possible number of steps."""
    violation = seen(mutant.scope).violation
    assert violation is not None
    assert violation.property_id == mutant.property_id
    assert len(violation.steps) == next(steps for name, steps in STEPS.items() if mutant.scope.name.startswith(name))


@pytest.mark.req("CLU-REC-001")
@pytest.mark.parametrize(("name", "where", "property_id"), SNAPSHOT_FAULTS)
@pytest.mark.long
def test_snapshot_mutants_are_detected(name: str, where: str, property_id: str) -> None:
    """A snapshot that is incomplete, or that undoes later entries, violates a property."""
    scope = next(scope for scope in SCOPES if scope.name.startswith(f"{where}:"))
    with apply_mutants(next(mutant for mutant in load_patch_mutants() if mutant.name == name)):
        violation = seen(scope).violation
    assert violation is not None
    assert violation.property_id == property_id
    assert any("compacts its log" in step for step in violation.steps)


def test_failure_to_truncate_a_torn_log_tail_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    """If a write that a power failure tore is not truncated, the entries written after it are lost."""
    monkeypatch.setattr(Drive, "truncate", lambda *_: None)
    store = next(scope for scope in SCOPES if scope.name.startswith("store:"))
    violation = seen(store).violation
    assert violation is not None
    assert "a power failure must not corrupt the log" in violation.steps[-1]


def test_ack_before_sync_is_detected_with_slow_disks() -> None:
    """If syncs take time, an entry that is acknowledged too early is committed before a majority has it on disk."""
    disk = next(scope for scope in SCOPES if scope.slow_sync)
    violation = seen(replace(disk, rules=RaftRules(ack_before_sync=True))).violation
    assert violation is not None
    assert violation.property_id == "R8"


def test_counterexample_is_printed_as_readable_steps() -> None:
    """The shortest path to two votes in one term is printed as four steps that name servers, messages and terms."""
    assert str(seen(MUTANTS[0].scope).violation).splitlines() == [
        "R6 does not hold after 4 steps:",
        "  1. a campaigns",
        "  2. b receives RequestVote of term 1 from a (log 0/0)",
        "  3. c campaigns",
        "  4. b receives RequestVote of term 1 from c (log 0/0)",
    ]


def test_state_space_reductions_do_not_change_the_verdict() -> None:
    """Without the reductions there are more states, and still none violates a property."""
    reduced = seen(Scope("reduced", terms_max=1, log_max=2))
    whole = seen(Scope("whole", terms_max=1, log_max=2, collect=False, candidates=""))
    assert whole.states > reduced.states
    assert (reduced.complete, reduced.violation) == (whole.complete, whole.violation) == (True, None)


def described(scope: Scope) -> set[Description]:
    """Return every state of a scope, in full."""
    model = RaftModel(scope)
    layer = [model.initial()]
    seen = set(layer)
    while layer:
        layer = model.add_successors(layer, seen).states
    return {model.decode_state(state) for state in seen}


def test_eager_replies_cover_every_state_of_the_full_search() -> None:
    """Each state has a counterpart with eager replies that has the same servers and history and all its messages."""
    scope = Scope("small", log_max=1, candidates="ab")
    everything, eager = described(scope), described(replace(scope, eager=True))
    networks: dict[object, list[frozenset[bytes]]] = {}
    for state in eager:
        networks.setdefault((state.servers, state.committed), []).append(state.network)
    assert len(eager) < len(everything) / 2
    for state in everything:
        assert any(state.network <= network for network in networks[state.servers, state.committed])


@pytest.mark.parametrize("scope", [scope for scope in SCOPES if not scope.stored], ids=lambda scope: scope.name)
@pytest.mark.slow
def test_eager_replies_give_the_same_verdict(scope: Scope) -> None:
    """With eager replies, a scope has at most as many states, and its properties still hold."""
    found = seen(replace(scope, eager=True))
    assert (found.complete, found.violation) == (True, None)
    assert found.states <= EXPECTED[scope.name.partition(":")[0]][0]


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.scope.name)
def test_eager_replies_still_detect_every_mutant(mutant: Mutant) -> None:
    """A broken rule also violates a property when replies are sent immediately."""
    assert seen(replace(mutant.scope, eager=True)).violation is not None


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_each_mutant_differs_from_a_passing_scope_only_in_its_rule(mutant: Mutant) -> None:
    """Apart from the broken rule, each mutant's scope is fully explored, so only that rule can cause the violation."""
    assert replace(mutant.scope, name="", rules=RaftRules()) in [replace(scope, name="") for scope in SCOPES]


def test_every_property_that_a_mutant_breaks_is_catalogued() -> None:
    """Each property that a mutant violates is listed by the model, together with the location of its check."""
    assert {mutant.property_id for mutant in MUTANTS} <= set(PROPERTY_IDS)


def test_unknown_option_exits_two() -> None:
    """An unknown option ends the command with the exit code for bad usage."""
    with pytest.raises(SystemExit) as ending:
        main(["--no-such-option"])
    assert ending.value.code == 2


@pytest.mark.slow
@pytest.mark.parametrize("scope", LARGE_SCOPES, ids=lambda scope: scope.name)
def test_raft_properties_hold_in_large_scopes(scope: Scope) -> None:
    """In scopes of millions of states every property of Raft holds, too."""
    exploration = explore(RaftModel(scope), states_max=20_000_000)
    assert (exploration.violation, exploration.complete) == (None, True)
    assert (exploration.states, exploration.transitions, exploration.depth) == EXPECTED_LARGE[scope.name]
