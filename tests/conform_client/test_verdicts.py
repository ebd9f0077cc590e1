"""Only the stalled operation's own error excuses it, and the reports show causes, times and what was not tested."""

import io
import json
from collections import Counter
from typing import Literal

import pytest
from rich.console import Console

from refjs.conform.client.driver import Event
from refjs.conform.client.findings import group_by_cause
from refjs.conform.client.judge import Application
from refjs.conform.client.record import FailedError, Harm, Recovery, ReportedError, Transcript
from refjs.conform.client.reports import ClientReport
from refjs.conform.client.scenarios import read_faults, read_workloads, select_scenarios
from refjs.conform.client.session import Control
from refjs.conform.client.suite import Outcome
from refjs.conform.running.run import Verdict


def wait_for_message(fault: Literal["none", "temporary", "permanent"], *events: Event) -> Application:
    application = Application([], is_exact=True)
    application.expected.append("m1")
    if fault != "none":
        application.record_fault_start(is_permanent=fault == "permanent")
    for event in events:
        application.record_and_check_event(event)
    return application


def build_outcome(name: str, harm: Harm | None, **fields: object) -> Outcome:
    verdict = Verdict.FAILED if harm else Verdict.PASSED
    return Outcome(select_scenarios([name])[0], verdict, harm, "The reason.", 1, [])._replace(**fields)


def print_report(report: ClientReport) -> str:
    output = io.StringIO()
    report.print_findings(Console(file=output), verbose=False)
    return output.getvalue()


@pytest.mark.parametrize("fault", ["temporary", "permanent"])
def test_unrelated_notice_does_not_excuse_a_stall(fault: Literal["temporary", "permanent"]) -> None:
    """The watcher's reader cannot tell from a notice that its updates have stopped."""
    application = wait_for_message(fault, Event("notice", "slow consumer on another subject"))
    assert not application.has_all_messages()
    assert application.build_stall_error(120).harm is Harm.STALL


def test_recent_error_of_the_stalled_operation_excuses_it() -> None:
    """The library has then given up, and has said so."""
    with pytest.raises(ReportedError, match="no heartbeat"):
        wait_for_message("temporary", Event("error", "no heartbeat")).build_stall_error(120)


def test_error_that_ends_an_operation_without_a_fault_is_shown(monkeypatch: pytest.MonkeyPatch) -> None:
    """The end is not called silent."""
    with monkeypatch.context() as earlier:
        earlier.setattr("time.monotonic", lambda: -10.0)
        application = wait_for_message("none", Event("error", "bad option"), Event("end"))
    with pytest.raises(FailedError, match="on a healthy server: bad option") as raised:
        application.has_all_messages()
    assert raised.value.harm is Harm.WRONG_RESULT


def test_failure_without_a_text_is_not_called_a_closed_connection() -> None:
    """The reason says that the text is missing."""
    with pytest.raises(ReportedError, match="`failed` without a text"):
        wait_for_message("permanent", Event("failed")).has_all_messages()


def test_any_fault_can_be_selected_in_any_workload() -> None:
    """The default run plays a part of the product, and the report counts the rest."""
    names = [f"{workload}/{fault}" for workload in read_workloads() for fault in read_faults()]
    assert [each.name for each in select_scenarios(names)] == names
    product, default = select_scenarios(["*"]), select_scenarios([])
    assert select_scenarios(["ordered/pull-no-responders"])[0] in product
    assert len(default) == sum(1 + len(each.faults) for each in read_workloads().values())
    report = ClientReport("c", [build_outcome("ordered/none", None)], {}, [])
    assert f"Not played: {len(product) - 1:,} other scenarios" in print_report(report)


def test_fault_is_played_only_if_the_healthy_run_had_its_frames() -> None:
    """A lost second delivery needs two deliveries after the step ``fault``."""
    frames = Counter({"delivery": 1, "pull": 1})
    control = Control(1, frames + frames, frames)
    faults = ["disconnect", "lost-pull", "lost-first-delivery", "lost-delivery", "lose_reply", "recreate-unconfirmed"]
    played = [each for each in faults if control.offers_frames(select_scenarios([f"consume/{each}"])[0])]
    assert played == faults[:3]


@pytest.mark.parametrize("is_strict", [False, True])
def test_giving_up_lowers_the_score_and_is_shown_in_every_report(*, is_strict: bool) -> None:
    """It fails the run only under ``--strict``."""
    outcomes = [build_outcome("consume/restart", Harm.GAVE_UP), build_outcome("consume/none", None)]
    report = ClientReport("c", outcomes, {}, [], is_strict=is_strict)
    results = json.loads(report.format_json())
    assert (results["scenarios"][0]["verdict"], results["counts"]["gave up"]) == ("gave up", 1)
    assert (results["scorecard"]["percent"], bool(report.failed)) == (50, is_strict)
    assert "gave up after a restart" in print_report(report)
    assert "<b>gave up</b> after a restart" in report.format_html()


def test_time_to_recover_is_reported_beside_the_healthy_run_and_the_heartbeat() -> None:
    """A recovery in good time has its figures too."""
    report = ClientReport("c", [build_outcome("consume/restart", None, recovery=Recovery(9, 0.5, 25, 18))], {}, [])
    assert "recovered after 9.0 s (0.5 s without a fault; heartbeat 25 s; 18 s allowed)" in print_report(report)
    assert json.loads(report.format_json())["scenarios"][0]["recovery"]["heartbeat_ns"] == 25 * 10**9
    assert "<td>9.0<td>0.5<td>25.0<td>18.0" in report.format_html()


def test_check_that_the_driver_cannot_trigger_is_not_tested() -> None:
    """The checks for which it prints the event are not mentioned."""
    report = ClientReport("c", [build_outcome("kv-update/none", None)], {}, [], reported={"end", "ready", "not_found"})
    assert json.loads(report.format_json())["not_reported"] == ["conflict"]
    assert "Not tested: that every conflict is recognisable" in print_report(report)


def test_findings_are_grouped_by_their_simplest_cause() -> None:
    """A harm that also occurs with fewer effects, or with none, is attributed to those."""
    expected = {
        "stall in `push` without a fault": ["push/none", "push/disconnect", "push/lost-delivery"],
        "stall after a reconnect": ["consume/disconnect", "ordered/lame_duck", "consume/full-server"],
        "stall after a failed handshake": ["ordered/full-server"],
    }
    outcomes = [build_outcome(name, Harm.STALL) for names in expected.values() for name in names]
    findings = group_by_cause([*outcomes, build_outcome("push/restart", Harm.LOSS)])
    found = {each.title: [one.scenario.name for one in each.outcomes] for each in findings}
    assert found == expected | {"loss after a restart": ["push/restart"]}


def test_finding_opens_at_the_fault_however_long_the_transcript_is() -> None:
    """The earlier lines are folded away, and the driver's text stays text."""
    transcript = Transcript()
    for source, line in [("client", "early")] * 500 + [("FAULT", "<lost>")] + [("client", "late")] * 500:
        transcript.add_line(source, line)
    outcome = build_outcome("consume/restart", Harm.STALL, transcript=transcript.list_lines())
    first_lines = ClientReport("c", [outcome], {}, []).format_html().split("<pre>")[1].splitlines()[:3]
    assert first_lines[2].startswith("<mark>")
    assert first_lines[2].endswith("&lt;lost&gt;</mark>")
