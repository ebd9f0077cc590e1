"""The harms and the bug reports of runs on real servers."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from refjs.core.types.units import SECOND
from sim import faults as f
from sim import load_plan
from sim.checkers.verdict import CheckResult, Kind, format_violation, verdict_from_findings
from sim.commands.bug_report import write_bug_report
from sim.commands.real_output import print_run_result
from sim.histories.file_change import diff_file_contents
from sim.histories.history import History, load
from sim.histories.records import (
    AckConfirmed,
    Action,
    Began,
    Completed,
    Delivered,
    Ended,
    Invoked,
    Listed,
    Mark,
    Marked,
    Observed,
    Outcome,
    Pulled,
    Quieted,
    Record,
    Requested,
    Sized,
)
from sim.plans import actions as a
from sim.plans.plan import Plan
from sim.real.runner import RealRun
from sim.scenarios.harms import find_harms
from sim.scenarios.run_checks import check_run
from sim.scenarios.scenario import Run

ROOT = Path(__file__).parents[3]


@pytest.fixture
def lossy_run(tmp_path: Path) -> RealRun:
    """A run in which n1 lacks 14 of 20 messages, and n2 lacks two of those and one other."""
    faults = f.Partition(2_000, 500, ("n3",), heard=True), f.BitFlips(3_000, 500, "n1")
    plan = Plan(4_000, 5_000, faults, (a.AddStream(0), a.Publish(0, "p1", 20)))
    history = History(records=[Began("fuzz", 1, ("n1", "n2", "n3"), ("p1",), plan=plan.as_data(), real=True)])
    for seq in range(1, 21):
        history.add(Invoked(2 * seq, "p1", seq, "ORDERS", f"v{seq}"))
        history.add(Completed(2 * seq + 1, "p1", seq, Outcome.OK, seq))
    change = diff_file_contents("$SYS/_js_/S-R3F-x7Yz/msgs/1.blk", b"abc", b"abg")
    history.add(Marked(2 * SECOND, Mark.CUT, "n3"))
    history.add(Marked(3 * SECOND, Mark.STRUCK, "n1", detail="bits flipped in 1 files", files=(change,)))
    for server, held in {"n1": range(15, 21), "n2": range(3, 20)}.items():
        history.add(Observed(5 * SECOND, server, "ORDERS", 20, server, tuple((seq, f"v{seq}") for seq in held)))
    history.add(Ended(5 * SECOND, 0, 0))
    files = {
        "n1.conf": b'{"server_name": "n1", "jetstream": {"store_dir": "/x", "sync_interval": "always"}}',
        "n1.log": b"[INF] started\n[WRN] bad block 1 \x1b[2J\n[WRN] bad block 2 \x1b[2J\n",
    }
    run = Run("fuzz", 1, plan, history, check_run(history), 5 * SECOND, 1.0, files)
    return RealRun(run, (), (), {"n1": "2.15.4"}, 0, tmp_path)


def test_report_starts_with_one_count_and_names_the_damage(lossy_run: RealRun, tmp_path: Path) -> None:
    """Each step has its own time and direction, and a repeated log line appears once, without control characters."""
    write_bug_report(lossy_run.run, tmp_path, ["n1: 2.15.4"], 0)

    text = (tmp_path / "report.md").read_text()
    assert text.startswith("# At least one replica lost 15 acknowledged messages.\n")
    assert "2.000 s  n3 is cut off: n3 is partitioned from the other servers (inbound only)" in text
    assert "3.000 s    $SYS/_js_/S-R3F-x7Yz/msgs/1.blk (3 bytes): byte 2 XOR 0x04" in text
    assert '{"jetstream": {"sync_interval": "always"}}' in text
    assert [text.count(each) for each in ("n1: 2.15.4", "bad block", "[INF]", "\x1b")] == [1, 1, 0, 0]


@pytest.mark.parametrize(
    ("example", "is_nats_server", "known"),
    [
        ("replayed_delete", True, "replayed-delete"),
        ("replayed_delete", False, None),
        ("late_purge", True, None),
        ("undone_purge", True, None),
    ],
)
def test_loss_is_known_only_on_nats_server_and_with_the_stored_symptom(
    lossy_run: RealRun, capsys: pytest.CaptureFixture[str], example: str, known: str | None, *, is_nats_server: bool
) -> None:
    """The failures ``late_purge`` and ``undone_purge`` each share only one of the run's two kinds of harm."""
    history = load(Path(__file__).with_name("replayed_delete.jsonl"))
    plan = load_plan(ROOT / f"examples/real_clusters/findings/{example}.yaml")
    run = replace(lossy_run.run, plan=plan, history=history, result=check_run(history))

    assert lossy_run.folder is not None
    write_bug_report(run, lossy_run.folder, [], 0)
    print_run_result(replace(lossy_run, run=run, is_nats_server=is_nats_server), verbose=False)

    report = (lossy_run.folder / "report.md").read_text()
    assert "the request `delete message` for ORDERS fails: stream store EOF" in report
    assert re.findall(r"Known failure of nats-server \((.*?)\)", capsys.readouterr().out) == ([known] if known else [])


