"""Mutants by rule: each is a whole module with one fault, which a fresh process imports instead of the sound one."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from refjs.stream import duplicate_window
from sim.mutants.rules import mutants_in, mutants_of, plant
from tests.tools.mutants import CENTRAL, EQUIVALENT, equivalent, sample

SOURCE = '''"""A module."""


def smaller(one: int, other: int, log: list[int]) -> int:
    """Return the smaller one."""
    assert one < 1000, "too large"
    if not log:
        raise ValueError(f"{one + other} is wrong")
    log.append(one)
    return min(
        one,
        other,
    )
'''


def test_a_mutant_changes_what_runs_and_nothing_else() -> None:
    """Conditions, calls and arguments change; assertions, messages, docstrings, annotations and lines do not."""
    changes = [(mutant.rule, mutant.before, mutant.after) for mutant in mutants_in("small", SOURCE)]

    assert changes == [
        ("condition negated", "not log", "log"),
        ("statement left out", "raise ValueError(f'{one + other} is wrong')", "pass"),
        ("call left out", "log.append(one)", "pass"),
        ("extreme", "min(one, other)", "max(one, other)"),
    ]


def test_every_mutant_of_the_core_can_be_told_from_the_others() -> None:
    """Names and identities are unique, each source is another one that Python takes, with its lines where they were."""
    mutants = mutants_of("refjs.stream.duplicate_window")
    lines = Path(duplicate_window.__file__).read_text().count("\n")

    for told in ("name", "identity", "source"):
        assert len({getattr(mutant, told) for mutant in mutants}) == len(mutants) > 50
    for mutant in mutants:
        compile(mutant.source, mutant.name, "exec")
        assert mutant.source.count("\n") == lines


def test_an_identity_outlives_other_lines() -> None:
    """What stands above a function changes the names of its mutants, and not their identities."""
    moved = mutants_in("small", SOURCE.replace("module.", "module.\n\nWith a reason."))

    assert [mutant.identity for mutant in moved] == [mutant.identity for mutant in mutants_in("small", SOURCE)]
    assert all(mutant.name not in {old.name for old in mutants_in("small", SOURCE)} for mutant in moved)


def test_a_fresh_process_imports_the_mutant() -> None:
    """The fault is there for all that import the module; a process that knows the sound one refuses it."""
    program = """
from sim.mutants.rules import mutants_of, plant
plant(next(each for each in mutants_of("refjs.stream.duplicate_window") if each.before == "self.ages.append(msg_id)"))
from refjs.stream.duplicate_window import DuplicateWindow
window = DuplicateWindow(5)
window.remember(b"a", 1, 0)
print(len(window.ages))
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)

    assert (done.stdout, done.stderr) == ("0\n", "")
    with pytest.raises(ImportError, match="imported already"):
        plant(mutants_of("refjs.stream.duplicate_window")[0])


def test_every_equivalent_mutant_has_a_reason() -> None:
    """What is not counted says why."""
    reasons = equivalent(EQUIVALENT.read_text())

    assert [identity for identity, reason in reasons.items() if not reason] == []
    assert {identity.partition(":")[0] for identity in reasons} <= {*CENTRAL}


def test_a_sample_is_drawn_by_its_seed() -> None:
    """The same seed draws the same mutants, another one others, and no sample is larger than what there is."""
    module = "refjs.stream.duplicate_window"

    assert sample(module, 9, 1) == sample(module, 9, 1) != sample(module, 9, 2)
    assert sample(module, 0, 1) == sample(module, 5000, 2) == mutants_of(module)
