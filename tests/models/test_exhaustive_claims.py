"""The catalogue says "exhaustively" only of properties that an exploration checks."""

import re
from pathlib import Path

from refjs.models.all_scopes import PROPERTIES

ROOT = Path(__file__).parents[2]


def test_properties_documented_as_model_checked_are_checked() -> None:
    """``refjs models`` checks each property that the catalogue describes as exhaustively checked."""
    page = (ROOT / "docs" / "spec" / "properties.md").read_text()
    said = re.search(r"model-checked exhaustively within small bounds:([^.]*)\.", page)

    assert said is not None
    assert {*re.findall(r"[A-Z]\d+", said[1])} <= {*PROPERTIES}
