"""Figures for notebooks and papers: consistently styled panels, and plots of runs made with ``capture=True``.

The figure for a whole run is in the ``timeline`` module.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import cycle
from typing import Final, Literal

from matplotlib.axes import Axes
from matplotlib.figure import Figure

from refjs.core.types.units import SECOND
from refjs.support.terminal import escape_control_chars
from sim.analysis.fault_intervals import fault_intervals, merge_fault_intervals
from sim.analysis.lanes import groups
from sim.checkers.evidence import Evidence, collect
from sim.histories.history import History
from sim.world.capture import LogPosition

type LegendLocation = Literal["best", "upper left", "upper right", "lower left", "lower right"]

COLORS: Final = ("#2a6fbb", "#d9822b", "#3a9d5d", "#8e5bb5", "#c2477f", "#3aa3a8")
"""A palette whose colours also differ in lightness, so that colour-blind readers can distinguish them."""
INK: Final = "#2b2f36"
QUIET: Final = "#5c6670"
FAULT: Final = "#e5533d"
_LABEL_LENGTH: Final = 40


def literal(text: str, length: int = _LABEL_LENGTH) -> str:
    """Return text from a history so that matplotlib draws it as written, shortened to ``length`` characters.

    matplotlib reads text between dollar signs as a formula, and a control character makes an SVG file invalid.
    """
    shown = escape_control_chars(text)
    shown = shown if len(shown) <= length else shown[: length - 1] + "\u2026"
    return shown.replace("$", r"\$")


def tidy(axes: Axes) -> None:
    """Apply the minimal style to ``axes``: no top or right border, muted ticks and a light grid."""
    for side in ("top", "right"):
        axes.spines[side].set_visible(False)
    for side in ("left", "bottom"):
        axes.spines[side].set_color("#b8bfc8")
    axes.tick_params(colors=QUIET, labelsize=9)
    axes.grid(visible=True, axis="x", color="#eef0f3", linewidth=0.8)
    axes.set_axisbelow(True)


def panels(*titles: str, x: str = "", y: str = "", height: float = 3.0) -> tuple[Figure, list[Axes]]:
    """Return a figure with one panel per title, side by side. ``x`` and ``y`` are the axis labels."""
    figure = Figure(figsize=(10, height), layout="constrained", dpi=110)
    found = [figure.add_subplot(1, len(titles), number + 1) for number in range(len(titles))]
    for axes, title in zip(found, titles, strict=True):
        tidy(axes)
        axes.set_title(title, loc="left", fontsize=10, color=INK)
        axes.set_xlabel(x, color=QUIET)
    found[0].set_ylabel(y, color=QUIET)
    return figure, found


def legend(axes: Axes, place: LegendLocation = "best") -> None:
    """Add a legend to a panel if the panel has labelled data."""
    if axes.get_legend_handles_labels()[0]:
        axes.legend(loc=place, fontsize=8, frameon=True, framealpha=0.9, edgecolor="none")


def shares(axes: Axes, samples: Mapping[str, Iterable[float]]) -> None:
    """Draw the empirical cumulative distribution of each named set of samples."""
    for color, (name, values) in zip(COLORS, samples.items(), strict=False):
        ordered = sorted(values)
        heights = [100 * (rank + 1) / len(ordered) for rank in range(len(ordered))]
        axes.step([0, *ordered], [0, *heights], where="post", color=color, label=f"{name} ({len(ordered)})")
    axes.set_ylim(0, 102)
    legend(axes, "lower right")


def logs(history: History, group: str = "") -> Figure:
    """Plot each server's commit index (solid line) and last log index (dotted line) over time.

    ``group`` defaults to the first stream's group. The history must come from ``run(..., capture=True)``.
    """
    assert history.capture is not None, "drawing logs requires run(..., capture=True)"
    evidence = collect(history)
    chosen = group or next(iter(groups(evidence)), "")
    figure, (axes,) = panels("log of each server", x="simulated time [s]", y="entries", height=3.6)
    for color, server in zip(cycle(COLORS), evidence.servers, strict=False):
        reached = [one for one in history.capture.positions if (one.server, one.group) == (server, chosen)]
        _plot_log_progress(axes, reached, color, server)
    _shade_fault_periods(axes, evidence)
    legend(axes, "upper left")
    return figure


def holdings(history: History, stream: str) -> Figure:
    """Plot the number of messages that each server held for a stream. Requires ``run(..., capture=True)``."""
    assert history.capture is not None, "drawing holdings requires run(..., capture=True)"
    evidence = collect(history)
    figure, (axes,) = panels(f"messages of {literal(stream)} on each server", x="simulated time [s]", height=3.6)
    for color, server in zip(cycle(COLORS), evidence.servers, strict=False):
        held = [one for one in history.capture.holdings if (one.server, one.stream) == (server, stream)]
        times = [one.at / SECOND for one in held]
        axes.step(
            times, [one.messages for one in held], where="post", color=color, linewidth=1.6, label=literal(server)
        )
    _shade_fault_periods(axes, evidence)
    legend(axes, "upper left")
    return figure


def _shade_fault_periods(axes: Axes, evidence: Evidence) -> None:
    for begin, end in merge_fault_intervals(fault_intervals(evidence)):
        axes.axvspan(begin / SECOND, end / SECOND, color=FAULT, alpha=0.06, linewidth=0)


def _plot_log_progress(axes: Axes, reached: Sequence[LogPosition], color: str, server: str) -> None:
    times = [one.at / SECOND for one in reached]
    axes.step(times, [one.last for one in reached], where="post", color=color, linestyle=":", linewidth=1.6)
    axes.step(times, [one.commit for one in reached], where="post", color=color, linewidth=1.6, label=literal(server))
