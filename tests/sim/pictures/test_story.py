"""The story of a run says what broke, what it cost, and how it ended."""

import re

import pytest

from sim import SCENARIOS, Plan, run
from sim.checkers.catalogue import check_history
from sim.faults import Kill
from sim.histories.history import History
from sim.histories.records import (
    Acked,
    Action,
    Completed,
    Invoked,
    Mark,
    Marked,
    Observed,
    Outcome,
    Requested,
    StreamTerms,
)
from sim.report.content import build_report_data
from sim.report.story import INCIDENTS_MAX, describe_run
from sim.world.setup import Setup
from tests.sim.histories import CONSUMER, SECOND, acked, got, history, holds, led, quiet, unknown
from tools.tidy import ROOT


def told(run: History) -> list[str]:
    """Return the story of a history that is checked only for lost messages."""
    return describe_run(run, check_history(run, properties=["P3", "P10"]))  # There are no batches to check.


@pytest.mark.parametrize(
    ("routes_end", "words", "says"),
    [(False, "is killed silently for", "wait for a timeout"), (True, "is killed for", "notice at once")],
)
def test_story_and_report_say_whether_a_kill_was_silent(*, routes_end: bool, words: str, says: str) -> None:
    """Clients wait for seconds after a silent kill, and for milliseconds if the routes close."""
    plan = Plan(3_000, 4_000, (Kill(2_000, 500, "n1"),), (), Setup(quicker=8, routes_end=routes_end))
    done = run(SCENARIOS["leader_crash"], 1, plan)

    story, (fault,) = (
        " ".join(describe_run(done.history, done.result)),
        build_report_data(done.history, done.result).faults,
    )

    assert words in story
    assert says in story
    assert ("silently" in fault.text) != routes_end
    assert says in fault.detail


def test_crash_is_narrated_with_its_consequences() -> None:
    """A chapter names the fault, the affected server, the next leader and the delayed publishes."""
    lines = told(
        history(
            led(SECOND, "n1", 1),
            acked(1, 1, 2 * SECOND, 2 * SECOND + 1),
            Marked(5 * SECOND, Mark.KILLED, "n1"),
            Invoked(6 * SECOND, "p1", 2, "S", "v2"),
            unknown(3, 7 * SECOND),
            Marked(8 * SECOND, Mark.STARTED, "n1"),
            led(9 * SECOND, "n2", 2),
            Completed(10 * SECOND, "p1", 2, Outcome.OK, 2),
            quiet(20 * SECOND, 30 * SECOND),
            holds("n1", (1, "v1"), (2, "v2")),
        )
    )

    assert lines == [
        "by hand, seed 1: 2 servers and 1 publisher ran for 30.0 s. n1 became the first leader at 1.0 s.",
        (
            "5.0 s: n1 (leader) is killed for 3.0 s. Leadership passes to n2 at 9.0 s (term 2). "
            "1 publish took over 1 s (max 4.0 s). 1 publish got no response."
        ),
        "20.0 s: all faults are healed.",
        "3 publishes: 2 acknowledged and stored; 1 unanswered, not stored. The slowest acknowledgement took 4.0 s.",
        "Passed: 1 property held (streams).",
    ]


def test_fault_that_starts_during_another_gets_its_own_time() -> None:
    """Overlapping faults share a line, which starts with the time of the first."""
    lines = told(
        history(
            led(SECOND, "n1", 1),
            Marked(5 * SECOND, Mark.KILLED, "n2"),
            Marked(7 * SECOND, Mark.KILLED, "n3"),
            Marked(8 * SECOND, Mark.STARTED, "n2"),
            Marked(9 * SECOND, Mark.STARTED, "n3"),
            quiet(20 * SECOND, 30 * SECOND),
        )
    )

    assert lines[1] == "5.0 s: n2 is killed for 3.0 s; at 7.0 s, n3 is killed for 2.0 s."


def test_story_reports_lost_messages_and_the_violated_property() -> None:
    """A violated property is shown with its first finding."""
    lines = told(history(acked(1, 1, 1, 2), acked(2, 2, 3, 4), holds("n1", (1, "v1"), (3, "x")), quiet(5, 6)))

    assert "1 acknowledged and lost" in lines[-2]
    assert lines[-1].startswith("Failed: an acknowledged message was lost. P3 is violated: publish v2 by p1")
    assert "1 acknowledged publish of p1 is lost" in lines[-1]


