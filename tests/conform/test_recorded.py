"""The recorded answers to the generated cases: ``python -m tests.tools.recorded_answers`` keeps them current."""

from __future__ import annotations

import pytest

from refjs.conform.families import cases
from refjs.conform.families.recorded import key_of, recorded
from sim.clients.recorded_responses import responses_to
from sim.clients.scripts import all_recorded
from tests.tools.recorded_answers import answers_to


@pytest.mark.long
def test_each_case_is_recorded_and_nothing_else() -> None:
    """A new or changed case, or one of the first random traces, has its answers written down with it."""
    assert {key_of(script.trace) for script in all_recorded()} == recorded().keys()


@pytest.mark.long
def test_each_digest_has_its_responses() -> None:
    """The archive holds the responses behind the digests, so that a violation can show the expected one."""
    assert [script.name for script in all_recorded()[::20] if responses_to(script) is None] == []


@pytest.mark.parametrize("every", [20, pytest.param(1, marks=pytest.mark.slow)])
@pytest.mark.long
def test_the_reference_answers_as_was_recorded(every: int) -> None:
    """No answer to a generated case changes unnoticed."""
    changed = [case.name for case in [*cases()][::every] if answers_to(case.trace) != recorded()[key_of(case.trace)]]

    assert changed == []
