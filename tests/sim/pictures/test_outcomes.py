"""The verdict, the figures, the story, the picture and the report give each message the same outcome."""

import io
import re
from collections import Counter
from random import Random

import pytest
from rich.console import Console

from sim.analysis import PublishOutcome, collect, measure, publish_outcomes
from sim.checkers.catalogue import check_history
from sim.checkers.lost_messages import count_lost_messages
from sim.checkers.verdict import CheckResult
from sim.commands.verdict_table import print_total_loss, print_verdict
from sim.faults import Kill, PowerFailure
from sim.histories.history import History
from sim.histories.records import Action, Completed, Copies, Invoked, Observed, Outcome, Record, StreamTerms
from sim.pictures.timeline import draw
from sim.plans.actions import AddStream, Publish
from sim.plans.plan import Plan
from sim.report.content import build_report_data
from sim.report.story import describe_run
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from sim.world.setup import Setup
from tests.sim.histories import SECOND, acked, created, history, holds, quiet, requested, unknown

WEEK = 7 * 24 * 3_600 * SECOND
KEPT, LOST, REMOVED = PublishOutcome.ACKNOWLEDGED, PublishOutcome.LOST, PublishOutcome.REMOVED


def put(operation: int, seq: int, value: str = "same", *, message_id: str = "", is_copy: bool = False) -> list[Record]:
    """Return a publish at the time ``10 * operation``, which is unanswered if ``seq`` is 0."""
    outcome = Outcome.OK if seq else Outcome.UNKNOWN
    at = 10 * operation
    return [
        Invoked(at, "p1", operation, "S", value, message_id),
        Completed(at + 1, "p1", operation, outcome, seq, is_copy),
    ]


def sum_numbers(pattern: str, text: str) -> int:
    """Return the sum of the numbers that precede ``pattern``."""
    return sum(int(each.replace(",", "")) for each in re.findall(rf"(\d[\d,]*) (?:{pattern})", text))


def count_losses(past: History, result: CheckResult) -> dict[str, int]:
    """Return the number of lost messages according to each output."""
    console, shown = Console(file=(printed := io.StringIO())), build_report_data(past, result)
    print_verdict(console, result)
    print_total_loss(console, past, result)
    lost = measure(past).lost
    assert isinstance(lost, int)
    return {
        "P3": count_lost_messages(collect(past, without_deleted=True)),
        "terminal": sum_numbers("acknowledged messages? (?:was|were) lost", printed.getvalue()),
        "figures": lost,
        "story": sum_numbers("acknowledged and lost", describe_run(past, result)[-2]),
        "first screen": sum_numbers("acknowledged messages? (?:was|were) lost", shown.harm),
        "report": sum(shown.fates[row[3]] == LOST for row in shown.publishes),
    }


@pytest.mark.parametrize("seed", range(12))
def test_outputs_of_a_generated_run_agree(seed: int) -> None:
    """A server loses power or is killed, under random limits and with repeated publishes."""
    rng = Random(seed)
    limits: list[dict[str, object]] = [{}, {"max_age": WEEK}, {"max_msgs": 3}, {"max_msgs_per_subject": 2}]
    publishers = [Publish(100, name, rng.randint(8, 30), 100, again_one_in=rng.randint(0, 4)) for name in ("p1", "p2")]
    at, lasting = rng.randint(600, 900), rng.randint(100, 500)
    fault = PowerFailure(at, lasting, ("n1",)) if seed % 3 else Kill(at, lasting, "n1")
    setup = Setup(servers=1, sync_interval="1m")
    plan = Plan(2_000, 14_000, (fault,), (AddStream(0, replicas=1, config=limits[seed % 4]), *publishers), setup)
    played = run(SCENARIOS["fuzz"], seed, plan)

    counts = count_losses(played.history, played.result)
    (verdict,) = check_history(played.history, properties=["P3"]).verdicts
    shown, story = build_report_data(played.history, played.result), describe_run(played.history, played.result)[-2]
    fates = Counter(shown.fates[row[3]] for row in shown.publishes)

    assert set(counts.values()) == {sum_numbers("acknowledged publish|publish", " ".join(verdict.findings))}, counts
    assert (counts["P3"] > 0) == isinstance(fault, PowerFailure)
    assert sum_numbers("publishes:", story) == sum_numbers("publishes", shown.facts) == fates.total()
    assert sum_numbers(REMOVED, story) == fates[REMOVED]
    assert sum_numbers("recognised", story) == fates[PublishOutcome.DUPLICATE]


