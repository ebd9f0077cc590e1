"""Draws the table of a sweep as bars, one for each combination of parameters."""

from __future__ import annotations

from collections.abc import Sequence
from math import inf
from typing import TYPE_CHECKING, Final

from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import MaxNLocator

from sim.pictures.figures import COLORS, FAULT, INK, QUIET, literal, panels

if TYPE_CHECKING:
    import pandas as pd

_ROW_INCHES: Final = 0.28
_WHOLE_FROM: Final = 100
_UNITS: Final = {"seconds": " [s]", "ms": " [ms]"}


def compare(table: pd.DataFrame, *columns: str, by: Sequence[str] = ()) -> Figure:
    """Return one panel for each column of a sweep's table. A bar shows the largest value, and a dot each run.

    ``by`` names the columns that label the bars, by default the parameters. An infinite or unknown value is hatched.
    Raise ``ValueError`` if the table lacks a column.
    """
    names = list(map(str, table.columns))
    by = [by] if isinstance(by, str) else list(by) or names[: max(1, names.index("seed") if "seed" in names else 0)]
    if not columns or not {*columns, *by} <= set(names):
        raise ValueError(f"name one or more columns to compare; choose from {', '.join(names)}")
    groups = dict(list(table.groupby(by, sort=False, dropna=False)))
    figure, found = panels(*map(_format_title, columns), height=0.9 + _ROW_INCHES * len(groups))
    # The names head the column of their values. A vertical label would be longer than a few bars are high.
    found[0].set_ylabel(", ".join(by), rotation=0, ha="right", va="bottom", fontsize=9, color=QUIET, style="italic")
    found[0].yaxis.set_label_coords(-0.03, 1.01)
    for axes, column, color in zip(found, columns, COLORS * len(columns), strict=False):
        _draw_bars(axes, [rows[column] for rows in groups.values()], color)
        labels = [literal(", ".join(map(str, key))) for key in groups]
        axes.set_yticks(range(len(groups)), labels if axes is found[0] else [])
        axes.set_ylim(len(groups) - 0.4, -0.6)
        axes.yaxis.grid(visible=False)
    return figure


def _format_title(column: str) -> str:
    name, _, unit = column.rpartition("_")
    return literal((name + _UNITS[unit] if unit in _UNITS else column).replace("_", " "))


def _format_number(value: float) -> str:
    return f"{value:,.0f}" if value >= _WHOLE_FROM else f"{value:.3g}"


def _draw_bars(axes: Axes, groups: Sequence[pd.Series[float]], color: str) -> None:
    top = max((float(value) for values in groups for value in values.dropna() if value < inf), default=0) or 1
    for row, values in enumerate(groups):
        known = [float(value) for value in values.dropna() if value < inf]
        if len(known) < len(values):
            bar = axes.barh(row, top, 0.7, facecolor="none", edgecolor=FAULT, hatch="//")
            label = "endless" if inf in list(values.dropna()) else "unknown"
        else:
            bar, label = axes.barh(row, max(known), 0.7, color=color, alpha=0.8), _format_number(max(known))
        axes.bar_label(bar, [label], padding=5, fontsize=8)
        if len(values) > 1:
            axes.scatter(known, [row] * len(known), s=7, color=INK, zorder=3, clip_on=False)
    axes.set_xlim(0, 1.3 * top)
    axes.xaxis.set_major_locator(MaxNLocator(5, integer=top >= 1, steps=[1, 2, 5, 10]))
