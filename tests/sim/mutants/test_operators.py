"""Mutation operators generate mutants that each change one expression or statement."""

from tools.mutants.against_tests import CENTRAL, EQUIVALENT, equivalent
from tools.mutants.operators import generate_module_mutants, sample_mutants
from tools.mutants.patch import Source, module_source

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


def test_mutants_change_logic_but_not_assertions_or_messages() -> None:
    """Conditions, calls and arguments change; assertions, messages, docstrings, annotations and lines do not."""
    changes = [
        (mutant.operator, mutant.before, mutant.after) for mutant in generate_module_mutants("small", Source(SOURCE))
    ]

    assert changes == [
        ("condition negated", "not log", "log"),
        ("statement left out", "raise ValueError(f'{one + other} is wrong')", "pass"),
        ("call left out", "log.append(one)", "pass"),
        ("extreme", "min(one, other)", "max(one, other)"),
    ]


def test_every_mutant_is_distinct() -> None:
    """Names, identities and sources are unique, and each source compiles with unchanged line numbers."""
    mutants, source = generate_module_mutants("refjs.core.stream.expiry"), module_source("refjs.core.stream.expiry")
    texts = {source.with_edits([mutant.edit]) for mutant in mutants if mutant.edit}

    assert len({each.name for each in mutants}) == len({each.identity for each in mutants}) == len(texts) > 50
    assert len(texts) == len(mutants)
    for text in texts:
        compile(text, "mutant", "exec")
        assert text.count(b"\n") == source.data.count(b"\n")


def test_mutant_identity_survives_edits_to_other_lines() -> None:
    """Lines above a function change its mutants' names.  Neither they nor comments change the identities."""
    text = SOURCE.replace("module.", "module.\n\nWith a reason.").replace("append(one)", "append(one)  # why")
    moved = generate_module_mutants("small", Source(text))

    assert [mutant.identity for mutant in moved] == [
        mutant.identity for mutant in generate_module_mutants("small", Source(SOURCE))
    ]
    assert all(
        mutant.name not in {old.name for old in generate_module_mutants("small", Source(SOURCE))} for mutant in moved
    )


def test_every_equivalent_mutant_has_a_reason() -> None:
    """Each mutant that is excluded as equivalent has a reason."""
    reasons = equivalent(EQUIVALENT.read_text())

    assert [identity for identity, reason in reasons.items() if not reason] == []
    assert {identity.partition(":")[0] for identity in reasons} <= {*CENTRAL}


def test_sample_depends_only_on_its_seed() -> None:
    """The same seed draws the same mutants, and another seed draws others. A sample is at most the whole set."""
    module = "refjs.core.stream.duplicate_window"

    assert sample_mutants(module, 9, 1) == sample_mutants(module, 9, 1) != sample_mutants(module, 9, 2)
    assert sample_mutants(module, 0, 1) == sample_mutants(module, 5000, 2) == generate_module_mutants(module)
