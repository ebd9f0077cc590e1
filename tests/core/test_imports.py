"""Every module can be imported. ``make compiled`` repeats this test on the compiled build."""

from __future__ import annotations

from importlib import import_module
from pkgutil import walk_packages

import pytest


@pytest.mark.smoke  # CI runs only the fast tests on the compiled build, and this one takes too long to qualify.
@pytest.mark.parametrize("package", ["refjs", "sim"])
def test_every_module_can_be_imported(package: str) -> None:
    """mypyc accepts some constructs that fail only when their module is loaded."""
    names = [found.name for found in walk_packages(import_module(package).__path__, f"{package}.")]
    assert len(names) > 100
    for name in names:
        if not name.endswith(".__main__"):
            import_module(name)
