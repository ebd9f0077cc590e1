"""Assembles the report's markup, stylesheet, scripts and data into one HTML file."""

from base64 import b64encode
from gzip import compress
from html import escape
from pathlib import Path
from string import Template
from typing import Final

import msgspec

from refjs.support.terminal import escape_control_chars
from sim.checkers.verdict import CheckResult
from sim.histories.history import History
from sim.report.content import Content, build_report_data

_HERE: Final = Path(__file__).parent
SCRIPTS: Final = ("model.js", "draw.js", "page.js")
"""The page's scripts, in dependency order."""


def render_html(shown: Content) -> str:
    """Return the report as a self-contained HTML page."""
    data = compress(msgspec.json.encode(shown), compresslevel=6, mtime=0)
    return Template((_HERE / "page.html").read_text("utf-8")).substitute(
        title=escape(escape_control_chars(f"{shown.headline} ({shown.scenario}, seed {shown.seed})")),
        style=(_HERE / "page.css").read_text("utf-8"),
        script="\n".join((_HERE / name).read_text("utf-8") for name in SCRIPTS),
        data=b64encode(data).decode(),
    )


def write_html_report(history: History, path: Path, result: CheckResult, question: str = "") -> None:
    """Write the report of a run to ``path``. Raise ``OSError`` if the file cannot be written."""
    path.write_text(render_html(build_report_data(history, result, question)), "utf-8")
