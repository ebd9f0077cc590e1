"""The picture of a run shows what the history says."""

import numpy as np

from sim.analysis.lanes import Role, Span, lanes
from sim.checkers.catalogue import check_history
from sim.checkers.evidence import collect
from sim.histories.records import Delivered, Ended, Mark, Marked
from sim.pictures.timeline import draw
from tests.sim.histories import acked, history, led, quiet, unknown


def test_lane_shows_leader_pause_down_and_partition_spans() -> None:
    """A server's lane shows leadership by term, pauses, downtime and partitions, each from its mark to the next."""
    run = history(
        led(10, "n1", 1),
        Marked(15, Mark.CUT, "n1"),
        Marked(20, Mark.PAUSED, "n1"),
        Marked(25, Mark.HEALED, "n1"),
        Marked(30, Mark.RESUMED, "n1"),
        led(40, "n1", 1, mark=Mark.DEPOSED),
        Marked(50, Mark.KILLED, "n1"),
        Marked(60, Mark.STARTED, "n1"),
        Ended(70, 1, 1),
    )
    first, second = lanes(collect(run), "g")

    assert first.spans == (
        Span(0, 10, Role.FOLLOWER),
        Span(10, 20, Role.LEADER, 1),
        Span(20, 30, Role.PAUSED),
        Span(30, 40, Role.LEADER, 1),
        Span(40, 50, Role.FOLLOWER),
        Span(50, 60, Role.DOWN),
        Span(60, 70, Role.FOLLOWER),
    )
    assert (first.cuts, second.spans) == (((15, 25),), (Span(0, 70, Role.FOLLOWER),))


def test_every_publish_is_plotted_by_outcome() -> None:
    """The middle panel shows each publish, by its outcome."""
    figure = draw(history(led(1, "n1", 1), acked(1, 1, 0, 10), acked(2, 2, 20, 30), unknown(3, 40), quiet(50, 60)))
    dots = {str(shown.get_label()): np.asarray(shown.get_offsets()).shape[0] for shown in figure.axes[1].collections}

    assert (dots["acknowledged (2)"], dots["unanswered (1)"]) == (2, 1)


def test_a_reused_sequence_is_counted_again_but_a_duplicate_is_not() -> None:
    """The curve of acknowledged messages keeps the messages that were lost later."""
    first, retry = acked(1, 1, 0, 10, message_id="a"), acked(2, 1, 20, 30, message_id="a", duplicate=True)
    figure = draw(history(led(1, "n1", 1), first, retry, acked(3, 1, 40, 45), quiet(50, 60)))

    assert figure.axes[2].lines[0].get_label() == "acknowledged (2)"


def test_delivery_of_a_reused_sequence_is_counted_but_a_redelivery_is_not() -> None:
    """The curve of delivered messages keeps rising after a loss."""
    attempts = [(11, 1, "lost"), (12, 2, "lost"), (46, 1, "new")]
    deliveries = [Delivered(at, "c1", "S/worker", 1, count, value) for at, count, value in attempts]
    figure = draw(history(led(1, "n1", 1), acked(1, 1, 0, 10), acked(2, 1, 40, 45), *deliveries, quiet(50, 60)))

    assert figure.axes[2].lines[1].get_label() == "delivered to S/worker (2)"


def test_title_names_the_harm() -> None:
    """The title has the worst harm in plain words, and no property ID."""
    reused = history(led(1, "n1", 1), acked(1, 1, 0, 10), acked(2, 1, 20, 30), quiet(50, 60))

    title = draw(reused, check_history(reused)).get_suptitle()

    assert title == "failed: a sequence number was reused or went backwards (by hand, seed 1)"