def test_saved_history_keeps_the_damaged_offsets(lossy_run: RealRun, tmp_path: Path) -> None:
    """The history alone says which bytes a fault changed."""
    lossy_run.run.history.save(tmp_path / "history.jsonl")
    assert list(load(tmp_path / "history.jsonl").of(Marked)) == list(lossy_run.run.history.of(Marked))


@pytest.mark.parametrize(("pulled_at", "harms"), [(1, []), (3, ["redelivered"])])
def test_redelivery_is_a_harm_only_if_it_was_pulled_after_the_confirmed_ack(pulled_at: int, harms: list[str]) -> None:
    """A delivery for an earlier pull request may have been on its way already."""
    records: list[Record] = [Pulled(pulled_at, "c1", "S/c", 1, 5), AckConfirmed(2, "c1", "S/c", 7)]
    history = History(records=[*records, Delivered(4, "c1", "S/c", 7, 2, "v", pull=1)])
    assert [each.name for each in find_harms(history, check_run(history, ["C6"]))] == harms


@pytest.mark.parametrize(("at", "harms"), [(13, []), (40, ["unanswered"])])
def test_unanswered_request_is_a_harm_only_after_the_recovery_deadline(at: int, harms: list[str]) -> None:
    """A server may be unavailable while a fault is active. Many such requests do not hide a late one."""
    finding = format_violation(at * SECOND, "info requests", expected="a response", actual="there was none")
    early = [
        format_violation(SECOND, f"publish {number}", expected="an ack", actual="there was none")
        for number in range(11)
    ]
    result = CheckResult((verdict_from_findings("L3", "", [*early, finding], examined=0, kind=Kind.LIVENESS),))
    assert [each.name for each in find_harms(History(records=[Quieted(15 * SECOND)]), result)] == harms


@pytest.mark.parametrize(("attempts", "kept", "is_suspected"), [(2, 2, True), (1, 2, False), (2, 1, False)])
def test_loss_is_blamed_on_a_purge_only_if_it_was_retried_and_no_older_message_remains(
    attempts: int, kept: int, *, is_suspected: bool
) -> None:
    """The loss is a violation in every case."""
    records: list[Record] = [
        Requested(1, "a", 9, Action.PURGE, "S"),
        Completed(2, "a", 9, Outcome.OK, attempts=attempts),
    ]
    for seq in (1, 2):
        records += [Invoked(3 * seq, "p1", seq, "S", f"v{seq}"), Completed(3 * seq + 1, "p1", seq, Outcome.OK, seq)]
    history = History(records=[*records, Observed(9, "n1", "S", 2, "x", ((kept, f"v{kept}"),)), Ended(9, 0, 0)])
    (finding,) = (each for verdict in check_run(history, ["P3"]).verdicts for each in verdict.findings)
    assert ("a retried purge" in finding) == is_suspected


@pytest.mark.parametrize(
    ("deleted", "last_seq", "kind"), [("S", 9, Kind.OK), ("S", 2, Kind.SAFETY), ("T", 9, Kind.SAFETY)]
)
def test_replica_sequence_may_decrease_only_from_that_of_a_deleted_stream(
    deleted: str, last_seq: int, kind: Kind
) -> None:
    """A partitioned server reports the old stream until it learns of the new one, which has two messages."""
    records: list[Record] = [Requested(1, "a", 9, Action.DELETE_STREAM, deleted), Completed(2, "a", 9, Outcome.OK)]
    records += [Invoked(3, "p1", number, "S", f"v{number}") for number in (1, 2)]
    records += [Sized(4, "n1", "S", 1, last_seq, last_seq, 99), Sized(5, "n1", "S", 1, 1, 1, 9), Ended(6, 0, 0)]
    assert check_run(History(records=records), ["P9"]).kind is kind


def test_duplicate_ack_with_the_sequence_zero_is_not_reported_as_a_loss() -> None:
    """nats-server 2.10 sends such an ack while the original is being replicated."""
    records: list[Record] = [Invoked(number, f"p{number}", number, "S", "v", "id") for number in (1, 2)]
    records += [Completed(3, "p2", 2, Outcome.OK, 0, duplicate=True), Completed(4, "p1", 1, Outcome.OK, 1)]
    history = History(records=[*records, Observed(5, "n1", "S", 1, "x", ((1, "v"),)), Ended(5, 0, 0)])
    assert [each.name for each in find_harms(history, check_run(history, ["P2", "P3"]))] == ["unnumbered"]


