"""The axes of a sweep's picture are readable."""

import pandas as pd

from sim import pictures

TABLE = pd.DataFrame(
    {"release": "refjs", "without_power": ["leader", "all"], "sync_interval": "2m", "seed": 1, "lost": [0, 1]}
)


def test_names_of_the_parameters_fit_a_low_figure() -> None:
    """Two bars are too low for a vertical label."""
    figure = pictures.compare(TABLE, "lost")
    figure.draw_without_rendering()
    label = figure.axes[0].yaxis.label.get_window_extent()
    assert all(figure.bbox.contains(*corner) for corner in label.corners())


def test_counts_have_whole_ticks() -> None:
    """A fraction of a message cannot be lost."""
    assert all(tick == int(tick) for tick in pictures.compare(TABLE, "lost").axes[0].get_xticks())
