"""Reads sections of the manual, so that a test uses only its own examples from a page that covers several topics."""

from __future__ import annotations

import re
from typing import Final

from tests.tools.tidy import ROOT

_FENCE_OR_HEADING: Final = re.compile(r"^ *```(?s:.*?)^ *```|^(#+) (.+)$", re.MULTILINE)


def sections(page: str, *titles: str) -> str:
    """Return the sections of ``docs/PAGE`` that have these titles, with their subsections, or else the whole page.

    Raise ``ValueError`` unless each title occurs exactly once.
    """
    text = (ROOT / "docs" / page).read_text(encoding="utf-8")
    headings = [found for found in _FENCE_OR_HEADING.finditer(text) if found[1]]
    parts = []
    for title in titles:
        [first] = [each for each in headings if each[2] == title]
        ends = (each.start() for each in headings if each.start() > first.start() and len(each[1]) <= len(first[1]))
        parts.append(text[first.start() : next(ends, len(text))])
    return "".join(parts) if titles else text
