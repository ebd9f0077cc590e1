"""By which release a server is judged, and what is known about each."""

from __future__ import annotations

import json
from typing import Any

import pytest

from refjs.cli.main import main
from refjs.conform import corpus
from refjs.conform.check_server import run_vectors
from refjs.conform.command import MET, NOT_MET, WRONG_USAGE
from refjs.conform.releases import RECORD, defects_of, known, meant_by, named
from refjs.conform.run import Verdict
from refjs.types.profile import DEFAULT, RELEASES
from tests.tools.releases import ranges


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
def test_a_server_is_judged_by_the_release_that_it_is(version: str, release: str) -> None:
    """A nats-server is held to its own release, any other server to the newest one."""
    assert meant_by(version) == release


def test_a_line_stands_for_its_newest_release() -> None:
    """``2.12`` names the newest release that is known of that line."""
    assert named("2.12") == "2.12.8"
    assert named("2.14.0") == "2.14.0"


@pytest.mark.parametrize("text", ["", "2", "2.13", "2.12.99", "newest"])
def test_an_unknown_release_is_refused(text: str, capsys: pytest.CaptureFixture[str]) -> None:
    """What names no release gets one sentence that says which there are."""
    assert main(["conform", "run", "in-process", "--vector", "api/level", "--as", text]) == WRONG_USAGE
    reported = capsys.readouterr().err
    assert ": use one from 2.10.25 to" in reported
    assert reported.count("\n") == 1


def test_any_server_can_be_judged_as_another_release(capsys: pytest.CaptureFixture[str]) -> None:
    """With ``--as`` what the server says about itself does not matter."""
    unknown_field = ["conform", "run", "in-process", "--vector", "streams/create_unknown_field*"]
    assert main(unknown_field) == MET
    assert main([*unknown_field, "--as", "2.11"]) == NOT_MET
    assert "checked as nats-server 2.11.11" in capsys.readouterr().out
    report = run_vectors("in-process:2.11.0", vectors=["streams/create_unknown_field*"], release="2.12.8")
    verdicts = {outcome.entry.name: outcome.verdict for outcome in report.outcomes}
    assert verdicts == {"create_unknown_field": Verdict.FAILED, "create_unknown_field_ignored": Verdict.SKIPPED}


def test_the_record_is_about_vectors_that_there_are() -> None:
    """The record names vectors and releases that exist, and none to which the vector does not apply."""
    record: Any = json.loads(RECORD.read_text())
    vectors = {entry.vector.id: entry.vector for entry in corpus.read()}
    assert set(record["released"]) <= set(RELEASES)
    assert sorted(set(record["failed"]) - set(vectors)) == []
    for name, reported in record["failed"].items():
        first = reported["by"][0].split(" to ")[0]
        since = vectors[name].since
        assert since is None or corpus.release_of(since) <= corpus.release_of(first), name


def test_releases_in_a_row_are_told_as_a_range() -> None:
    """Releases that followed each other are told as the first and the last."""
    released = ["2.10.26", "2.11.0", "2.11.1", "2.12.0"]
    assert ranges(["2.11.0", "2.10.26", "2.12.0"], released) == ["2.10.26 to 2.11.0", "2.12.0"]
    assert ranges([], released) == []


def test_a_known_defect_is_found_by_its_vector() -> None:
    """The record tells which releases fail a vector, and none for a vector that all of them meet."""
    assert known("STR-PRG-004/3") == ("2.10.25 to 2.14.1",)
    assert known("STR-XXX-001/1") == ()
    assert "STR-PRG-004/3" in defects_of("2.12.5")
    assert "STR-PRG-004/3" not in defects_of("2.14.2")
