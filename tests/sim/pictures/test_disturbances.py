"""Marks are converted to fault intervals, and each publish is classified by the servers' final state."""

from sim.analysis.fault_intervals import fault_intervals, merge_fault_intervals
from sim.analysis.outcomes import PublishOutcome, publish_outcomes
from sim.checkers.evidence import collect
from sim.histories.records import Action, Ended, Listed, Mark, Marked, Outcome, Requested, StreamTerms
from tests.sim.histories import acked, history, holds, unknown


def test_fault_interval_ends_at_its_recovery_mark() -> None:
    """Each fault ends at its recovery mark on the same server. A fault without one lasts until the end of the run."""
    run = history(
        Marked(5, Mark.STARTED, "n2"),
        Marked(10, Mark.KILLED, "n1"),
        Marked(12, Mark.POWER_FAILED, "n2", detail="3 writes lost"),
        Marked(20, Mark.STARTED, "n1"),
        Marked(25, Mark.STARTED, "n2"),
        Marked(30, Mark.STRUCK, "n1", detail="slow disk"),
        Marked(31, Mark.STRUCK, "n1", detail="clock set by 5 ms"),
        Marked(32, Mark.STRUCK, "n1", detail="votes lost"),
        Marked(33, Mark.MENDED, "n1", detail="clock"),
        Marked(35, Mark.MENDED, "n1", detail="slow disk"),
        Marked(40, Mark.WEATHER),
        Ended(50, 1, 1),
    )
    found = fault_intervals(collect(run))

    assert [(trouble.begin, trouble.end, str(trouble)) for trouble in found] == [
        (10, 20, "n1 killed"),
        (12, 25, "n2 without power"),
        (30, 35, "n1 slow disk"),
        (31, 33, "n1 clock set by 5 ms"),
        (32, 32, "n1 votes lost"),
        (40, 50, "unreliable network"),
    ]
    assert merge_fault_intervals(found) == [(10, 25), (30, 35), (40, 50)]


def test_one_start_ends_both_a_kill_and_a_power_failure() -> None:
    """A server that is killed, and loses its power before it is back, is up again after one start."""
    run = history(
        Marked(10, Mark.KILLED, "n1"),
        Marked(12, Mark.POWER_FAILED, "n1"),
        Marked(20, Mark.STARTED, "n1"),
        Ended(50, 1, 1),
    )

    assert [(trouble.begin, trouble.end) for trouble in fault_intervals(collect(run))] == [(10, 20), (12, 20)]


def test_message_removed_by_a_limit_is_not_shown_as_lost() -> None:
    """If a stream has a limit, a missing message is shown as removed."""
    terms = Requested(0, "admin", 1, Action.CREATE_STREAM, "S", stream=StreamTerms(max_msgs=1))
    run = history(terms, acked(2, 1, 0, 1), acked(3, 2, 2, 3), holds("n1", (2, "v3")), Ended(10, 1, 1))

    assert publish_outcomes(collect(run), "S") == [PublishOutcome.REMOVED, PublishOutcome.ACKNOWLEDGED]


def test_a_stream_that_no_server_holds_is_lost() -> None:
    """An acknowledged publish is lost with its stream, unless the servers' contents were not recorded."""
    publish, end = acked(1, 1, 0, 1), Ended(10, 1, 1)

    assert publish_outcomes(collect(history(publish, Listed(9, "n1", ()), end)), "S") == [PublishOutcome.LOST]
    assert publish_outcomes(collect(history(publish, end)), "S") == [PublishOutcome.ACKNOWLEDGED]


def test_publishes_are_classified_by_ack_and_final_state() -> None:
    """The client's response and the servers' final contents together decide the outcome of a publish."""
    run = history(
        acked(1, 1, 0, 1),
        acked(2, 2, 1, 2),  # n2 lacks this message, although it has later ones.
        acked(3, 3, 2, 3, message_id="a"),
        acked(4, 3, 3, 4, message_id="a", duplicate=True),
        acked(5, 5, 4, 5, message_id="b"),
        acked(6, 6, 5, 6),  # n2 has not reached this message yet.
        unknown(7, 6),
        unknown(8, 7),
        unknown(9, 8, outcome=Outcome.FAIL),
        holds("n1", (1, "v1"), (2, "v2"), (3, "a"), (4, "b"), (5, "b"), (6, "v6"), (7, "v7")),
        holds("n2", (1, "v1"), (3, "a"), (4, "b"), (5, "b")),
        Ended(10, 1, 1),
    )

    assert publish_outcomes(collect(run), "S") == [
        PublishOutcome.ACKNOWLEDGED,
        PublishOutcome.LOST,
        PublishOutcome.ACKNOWLEDGED,
        PublishOutcome.DUPLICATE,
        PublishOutcome.TWICE,
        PublishOutcome.ACKNOWLEDGED,
        PublishOutcome.RECOVERED,
        PublishOutcome.NOT_STORED,
        PublishOutcome.REFUSED,
    ]
