"""The backlog panel of the timeline is readable."""

from itertools import pairwise

import numpy as np

from sim import Experiment


def test_backlog_of_a_healthy_run_is_a_level_line() -> None:
    """Each message waits for a few milliseconds, which must not fill the panel with vertical strokes."""
    (line,) = Experiment(1, release="refjs", duration=10, settle=2).publish(2).run().draw().axes[-1].lines
    counts = np.asarray(line.get_ydata()).tolist()
    assert max(counts) == 1
    assert sum(one != other for one, other in pairwise(counts)) <= 2