@pytest.mark.parametrize(
    ("outcome", "error", "harms"), [(Outcome.UNKNOWN, "stream not found", []), (Outcome.OK, "", ["phantom"])]
)
def test_messages_that_survive_a_delete_are_a_harm_only_if_it_was_confirmed(
    outcome: Outcome, error: str, harms: list[str]
) -> None:
    """A crash in the same run is reported in either case."""
    records: list[Record] = [Invoked(1, "p1", 1, "S", "v"), Completed(2, "p1", 1, Outcome.OK, 1)]
    records += [Requested(3, "admin", 2, Action.DELETE_STREAM, "S"), Completed(4, "admin", 2, outcome, error=error)]
    history = History(records=[*records, Observed(5, "n1", "S", 1, "x", ((1, "v"),)), Ended(5, 0, 0)])
    crash = verdict_from_findings("server", "", ["n2 exited"], examined=1)
    result = CheckResult((*check_run(history, ["P4"]).verdicts, crash))
    assert [each.name for each in find_harms(history, result)] == ["crash", *harms]


@pytest.mark.parametrize(("deleted_at", "harms"), [(1, []), (4, ["undeleted"])])
def test_stream_created_during_its_deletion_may_exist_at_the_end(deleted_at: int, harms: list[str]) -> None:
    """The reply to a delete can arrive after the reply to a create that was applied later."""
    records: list[Record] = [Requested(2, "a", 1, Action.CREATE_STREAM, "S"), Completed(3, "a", 1, Outcome.OK)]
    records.insert(deleted_at // 2, Requested(deleted_at, "b", 2, Action.DELETE_STREAM, "S"))
    history = History(records=[*records, Completed(5, "b", 2, Outcome.OK), Listed(6, "n1", ("S",)), Ended(6, 0, 0)])
    assert [each.name for each in find_harms(history, check_run(history, ["M6"]))] == harms


@pytest.mark.parametrize("outcome", list(Outcome))
@pytest.mark.parametrize("answered_at", [35, 45, 55, 65, 75])
@pytest.mark.parametrize("is_reused_again", [False, True])
def test_recreated_stream_may_restart_its_sequences_unless_the_delete_failed(
    outcome: Outcome, answered_at: int, *, is_reused_again: bool
) -> None:
    """The reply to the delete can be lost, or arrive at any time. The new stream's own sequences must be unique."""
    records: list[Record] = [Invoked(10, "p1", 1, "S", "old"), Completed(20, "p1", 1, Outcome.OK, 1)]
    records += [Requested(30, "a", 2, Action.DELETE_STREAM, "S"), Completed(answered_at, "a", 2, outcome)]
    records += [Requested(40, "b", 3, Action.CREATE_STREAM, "S"), Completed(50, "b", 3, Outcome.OK)]
    records += [Invoked(60, "p2", 4, "S", "new"), Completed(70, "p2", 4, Outcome.OK, 1)]
    if is_reused_again:
        records += [Invoked(80, "p2", 5, "S", "again"), Completed(85, "p2", 5, Outcome.OK, 1)]
    records += [Observed(90, "n1", "S", 1, "x", ((1, "new"),)), Listed(90, "n1", ("S",)), Ended(90, 0, 0)]
    history = History(records=sorted(records, key=lambda each: each.at))
    harms = [each.name for each in find_harms(history, check_run(history, ["P1", "P2", "P3", "P4", "M1", "M6"]))]
    assert "reused" in harms if is_reused_again or outcome is Outcome.FAIL else not harms


@pytest.mark.parametrize(("has_original", "harms"), [(True, []), (False, ["lost"])])
def test_retried_duplicate_of_a_purged_message_is_not_a_loss(harms: list[str], *, has_original: bool) -> None:
    """Without an earlier publish, the duplicate's own first attempt stored the message, after the purge."""
    records: list[Record] = [Invoked(1, "p1", 1, "S", "v", "id"), Completed(2, "p1", 1, Outcome.OK, 1)] * has_original
    records += [Requested(3, "admin", 2, Action.PURGE, "S"), Completed(4, "admin", 2, Outcome.OK)]
    records += [Invoked(5, "p2", 3, "S", "v", "id"), Completed(6, "p2", 3, Outcome.OK, 1, duplicate=True, attempts=2)]
    history = History(records=[*records, Observed(7, "n1", "S", 1, "x", ()), Ended(7, 0, 0)])
    assert [each.name for each in find_harms(history, check_run(history, ["P3"]))] == harms


@pytest.mark.parametrize(("digest", "harms"), [("", []), ("y", ["diverged"])])
def test_replica_that_could_not_be_read_is_not_reported_as_different(digest: str, harms: list[str]) -> None:
    """Such a replica has no digest, and its last sequence of 0 equals that of an empty replica."""
    history = History(
        records=[Observed(7, "n1", "S", 0, "x", ()), Observed(7, "n2", "S", 0, digest, ()), Ended(7, 0, 0)]
    )
    assert [each.name for each in find_harms(history, check_run(history, ["R11"]))] == harms
