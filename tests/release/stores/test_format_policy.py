"""A release raises the store format at most once (docs/internals/contributing.md)."""

import re
from pathlib import Path

import pytest

import refjs
from refjs.core.storage.store_format import FORMAT
from refjs.core.types.rule_set import LATEST_RULES
from tests.support.released_refjs import COMMITS, PREVIOUS, check_out
from tools.tidy import ROOT


@pytest.mark.needs("git")
def test_store_format_exceeds_that_of_the_previous_release_by_at_most_one(tmp_path: Path) -> None:
    """Every format must open for ever, so all changes of one release share one."""
    (module,) = check_out(PREVIOUS, tmp_path).rglob("store_format.py")
    (released,) = re.findall(r"(?m)^FORMAT: Final = (\d+)$", module.read_text())
    assert FORMAT - int(released) in (0, 1)


def test_every_earlier_version_in_the_changelog_has_its_commit() -> None:
    """The tests of formats and upgrades would otherwise compare this version with an outdated release."""
    versions = re.findall(r"(?m)^## (\d+\.\d+\.\d+)", (ROOT / "CHANGELOG.md").read_text())
    assert versions[:2] == [refjs.__version__, PREVIOUS]
    assert set(versions[1:]) <= set(COMMITS)


def test_each_rule_set_has_the_number_of_a_store_format() -> None:
    """A release can therefore add only one rule set."""
    assert LATEST_RULES <= FORMAT