@pytest.mark.parametrize("terms", [StreamTerms(), StreamTerms(max_age=WEEK), StreamTerms(max_msgs=100)], ids=repr)
def test_lost_message_counts_once_in_spite_of_a_limit_and_a_duplicate(terms: StreamTerms) -> None:
    """The limit was never reached, and the duplicate is not another message."""
    twice = acked(2, 2, 3, 4, message_id="a"), acked(3, 2, 5, 6, message_id="a", duplicate=True)
    past = history(
        created("S", terms=terms),
        acked(1, 1, 1, 2),
        *twice,
        acked(4, 3, 7, 8),
        holds("n1", (1, "v1"), (3, "v4")),
        quiet(99, 100),
    )
    result = check_history(past, properties=["P3"])

    assert publish_outcomes(collect(past), "S") == [KEPT, LOST, PublishOutcome.DUPLICATE, KEPT]
    assert set(count_losses(past, result).values()) == {1}
    assert "1 acknowledged publish of p1 is lost" in result.verdicts[0].findings[0]


def test_picture_counts_the_same_loss() -> None:
    """A limit does not turn the lost message into a removed one."""
    past = history(
        created("S", terms=StreamTerms(max_age=WEEK)), put(1, 1), put(2, 1), holds("n1", (1, "same")), quiet(99, 100)
    )

    assert "acknowledged and lost (1)" in [
        label for axes in draw(past).axes for label in axes.get_legend_handles_labels()[1]
    ]


def test_reused_sequence_proves_a_loss_with_equal_payloads_and_a_limit() -> None:
    """The limit has removed only the message that got the sequence later."""
    puts = put(1, 1), put(2, 2), put(3, 1), put(4, 2)
    past = history(created("S", terms=StreamTerms(max_msgs=1)), *puts, holds("n1", (2, "same")), quiet(99, 100))

    assert publish_outcomes(collect(past), "S") == [LOST, LOST, REMOVED, KEPT]
    assert set(count_losses(past, check_history(past, properties=["P3"])).values()) == {2}


@pytest.mark.parametrize(
    ("last_ack", "held", "outcomes"),
    [
        (2, (1, 2), ["unanswered, not stored"] * 2),
        (3, (1, 2, 3), ["unanswered, not stored", "unanswered, but stored"]),
        (4, (1, 2, 3, 4), ["unanswered, but stored"] * 2),
        (3, (3,), ["unanswered"] * 2),
    ],
)
def test_unanswered_publish_is_stored_only_if_a_sequence_is_left_for_it(
    last_ack: int, held: tuple[int, ...], outcomes: list[str]
) -> None:
    """All payloads are equal. In the last case, a limit has removed the evidence."""
    past = history(put(1, 1), put(2, 0), put(3, 0), put(4, last_ack), holds("n1", *((seq, "same") for seq in held)))

    assert publish_outcomes(collect(past), "S")[1:3] == outcomes


def test_duplicate_with_another_payload_is_not_lost() -> None:
    """The stream keeps the payload of the original."""
    puts = put(1, 1, "old", message_id="a"), put(2, 1, "new", message_id="a", is_copy=True)
    past = history(*puts, holds("n1", (1, "old")), quiet(99, 100))

    assert set(count_losses(past, check_history(past, properties=["P3"])).values()) == {0}


def test_only_the_messages_after_a_deletion_can_be_lost() -> None:
    """Neither the old stream's purge nor its sequences concern the new stream."""
    old = (
        created("S"),
        put(1, 1, "a"),
        requested(Action.PURGE, "S", 12, seq=9),
        requested(Action.DELETE_STREAM, "S", 14, operation=951),
    )
    new = created("S", at=16, operation=901), put(2, 1, "b"), put(3, 2, "c")
    past = history(*old, *new, holds("n1", (2, "c")), quiet(99, 100))

    assert publish_outcomes(collect(past), "S") == [REMOVED, LOST, KEPT]
    assert set(count_losses(past, check_history(past, properties=["P3"])).values()) == {1}


def test_message_that_a_work_queue_drops_before_its_ack_is_lost() -> None:
    """The outcome follows W1, which covers work queues instead of P3."""
    past = history(
        created("S", terms=StreamTerms(retention="workqueue")), put(1, 1, "a"), put(2, 2, "b"), holds("n1", (2, "b"))
    )

    assert publish_outcomes(collect(past), "S") == [LOST, KEPT]
    assert len(check_history(past, properties=["W1"]).verdicts[0].findings) == measure(past).lost == 1


def test_message_that_a_mirror_has_skipped_has_its_own_outcome() -> None:
    """The figures count it as lost, although P3 holds."""
    ends = holds("n1", (1, "v1"), (2, "v2")), Observed(100, "n1", "M", 2, "", ((2, "v2"),))
    past = history(
        Copies(0, "M", "S", is_mirror=True), acked(1, 1, 1, 2), acked(2, 2, 3, 4), unknown(3, 5), *ends, quiet(99, 100)
    )
    result = check_history(past, properties=["P3"])

    assert publish_outcomes(collect(past), "S")[:2] == [PublishOutcome.NOT_COPIED, KEPT]
    assert count_losses(past, result) == {
        "P3": 0, "terminal": 0, "figures": 1, "story": 1, "first screen": 1, "report": 0,
    }  # fmt: skip
