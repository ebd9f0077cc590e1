"""How the suite chooses the release to check a server against, and what it knows about each release."""

import json
from typing import Any

import pytest

from refjs.cli.main import main
from refjs.conform import corpus
from refjs.conform.check_server import run_vectors
from refjs.conform.releases import (
    RECORD,
    known,
    known_failure_baseline,
    reference_release_for,
)
from refjs.conform.running.run import Verdict
from refjs.core.types.release_behaviour import DEFAULT, RELEASES
from refjs.support.exit_codes import Exit
from refjs.support.release_names import find_measured_release
from tools.releases import ranges


@pytest.mark.parametrize(
    ("version", "release"),
    [
        ("2.12.0", "2.12.0"),
        ("2.10.26", "2.10.26"),
        ("2.14.9", "2.14.6"),
        ("2.10.7", DEFAULT.release),
        ("2.16.0", DEFAULT.release),
        ("2.15.0-dev", DEFAULT.release),
        ("0.1.0", DEFAULT.release),
        ("", DEFAULT.release),
    ],
)
def test_server_version_selects_the_release_to_check_against(version: str, release: str) -> None:
    """A nats-server is checked against its own release, and any other server against the newest release."""
    assert reference_release_for(version) == release


def test_minor_version_resolves_to_its_newest_patch_release() -> None:
    """``2.12`` means the newest known 2.12.x release."""
    assert find_measured_release("2.12") == "2.12.8"
    assert find_measured_release("2.14.0") == "2.14.0"


@pytest.mark.parametrize("text", ["", "2", "2.9", "2.12.x", "newest"])
def test_an_unknown_release_is_refused(text: str, capsys: pytest.CaptureFixture[str]) -> None:
    """An unknown release gets a one-line error that gives the valid values."""
    assert main(["conform", "run", "in-process", "--vector", "api/level", "--release", text]) == Exit.INVALID
    reported = capsys.readouterr().err
    assert "; use a nats-server release from 2.10 on" in reported
    assert reported.count("\n") == 1


def test_as_option_overrides_the_server_version(capsys: pytest.CaptureFixture[str]) -> None:
    """With ``--release``, the version that the server reports is ignored."""
    unknown_field = ["conform", "run", "in-process", "--vector", "streams/create_unknown_field*"]
    assert main(unknown_field) == Exit.PASSED
    assert main([*unknown_field, "--release", "2.11"]) == Exit.FAILED
    assert "checked as nats-server 2.11.11" in capsys.readouterr().out
    report = run_vectors("in-process:2.11.0", vectors=["streams/create_unknown_field*"], release="2.12.8")
    verdicts = {outcome.entry.name: outcome.verdict for outcome in report.outcomes}
    assert verdicts == {"create_unknown_field": Verdict.FAILED, "create_unknown_field_ignored": Verdict.SKIPPED}


def test_release_record_names_only_existing_vectors_and_releases() -> None:
    """The record names only existing vectors and releases, and no release to which the vector does not apply."""
    record: Any = json.loads(RECORD.read_text())
    vectors = {entry.vector.id: entry.vector for entry in corpus.load_vectors()}
    assert set(record["released"]) <= set(RELEASES)
    assert sorted(set(record["failed"]) - set(vectors)) == []
    for name, reported in record["failed"].items():
        first = reported["by"][0].split(" to ")[0]
        since = vectors[name].since
        assert since is None or corpus.parse_release(since) <= corpus.parse_release(first), name


def test_consecutive_releases_are_shown_as_a_range() -> None:
    """Consecutive releases are abbreviated to the first and the last."""
    released = ["2.10.26", "2.11.0", "2.11.1", "2.12.0"]
    assert ranges(["2.11.0", "2.10.26", "2.12.0"], released) == ["2.10.26 to 2.11.0", "2.12.0"]
    assert ranges([], released) == []


def test_known_defects_are_looked_up_by_vector_and_release() -> None:
    """The record lists the releases that fail a vector, and lists none for a vector that all releases pass."""
    assert known("STR-PRG-004/3") == ("2.10.25 to 2.14.1",)
    assert known("STR-XXX-001/1") == ()
    assert "STR-PRG-004/3" in known_failure_baseline("2.12.5")
    assert "STR-PRG-004/3" not in known_failure_baseline("2.14.2")
