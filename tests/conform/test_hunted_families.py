"""The families of cases that only hunts play."""

from __future__ import annotations

import os
from collections import Counter
from pathlib import Path
from typing import Final

import pytest

from refjs.conform import OwnedServer, catalogue
from refjs.conform.families import hunted
from refjs.conform.hunting.cases import STANDALONE, Need, restart_or_timing_requirement
from refjs.conform.hunting.check import check
from refjs.conform.hunting.comparisons import Target
from refjs.conform.hunting.trace_command import describe_deviation
from refjs.conform.levels import needs_global_subjects
from refjs.conform.traces.compare import json_body_of
from refjs.conform.traces.run import normalized_refjs_replies
from refjs.core.types.profile import DEFAULT
from tests.support.generated_cases import select_generated_cases
from tests.support.restart_masks import mask_restart_bugs

SAMPLE: Final = int(os.environ.get("REFJS_CASES", "41"))
"""One case in this many is played on nats-server."""


def test_cases_are_deterministic_and_well_formed() -> None:
    """The cases are the same each time, have unique names, cite existing rules and can run beside each other."""
    found, rules = list(hunted.cases()), catalogue.load_rules(catalogue.INSTALLED)
    assert found == list(hunted.cases())
    assert [name for name, count in Counter(case.name for case in found).items() if count > 1] == []
    assert [
        case.name for case in found if not rules.keys() >= set(case.rules) or needs_global_subjects(case.trace)
    ] == []


@pytest.mark.long
def test_hunt_includes_cases_with_several_restarts() -> None:
    """A hunt's search with restarts includes the cases with several restarts."""
    assert "lifetimes/removals/0" in {case.name for case in select_generated_cases(Need.RESTARTS, DEFAULT, 1)}


@pytest.mark.long
def test_the_invalid_requests_are_refused() -> None:
    """Each request that is meant to be invalid gets an error, so its case tests what its title says."""
    chosen = [case for case in hunted.side_effects.cases() if case.name.endswith("/memory/limits")]
    answers = {case.name.split("/")[1]: normalized_refjs_replies(case.trace)["ask7"] for case in chosen}
    accepted = {name for name, heard in answers.items() if "error" not in json_body_of(heard[0])}
    assert accepted == {"a purge of an unused subject", "a purge that keeps everything", "an invalid pull"}


@pytest.mark.peer("2.15.4")
@pytest.mark.parametrize(
    "need",
    [pytest.param(need, marks=pytest.mark.long if need is Need.NOTHING else pytest.mark.slow) for need in STANDALONE],
    ids=lambda need: need.name.lower(),
)
def test_nats_server_agrees_with_refjs_on_hunt_cases(need: Need, nats_server_binary: Path) -> None:
    """No case raises a false alarm on the newest nats-server."""
    traces = {
        case.name: case.trace
        for case in [each for each in hunted.cases() if restart_or_timing_requirement(each.trace) is need][::SAMPLE]
    }
    with (
        OwnedServer(f"{nats_server_binary} -c {{config}} {{earlier:{nats_server_binary}}}") as server,
        mask_restart_bugs(),
    ):
        differences = check(Target(server.url).with_owned_server(server), traces)
    assert not differences, "\n".join(f"{name}\n{describe_deviation(finding)}" for name, finding in differences.items())
