"""Each published bug in the gallery is reproduced under its release, and refjs is safe from it."""

from dataclasses import replace
from functools import cache
from itertools import pairwise
from pathlib import Path

import msgspec
import pytest

from refjs.cli.main import main
from sim.checkers.verdict import Kind
from sim.deployments.profiles import AFFECTED_RELEASES, SAFE, KnownBug, build_profile
from sim.plans.plan import parse_plan
from sim.scenarios.findings import FINDINGS, Finding
from sim.scenarios.gallery import Reproduction, find_matching_violation, play, show
from sim.scenarios.survivable_faults import assess_survivability
from sim.world.setup import Setup
from tools.gallery_page import PAGE, page, row

PUBLISHED = {
    *("7564", "7567", "7549", "7556", "6888", "7545"),  # Jepsen's reports
    *("5684", "5700", "5939", "6061", "6072", "7038"),  # pull requests, found by Antithesis and in the field
    *("7213", "7297", "7594", "7698", "8265", "8321", "8370"),
    *("5957", "6459", "6469", "7602"),
}
PROFILES = [*map(build_profile, ("refjs", "2.15", "2.14", "2.12", "2.12.1", "2.11.0", "2.10.22", "2.10.21"))]
OPEN = {"7564", "7567", "7549", "7213"}
"""The bugs that the newest release still has."""


@cache
def _exhibit(name: str) -> Reproduction:
    return show(next(finding for finding in FINDINGS if finding.name == name))


def exhibit_of(finding: Finding) -> Reproduction:
    """Return the reproduction of a finding, which is computed once for all tests."""
    return _exhibit(finding.name)


def number_of(finding: Finding) -> str:
    """The number of the issue or pull request."""
    return finding.link.rpartition("/")[2]


@pytest.mark.parametrize("finding", FINDINGS, ids=lambda finding: finding.name)
def test_published_bug_reproduces_on_its_release_but_not_on_refjs(finding: Finding) -> None:
    """Under the release, the checkers find what the report describes. Under refjs, the same plan loses nothing."""
    exhibit = exhibit_of(finding)

    assert exhibit.evidence
    assert [f for verdict in exhibit.safe.result.verdicts for f in verdict.findings] == []


@pytest.mark.parametrize("finding", FINDINGS, ids=lambda finding: finding.name)
def test_each_plan_is_small_and_survivable(finding: Finding) -> None:
    """A plan has at most five survivable faults and ten publishes, and survives conversion to YAML."""
    assert len(finding.faults) <= 5
    assert sum(publish.count for publish in finding.publishes) <= 10
    assert assess_survivability(finding.plan, Setup(servers=finding.servers)).survivable
    assert parse_plan(finding.plan.dump()).faults == finding.faults


@pytest.mark.parametrize("finding", [each for each in FINDINGS if each.known_bug], ids=lambda finding: finding.name)
def test_failure_disappears_without_its_named_bug(finding: Finding) -> None:
    """The same release without that one bug does not fail in this way."""
    mended = replace(finding.profile, known_bugs=finding.profile.known_bugs - {finding.known_bug})

    assert not find_matching_violation(finding, play(finding, mended))


def test_gallery_covers_every_report_and_known_bug() -> None:
    """Each published failure and each known bug is in the gallery, and each bug has its releases."""
    assert {number_of(finding) for finding in FINDINGS} == PUBLISHED
    assert {*AFFECTED_RELEASES} == {*KnownBug}
    assert {finding.known_bug for finding in FINDINGS} == {*KnownBug, None}


@pytest.mark.long
def test_only_unfixed_bugs_reproduce_on_the_newest_release() -> None:
    """The newest release shows exactly the bugs that have not been fixed."""
    assert {number_of(finding) for finding in FINDINGS if exhibit_of(finding).is_open} == OPEN


def test_sync_always_prevents_the_power_failure_losses() -> None:
    """With ``sync_interval: always``, the reported power failures lose nothing, as the report says."""
    unplugged = [finding for finding in FINDINGS if "power_failure" in finding.name]

    assert [
        find_matching_violation(finding, play(finding, build_profile("2.12.1").syncing(0))) for finding in unplugged
    ] == [
        "",
        "",
    ]


@pytest.mark.parametrize("seed", range(2, 6))
def test_refjs_passes_gallery_plans_with_other_seeds(seed: int) -> None:
    """refjs also loses nothing with other seeds, which give other leaders."""
    runs = [play(replace(finding, seed=seed), SAFE) for finding in FINDINGS]

    assert {run.result.kind for run in runs} == {Kind.OK}


def test_later_releases_have_a_subset_of_earlier_bugs() -> None:
    """A release has all bugs of the next one except those that it introduced, and breaks all the same rules."""
    broken = [
        {name for name, value in msgspec.to_builtins(profile.rules).items() if value} - {"guard_empty_votes"}
        for profile in PROFILES
    ]

    assert all(later <= earlier for later, earlier in pairwise(broken))
    for later, earlier in pairwise(PROFILES):
        assert later.known_bugs - earlier.known_bugs <= {KnownBug.SYNC_DROPS_WRITES}


def test_generated_gallery_page_is_up_to_date() -> None:
    """``python -m tools.gallery_page`` would change nothing."""
    assert PAGE.read_text() == page([row(exhibit_of(finding)) for finding in FINDINGS])


def test_gallery_command_shows_link_release_and_result(capsys: pytest.CaptureFixture[str]) -> None:
    """``refjs sim gallery`` gives the finding, link and release, and says whether the result is as expected."""
    assert main(["sim", "gallery", "power_failure"]) == 0
    reported = capsys.readouterr().out
    assert main(["sim", "gallery", "power_failure", "--json"]) == 0
    record = msgspec.json.decode(capsys.readouterr().out)

    assert "2.12.1" in reported
    assert "issues/7564" in reported
    assert "lost on every server (middle)" in reported
    assert (record["as_expected"], record["release"], record["faults"]) == (True, "2.12.1", 1)


def test_an_unknown_finding_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    """The error for an unknown finding lists the known ones."""
    assert main(["sim", "gallery", "nonsense"]) == 2
    assert "unknown finding 'nonsense'; choose from power_failure, " in capsys.readouterr().err


def test_printed_gallery_plan_replays_identically(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The output of ``--plans`` is an ordinary plan, which replays to the same history."""
    main(["sim", "gallery", "bit_flips", "--plans"])
    (tmp_path / "plan.yaml").write_text(capsys.readouterr().out)

    main(["sim", "replay", str(tmp_path / "plan.yaml")])
    assert "The history is identical" in capsys.readouterr().out
