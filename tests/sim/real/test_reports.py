"""The reports and the reproduction scripts of real runs."""

import ast
import builtins
import symtable
import sys
from dataclasses import replace
from pathlib import Path

import pytest
from sim.real.report import Report, build_reports
from sim.real.script import (
    generate_reproduction_script,
)
from sim.real.search.trials import find_harms_unless_stalled, run_reproduction_script

from refjs.core.types.units import SECOND
from sim import faults as f
from sim import load_plan
from sim.checkers.verdict import CheckResult, Kind, format_violation, verdict_from_findings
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
from sim.real.runner import RealRun, parse_server_launch_options
from sim.scenarios.harms import HARM_TYPES, Harm, find_harms
from sim.scenarios.run_checks import check_run
from sim.scenarios.scenario import Run
from tests.sim.real.planted_failures import generate_plans

ROOT = Path(__file__).parents[3]
LOST = Harm("lost", Kind.SAFETY, "A message was lost.", "")
CHECKED = [Harm(name, Kind.SAFETY, "Harm.", "") for name, each in HARM_TYPES.items() if each.check]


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
    (tmp_path / "n1.conf").write_text(
        '{"server_name": "n1", "jetstream": {"store_dir": "/x", "sync_interval": "always"}}'
    )
    (tmp_path / "n1.log").write_text("[INF] started\n[WRN] bad block 1 \x1b[2J\n[WRN] bad block 2 \x1b[2J\n")
    run = Run("fuzz", 1, plan, history, check_run(history), 5 * SECOND, 1.0)
    return RealRun(run, (), (), {"n1": "2.15.4"}, 0, tmp_path)


def test_report_starts_with_one_count_and_names_the_damage(lossy_run: RealRun, tmp_path: Path) -> None:
    """Each step has its own time and direction, and a repeated log line appears once, without control characters."""
    build_reports(lossy_run)[0].save(tmp_path)

    text = (tmp_path / "report.md").read_text()
    assert text.startswith("# At least one replica lost 15 acknowledged messages.\n")
    assert "2.000 s  n3 is cut off: n3 is partitioned from the other servers (inbound only)" in text
    assert "3.000 s    $SYS/_js_/S-R3F-x7Yz/msgs/1.blk (3 bytes): byte 2 XOR 0x04" in text
    assert '{"jetstream": {"sync_interval": "always"}}' in text
    assert [text.count(each) for each in ("n1: 2.15.4", "bad block", "[INF]", "\x1b")] == [1, 1, 0, 0]
    assert "[('$SYS/_js_/S-R3F-*/msgs/1.blk', 2, 4)]" in (tmp_path / "reproduce.py").read_text()


@pytest.mark.parametrize(
    ("example", "is_nats_server", "known"),
    [("replayed_delete", True, "replayed-delete"), ("replayed_delete", False, None), ("interest_replica", True, None)],
)
def test_loss_is_known_only_on_nats_server_and_with_the_stored_symptom(
    lossy_run: RealRun, example: str, known: str | None, *, is_nats_server: bool
) -> None:
    """The plan ``interest_replica`` has the same kinds of harm, but with other counts."""
    history = load(ROOT / "notebooks/real_runs/replayed_delete.jsonl")
    plan = load_plan(ROOT / f"examples/real_clusters/findings/{example}.yaml")
    run = replace(lossy_run.run, plan=plan, history=history, result=check_run(history))

    report = build_reports(replace(lossy_run, run=run, is_nats_server=is_nats_server))[0]

    assert "the request `delete message` for ORDERS fails: stream store EOF" in report.body
    assert (report.known and report.known.id) == known


def test_saved_history_keeps_the_damaged_offsets(lossy_run: RealRun, tmp_path: Path) -> None:
    """The history alone says which bytes a fault changed."""
    lossy_run.run.history.save(tmp_path / "history.jsonl")
    assert list(load(tmp_path / "history.jsonl").of(Marked)) == list(lossy_run.run.history.of(Marked))


def test_run_on_an_overloaded_machine_gives_no_finding(lossy_run: RealRun) -> None:
    """The same history is a failure if the proxy and the clients kept up."""
    assert list(find_harms_unless_stalled(lossy_run).reports) == ["lost", "diverged"]
    stalled = find_harms_unless_stalled(replace(lossy_run, lag_ns=2 * SECOND))
    assert (stalled.reports, stalled.obstacle) == ({}, "the machine was overloaded")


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


def list_globals(table: symtable.SymbolTable) -> set[str]:
    own = {each.get_name() for each in table.get_symbols() if each.is_global() and each.is_referenced()}
    return own.union(*map(list_globals, table.get_children()))


def test_script_of_a_generated_plan_defines_every_name_and_imports_only_the_standard_library() -> None:
    """Every kind of step and every check can be part of a script."""
    for plan, harm in zip(generate_plans(2 * len(CHECKED)), CHECKED * 2, strict=True):
        script = generate_reproduction_script(plan, History(), harm, {})
        table, body = symtable.symtable(script, "reproduce.py", "exec"), ast.parse(script).body
        defined = {each.get_name() for each in table.get_symbols() if each.is_assigned() or each.is_imported()}
        assert {name for name in list_globals(table) - defined if name[0] != "_"} <= vars(builtins).keys()
        modules = [ast.unparse(each).split()[1] for each in body if isinstance(each, ast.Import | ast.ImportFrom)]
        assert {name.partition(".")[0] for name in modules} <= sys.stdlib_module_names


def test_unsupported_step_is_named_in_the_script_and_the_report(lossy_run: RealRun) -> None:
    """A script never omits a step silently."""
    plan = Plan(5, 9, (f.Ring(1, 1),), a.default_workload())
    report = build_reports(replace(lossy_run, run=replace(lossy_run.run, plan=plan)))[0]
    assert "    # Omitted at 0.001 s: scripts cannot play this `ring` fault.\n" in report.script
    assert "It omits some steps" in report.body
    assert "It omits some steps" not in build_reports(lossy_run)[0].body


@pytest.mark.slow
@pytest.mark.peer
@pytest.mark.parametrize("lost_disks", [0, 3])
def test_script_reports_a_loss_only_if_messages_are_gone(
    nats_server_binary: Path, tmp_path: Path, lost_disks: int
) -> None:
    """The script runs in an empty folder, where refjs cannot be imported."""
    faults = tuple(f.LostDisk(8_000, 500, f"n{number + 1}") for number in range(lost_disks))
    plan = Plan(9_000, 25_000, faults, (*a.default_workload(count=10), a.Purge(5_000, keep=3)))
    report = Report(
        LOST,
        None,
        "",
        generate_reproduction_script(plan, History(), LOST, {"jetstream": {}, "cluster": {"name": "test"}}),
    )
    installation = replace(
        parse_server_launch_options(f"{nats_server_binary} -c {{config}}", "", None), folder=tmp_path
    )

    trial = run_reproduction_script(installation, plan, report)

    assert trial is not None
    assert (bool(trial.reports), trial.obstacle) == (bool(lost_disks), "")
