"""Checks a history against its plan, and allows data loss if no cluster could have survived the plan's faults."""

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Final

from refjs.core.types.units import MILLISECOND
from sim.checkers.availability import L6
from sim.checkers.catalogue import PROPERTY_IDS, check_history
from sim.checkers.emptied_streams import describe_emptied_streams, drop_emptied_streams, list_emptied_streams
from sim.checkers.evidence import Bounds, Evidence, collect
from sim.checkers.leadership import L1
from sim.checkers.stale_reads import P15
from sim.checkers.verdict import CheckResult, Finding, Kind, Verdict, format_violation, verdict_from_findings
from sim.clients.administrator import FLOOR_EVERY_NS
from sim.clients.puller import LATE_NS
from sim.histories.history import History
from sim.histories.records import AppRan, Began, Ended, Failed
from sim.plans.plan import plan_of
from sim.scenarios.survivable_faults import assess_survivability
from sim.world.setup import Setup

LOSSES: Final = frozenset({"P1", "P2", "P3", "P6", "P12", "C3", "C4", "C6"})
"""The properties that fail when acknowledged state is lost, for example if a sequence is reused or an ack is forgotten.
"""
FOLLOWS: Final = LOSSES | {
    "P7", "P9", "P11", "P13", "P14", "P15", "P16", "P17", "C1", "C2", "C7", "C10", "C11", "C12", "C13",
    "W1", "W2", "W3", "R1", "R3", "R4", "R5", "R6", "R7", "R8", "R10", "R11", "R12", "M1", "M4", "M5", "M6", "M7", "M8",
    "L1", "L2", "L3", "L4", "L5", "L6", "L7",
}  # fmt: skip
"""The properties that may also fail if faults beyond the durability guarantee have destroyed data.

For example, an intact server and a wiped server can disagree, and a lost stream can have no leader. After data is
destroyed, a leader can also lack committed entries, committed entries can be overwritten, and a server can vote twice.
"""
STANDS: Final = frozenset({"P4", "P5", "P8", "P10", "C5", "C8", "C9", "R2", "R9", "R13", "M2", "M3"})
"""The properties that must hold even after disks are lost. Every property is in either ``STANDS`` or ``FOLLOWS``."""

_RUNS: Final = {
    "time": ("simulated time advances", Kind.STUCK, "the servers' timers", "time to advance"),
    "core": ("the core raises no exception and its assertions hold", Kind.SAFETY, "the run", "no exception"),
    "simulator": (
        "the simulator itself works",
        Kind.STUCK,
        "the simulator",
        "no internal error (this is a bug in refjs, not in the application)",
    ),
    "server": (
        "no server process exits on its own, spins or hangs",
        Kind.SAFETY,
        "the run",
        "every server to keep running",
    ),
    "clients": ("the clients' setup requests succeed", Kind.STUCK, "the clients' setup", "every request to succeed"),
}
"""The ways in which a simulation run itself can fail, keyed by the names that ``Failed`` records use.

Each has a title, a verdict, the step to name if the record names none, and the expected result.
"""
_APPLICATION: Final = {
    "assertion": ("the application's assertions hold", Kind.SAFETY),
    "exception": ("the application raises no other exception", Kind.SAFETY),
    "stalled": ("the application returns", Kind.LIVENESS),
    "stopped": ("the application's consumers, watchers and tasks keep working", Kind.LIVENESS),
}
"""The ways in which a user's application can fail: the outcomes of an ``AppRan`` record, and its ``stall``."""
_NEEDS_EXACT_LEADERSHIP: Final = {"P15": P15, "L6": L6}
"""The properties that cannot be checked on real processes, with their titles."""
_SAMPLED: Final = "real processes do not report the exact times of leadership changes"
_SETTLED: Final = "the run ended early, because every group had a leader"


CustomChecker = Callable[[Evidence], Verdict | Iterable[str]]
"""A user-defined checker. The function's name is the property's name, and its docstring describes the property.

A user-defined checker returns either a ``Verdict`` or a list of violations, which is empty if the property holds.
"""


