"""Writes measured tables into the benchmark page, with the machine on which they were measured."""

import os
import platform
import re
import sys
import time
from pathlib import Path
from typing import Final

from benchmarks.cases import ROOT
from benchmarks.generated import put, put_headlines

PAGE: Final = ROOT / "docs" / "evidence" / "benchmarks.md"


def format_figure(figure: float | None) -> str:
    """Return a figure with at least three digits, or a dash if it is missing."""
    return "-" if figure is None else f"{figure:,.0f}" if figure >= 100 else f"{figure:.3g}"  # noqa: PLR2004


def describe_machine() -> dict[str, str]:
    """Return the conditions of a measurement that begins now."""
    return {
        "date": time.strftime("%Y-%m-%d"),
        "cores": str(os.cpu_count()),
        "processor": _name_processor(),
        "python": sys.version.split()[0],
        "platform": sys.platform,
        "load_at_start": f"{os.getloadavg()[0]:.1f}",
    }


def _name_processor() -> str:
    facts = Path("/proc/cpuinfo")
    named = re.search(r"model name\s*: (.+)", facts.read_text() if facts.exists() else "")
    return platform.machine() if named is None else named[1]


def write_tables(tables: dict[str, list[str]], machine: dict[str, str]) -> None:
    """Replace the measured tables in ``PAGE``, and keep the others."""
    page = PAGE.read_text(encoding="utf-8")
    origin = "Measured on {date} on {cores} cores of {processor}, with Python {python} on {platform}."
    conditions = f"{origin} The load average before the start was {{load_at_start}}.".format(**machine)
    for name, lines in tables.items():
        if lines:
            page = put(page, name, "\n".join([*lines, "", conditions]))
    PAGE.write_text(page, encoding="utf-8")
    put_headlines(ROOT)
