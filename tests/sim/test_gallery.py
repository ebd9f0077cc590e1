"""The gallery: each published finding is reproduced under its release, and refjs is safe from it."""

from __future__ import annotations

from dataclasses import replace
from functools import cache
from itertools import pairwise
from pathlib import Path

import msgspec
import pytest

from refjs.cli.main import main
from sim.checkers.verdict import Kind
from sim.cluster.profiles import NATS_2_12_1, PROFILES, SAFE, KnownBug
from sim.commands.gallery_page import PAGE, page, row
from sim.plans.plan import parse_plan
from sim.scenarios.findings import FINDINGS, Finding
from sim.scenarios.gallery import Reproduction, evidence, play, show
from sim.scenarios.survivable_faults import survivable
from sim.world.setup import Setup

PUBLISHED = {
    *("7564", "7567", "7549", "7556", "6888", "7545"),  # Jepsen's reports
    *("5684", "5700", "5939", "6061", "6072", "7038"),  # pull requests, found by Antithesis and in the field
    *("7213", "7297", "7594", "7698", "8265", "8321", "8370"),
    *("5957", "6459", "6469", "7602"),
}
OPEN = {"7564", "7567", "7549", "7213"}
"""What the newest release still does."""


@cache
def _exhibit(name: str) -> Reproduction:
    return show(next(finding for finding in FINDINGS if finding.name == name))


def exhibit_of(finding: Finding) -> Reproduction:
    """The exhibit, made once for all tests."""
    return _exhibit(finding.name)


def number_of(finding: Finding) -> str:
    """The number of the issue or pull request."""
    return finding.link.rpartition("/")[2]


@pytest.mark.parametrize("finding", FINDINGS, ids=lambda finding: finding.name)
def test_a_published_finding_is_reproduced(finding: Finding) -> None:
    """Under the release the judges say what the report says; under refjs the same plan takes nothing."""
    exhibit = exhibit_of(finding)

    assert exhibit.evidence
    assert [f for verdict in exhibit.safe.result.verdicts for f in verdict.findings] == []


@pytest.mark.parametrize("finding", FINDINGS, ids=lambda finding: finding.name)
def test_a_finding_is_small_enough_to_read(finding: Finding) -> None:
    """At most five faults, which the promise covers, and ten publishes; the plan comes back from its YAML."""
    assert len(finding.faults) <= 5
    assert sum(publish.count for publish in finding.publishes) <= 10
    assert survivable(finding.plan, Setup(servers=finding.servers)).survivable
    assert parse_plan(finding.plan.dump()).faults == finding.faults


@pytest.mark.parametrize("finding", [each for each in FINDINGS if each.known_bug], ids=lambda finding: finding.name)
def test_a_finding_has_the_cause_that_it_names(finding: Finding) -> None:
    """The same release without that one lapse does not fail in this way."""
    mended = replace(finding.profile, known_bugs=finding.profile.known_bugs - {finding.known_bug})

    assert not evidence(finding, play(finding, mended))


def test_every_finding_is_there() -> None:
    """Each published failure has its exhibit, each release has some, and no lapse is without one."""
    assert {number_of(finding) for finding in FINDINGS} == PUBLISHED
    assert {finding.profile.name for finding in FINDINGS} == {*PROFILES} - {SAFE.name}
    assert {finding.known_bug for finding in FINDINGS} == {*KnownBug, None}


def test_what_is_open_is_shown_under_the_newest_release() -> None:
    """The newest release fails in the way of those reports that nothing has answered yet, and of no other."""
    assert {number_of(finding) for finding in FINDINGS if exhibit_of(finding).is_open} == OPEN


def test_nothing_is_lost_without_power_where_every_write_is_synced() -> None:
    """With ``sync_interval: always`` the power failures of the report take nothing, as it says."""
    unplugged = [finding for finding in FINDINGS if "power_failure" in finding.name]

    assert [evidence(finding, play(finding, NATS_2_12_1.syncing(0))) for finding in unplugged] == ["", ""]


@pytest.mark.parametrize("seed", range(2, 6))
def test_refjs_is_safe_whoever_leads(seed: int) -> None:
    """With other seeds, and so other leaders, the plans take nothing from refjs either."""
    runs = [play(replace(finding, seed=seed), SAFE) for finding in FINDINGS]

    assert {run.result.kind for run in runs} == {Kind.OK}


def test_later_releases_lose_less() -> None:
    """A release has all lapses of the one after it, but for what came with that, and breaks all of its rules."""
    broken = [
        {name for name, value in msgspec.to_builtins(profile.rules).items() if value} - {"guard_empty_votes"}
        for profile in PROFILES.values()
    ]

    assert all(later <= earlier for later, earlier in pairwise(broken))
    for later, earlier in pairwise(PROFILES.values()):
        assert later.known_bugs - earlier.known_bugs <= {KnownBug.SYNC_DROPS_WRITES}


def test_the_page_is_current() -> None:
    """``python -m sim.commands.gallery_page`` has nothing to change."""
    assert PAGE.read_text() == page([row(exhibit_of(finding)) for finding in FINDINGS])


def test_the_command_lists_what_was_expected_and_found(capsys: pytest.CaptureFixture[str]) -> None:
    """``refjs sim gallery`` names finding, link and release, and says whether all is as expected."""
    assert main(["sim", "gallery", "power_failure"]) == 0
    reported = capsys.readouterr().out
    assert main(["sim", "gallery", "power_failure", "--json"]) == 0
    record = msgspec.json.decode(capsys.readouterr().out)

    assert "2.12.1" in reported
    assert "issues/7564" in reported
    assert "lost on every server (middle)" in reported
    assert (record["as_expected"], record["profile"], record["faults"]) == (True, "nats-2.12.1", 1)


def test_an_unknown_finding_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    """A finding that there is not costs one sentence, which lists what there is."""
    assert main(["sim", "gallery", "nonsense"]) == 2
    assert "unknown finding 'nonsense'; choose from power_failure, " in capsys.readouterr().err


def test_a_plan_of_the_gallery_can_be_run_again(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """What ``--plans`` prints is a plan like any other: it replays to the same history."""
    main(["sim", "gallery", "bit_flips", "--plans"])
    (tmp_path / "plan.yaml").write_text(capsys.readouterr().out)

    main(["sim", "replay", str(tmp_path / "plan.yaml")])
    assert "The history is identical" in capsys.readouterr().out