def check_run(
    history: History,
    properties: Iterable[str] = PROPERTY_IDS,
    checkers: Iterable[CustomChecker] = (),
    *,
    expects_emptied_streams: bool = False,
) -> CheckResult:
    """Check a history and report failures of the run itself. An aborted run reports only why it aborted.

    A memory stream that has restarted empty is an allowed loss, unless the scenario ``expects_emptied_streams``.
    """
    failed = tuple(_build_verdict_from_failure(failure) for failure in history.of(Failed))
    if failed and next(history.of(Ended), None) is None:
        return CheckResult(failed)
    own = [_run_custom_checker(history, checker) for checker in checkers]
    own += [
        verdict_from_findings(outcome, title, _list_application_findings(ran, outcome), examined=1, kind=kind)
        for ran in history.of(AppRan)
        for outcome, (title, kind) in _APPLICATION.items()
    ]
    began = next(history.of(Began), None)
    names = tuple(properties)
    unchecked = [name for name in names if name in _NEEDS_EXACT_LEADERSHIP and began is not None and began.real]
    own += [
        verdict_from_findings(name, _NEEDS_EXACT_LEADERSHIP[name], [], examined=0, note=_SAMPLED) for name in unchecked
    ]
    if "L1" in names and _has_settled_early(history):
        unchecked.append("L1")
        own.append(verdict_from_findings("L1", L1, [], examined=0, note=_SETTLED))
    judged = drop_emptied_streams(history)
    checked = _check_with_allowed_losses(judged, [name for name in names if name not in unchecked]).verdicts
    if judged is not history and not expects_emptied_streams:
        checked = tuple(_add_emptied_streams(history, verdict) for verdict in checked)
    return CheckResult((*checked, *own, *failed))


def _add_emptied_streams(history: History, verdict: Verdict) -> Verdict:
    """Add the messages that memory streams have lost to a passed verdict on P3."""
    if verdict.property_id != "P3" or not verdict.ok:
        return verdict
    (lost,) = check_history(history, properties=["P3"]).verdicts
    return _mark_loss_allowed(lost, describe_emptied_streams(list_emptied_streams(history)))


def _list_application_findings(ran: AppRan, outcome: str) -> list[Finding]:
    if outcome == "stopped":
        texts = [ran.stall] if ran.stall else []
    else:
        texts = [ran.detail] if ran.outcome == outcome else []
    return [Finding(text) for text in texts]


def _has_settled_early(history: History) -> bool:
    """Return whether a real run ended before its plan did, which happens only after every group has a leader."""
    began, ended = next(history.of(Began), None), next(history.of(Ended), None)
    end_ms = began.plan.get("end_ms") if began is not None and began.real else None
    return ended is not None and isinstance(end_ms, int) and ended.at < end_ms * MILLISECOND


def _run_custom_checker(history: History, checker: CustomChecker) -> Verdict:
    """Run a user-defined checker on a history."""
    found = checker(collect(history, without_deleted=True))
    if isinstance(found, Verdict):
        return found
    name = getattr(checker, "__name__", type(checker).__name__)
    title = (checker.__doc__ or name.replace("_", " ")).strip().partition("\n")[0].rstrip(".")
    return verdict_from_findings(name, title, [Finding(str(finding)) for finding in found], examined=1)


def _build_verdict_from_failure(failure: Failed) -> Verdict:
    title, kind, step, expected = _RUNS[failure.what]
    request = failure.request or step
    findings = [format_violation(failure.at, request, expected=expected, actual=each) for each in failure.findings]
    return verdict_from_findings(failure.what, title, findings, examined=1, kind=kind)


def _check_with_allowed_losses(history: History, properties: Iterable[str]) -> CheckResult:
    """Check a history. If no cluster could survive the plan's faults, report losses as allowed and give the reason."""
    result = check_history(history, properties=properties, bounds=_checker_time_bounds(history))
    plan = None if result.kind is Kind.OK else plan_of(history)
    if plan is None:
        return result
    cover = assess_survivability(plan, plan.setup or Setup())
    if cover.survivable or not any(not verdict.ok and verdict.property_id in LOSSES for verdict in result.verdicts):
        return result
    why = "; ".join(cover.reasons)
    return CheckResult(tuple(_mark_loss_allowed(verdict, why) for verdict in result.verdicts))


def _checker_time_bounds(history: History) -> Bounds:
    """Return the time bounds for the checkers, with a shorter election deadline if the plan shortens timeouts.

    A simulated client sends a new pull request when its previous request ends or times out. The checkers therefore look
    for unanswered pull requests, unless the plan crashes a client. Simulated clients also poll consumer info regularly.
    The checkers therefore look for unanswered consumer info requests, unless the plan contains raw ``ask`` requests.
    """
    began = next(history.of(Began), None)
    if began is None or not began.plan:
        return Bounds()
    setup, clients = began.plan.get("setup"), began.plan.get("clients")
    quicker = setup.get("quicker", 0) if isinstance(setup, dict) else 0
    bounds = Bounds()
    if isinstance(quicker, int) and quicker:
        bounds.leader_ns //= quicker
    does = {each.get("do") for each in clients if isinstance(each, dict)} if isinstance(clients, list) else set()
    bounds.pull_ns = 0 if "crash" in does else LATE_NS
    bounds.floor_ns = 0 if "ask" in does else FLOOR_EVERY_NS
    return bounds


def _mark_loss_allowed(verdict: Verdict, why: str) -> Verdict:
    if verdict.ok or verdict.property_id not in FOLLOWS:
        return verdict
    return replace(verdict, kind=Kind.ALLOWED_LOSS, note=why)