def test_unanswered_publish_is_attributed_to_one_fault_only() -> None:
    """An unanswered publish belongs to the faults that it overlapped, and not to later ones."""
    lines = told(
        history(
            led(SECOND, "n1", 1),
            Marked(5 * SECOND, Mark.KILLED, "n2"),
            unknown(1, 5 * SECOND),
            Marked(6 * SECOND, Mark.STARTED, "n2"),
            Marked(60 * SECOND, Mark.KILLED, "n2"),
            Marked(61 * SECOND, Mark.STARTED, "n2"),
            quiet(70 * SECOND, 90 * SECOND),
        )
    )

    assert ["no response" in line for line in lines[1:3]] == [True, False]


def test_story_makes_no_claims_about_unrecorded_state() -> None:
    """Without marks, the story names no leader. Without the servers' contents, it calls no message stored."""
    lines = told(history(acked(1, 1, 1, 2), quiet(5, 6)))

    assert lines[0].endswith("Leadership was not recorded.")
    assert lines[-2:] == [
        (
            "1 publish: 1 acknowledged (the stored messages were not recorded). "
            "The slowest acknowledgement took less than 1 ms."
        ),
        "Inconclusive: the history has no evidence for any property.",
    ]


def test_consumed_work_queue_message_is_narrated_as_removed() -> None:
    """A message that a work queue has removed was acknowledged, and counts as neither stored nor lost."""
    terms = Requested(0, "admin", 9, Action.CREATE_STREAM, "S", stream=StreamTerms(retention="workqueue"))
    consumed = got(1, 3), Acked(4, "c1", CONSUMER, 1), Observed(5, "n1", "S", 1, "", ())
    lines = told(history(terms, acked(1, 1, 1, 2), consumed, quiet(5, 6)))

    assert lines[-2].startswith("1 publish: 1 acknowledged and later removed.")


def test_every_fault_has_its_own_wording() -> None:
    """Every fault that can appear in a history is described in a specific sentence, not the generic one."""
    details = {
        detail
        for file in (ROOT / "sim" / "faults").glob("*.py")
        for detail in re.findall(
            r"record_injected\([^,]*, f?\"([^\"]*)\"|STRUCK, detail=f?\"([^\"]*)\"", file.read_text()
        )
    }
    texts = [
        re.sub(r"\{[^}]*\}", "3", "".join(each)).replace("3 in 3", "an old piece came back in 3") for each in details
    ]
    assert len(texts) > 12
    for text in texts:
        alone = text.startswith(("members", "slow client", "asked"))
        mark = Marked(5, Mark.STRUCK, "" if alone else "n1", detail=text)
        chapter = told(history(mark, quiet(10, 20)))[1]
        assert "suffers a fault" not in chapter, chapter


def test_long_story_shows_only_the_worst_faults() -> None:
    """Among many faults, those with the most impact are described, and the rest are counted."""
    kills = [
        mark
        for at in range(1, 31)
        for mark in (Marked(at * 100, Mark.KILLED, "n1"), Marked(at * 100 + 50, Mark.STARTED, "n1"))
    ]
    lines = told(history(kills, quiet(9000, 9999)))

    assert len(lines) == INCIDENTS_MAX + 5
    assert "Not shown: 21 more fault periods with less impact." in lines


@pytest.mark.parametrize(
    ("successors", "sentence"),
    [
        (["n1"], "n1 leads again at 9.0 s (term 2)."),
        (["n1", "n2"], "n1 leads again at 9.0 s (term 2). Leadership passes to n2 at 10.0 s (term 3)."),
        (["n2", "n1"], "Leadership passes to n2 at 9.0 s (term 2), then n1 at 10.0 s (term 3)."),
    ],
)
def test_re_elected_leader_is_not_described_as_a_new_leader(successors: list[str], sentence: str) -> None:
    """A stream with one replica has the same leader after every restart."""
    outage = Marked(5 * SECOND, Mark.KILLED, "n1"), Marked(8 * SECOND, Mark.STARTED, "n1")
    elections = [led((7 + term) * SECOND, server, term) for term, server in enumerate(successors, 2)]

    lines = told(history(led(SECOND, "n1", 1), *outage, *elections, quiet(20 * SECOND, 30 * SECOND)))

    assert lines[1] == f"5.0 s: n1 (leader) is killed for 3.0 s. {sentence}"


@pytest.mark.parametrize("writes", [0, 10])
def test_story_says_when_a_power_failure_discards_unsynced_writes(writes: int) -> None:
    """Such writes are the usual reason why an acknowledged message is lost."""
    failure = Marked(5 * SECOND, Mark.POWER_FAILED, "n1", detail=f"{writes} writes lost")

    lines = told(history(failure, Marked(8 * SECOND, Mark.STARTED, "n1"), quiet(20 * SECOND, 30 * SECOND)))

    assert ("Writes that had not been fsynced are lost on n1." in lines[1]) == bool(writes)
