"""Tests of a project that uses ``refjs[conform]``. ``test_install`` runs and type-checks them in that project."""

from typing import assert_type

from refjs.conform import Report, Verdict, run_vectors


def test_run_vectors_passes_in_process() -> None:
    """refjs passes a vector that is run in process."""
    report = run_vectors("in-process", requirements=["STR-DUP-001"])
    assert_type(report, Report)
    assert report.count(Verdict.PASSED) == len(report.outcomes)
