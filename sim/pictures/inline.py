"""Shows the zoomable HTML report of a run as the output of a notebook cell."""

from dataclasses import dataclass
from html import escape
from typing import Final, final

from sim.checkers.verdict import CheckResult
from sim.histories.history import History
from sim.report.content import build_report_data
from sim.report.page import render_html

_HEIGHT_PIXELS: Final = 860


@final
@dataclass(frozen=True, slots=True)
class InlineReport:
    """A report that Jupyter shows in a frame. A viewer without HTML shows one sentence instead."""

    page: str

    def __repr__(self) -> str:
        return "Run this cell in Jupyter to see the zoomable report."

    def _repr_html_(self) -> str:
        # The sandbox keeps the page's scripts and styles apart from Jupyter's.
        return (
            f'<iframe title="Report of the run" sandbox="allow-scripts" srcdoc="{escape(self.page)}" '
            f'style="width: 100%; height: {_HEIGHT_PIXELS}px; border: 0"></iframe>'
        )


def inline_report(history: History, result: CheckResult) -> InlineReport:
    """Return the report of a run for display in a notebook. It shows the messages of a run with ``capture=True``."""
    return InlineReport(render_html(build_report_data(history, result)))
