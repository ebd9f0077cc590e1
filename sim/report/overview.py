"""The first screen of a report: the run's total harm, its likely cause, and the command that repeats it."""

import shlex
from collections import Counter
from typing import Final, NamedTuple

from refjs.core.types.units import Nanos
from refjs.support.release_names import NEWEST
from refjs.support.wording import format_count
from sim.analysis.fault_intervals import fault_intervals, merge_fault_intervals
from sim.analysis.flows import Flows
from sim.analysis.outcomes import Outcomes, PublishOutcome, describe_total_loss
from sim.checkers.evidence import Evidence
from sim.checkers.headline import HARMS
from sim.checkers.missing_messages import is_content_known
from sim.checkers.verdict import CheckResult, Kind, Verdict, time_of_violation
from sim.histories.history import History
from sim.histories.records import Began, Mark
from sim.plans.actions import Program
from sim.plans.plan import Plan
from sim.plans.server_choice import ServerChoice
from sim.report.story import describe_fault_period
from sim.scenarios.harms import find_harms
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import generate_plan
from sim.world.setup import Setup
from sim.world.world import NEVER

_DESTRUCTIVE: Final = frozenset({Mark.POWER_FAILED, Mark.WIPED, Mark.EMPTIED})
_HARMS_SHOWN: Final = 2

type Period = tuple[Nanos, Nanos]


class Repetition(NamedTuple):
    """How to repeat a run. ``plan`` is the content of the file ``plan.yaml``, if the command needs one."""

    command: str = ""
    plan: str = ""
    note: str = ""


def sort_by_harm(result: CheckResult) -> list[Verdict]:
    """Return the violated properties. The first is the one that the headline describes."""
    ranks = {name: rank for rank, name in enumerate(HARMS)}
    return sorted(
        (each for each in result.verdicts if not each.ok),
        key=lambda each: (each.kind is not result.kind, ranks.get(each.property_id, len(ranks)), each.property_id),
    )


def describe_total_harm(history: History, result: CheckResult, evidence: Evidence, outcomes: Outcomes) -> str:
    """Return the number of lost messages. If none is lost, return the worst other harms too."""
    if loss := describe_total_loss(outcomes):
        return loss
    harms = [] if result.kind is Kind.OK else find_harms(history, result)
    sentences = [each.sentence for each in harms[:_HARMS_SHOWN]]
    if any(each.acknowledged for each in outcomes) and all(each.name != "lost" for each in harms):
        is_known = is_content_known(evidence)
        sentences.append("No acknowledged message was lost." if is_known else "The stored messages were not recorded.")
    return " ".join(sentences)


def describe_cause(flows: Flows, result: CheckResult, outcomes: Outcomes, killed: str) -> str:
    """Return the faults that most likely caused the loss, or else the last faults before the worst violation."""
    evidence, violated = flows.evidence, sort_by_harm(result)
    periods = merge_fault_intervals(fault_intervals(evidence))
    if blamed := _count_losses_by_period(flows, outcomes, periods).most_common():
        period, count = blamed[0]
        others = format_count(len(blamed) - 1, "other fault period")
        share = f" These faults explain {count:,} of the losses, and {others} the rest." if blamed[1:] else ""
        return f"Most likely the faults at {describe_fault_period(evidence, period, killed)}{share}"
    if not violated:
        return ""
    at = min((time_of_violation(each) or NEVER for each in violated[0].findings), default=NEVER)
    if earlier := [each for each in periods if each[0] <= at]:
        return f"The last faults before the violation began at {describe_fault_period(evidence, earlier[-1], killed)}"
    return "No fault was recorded before the violation."


def _count_losses_by_period(flows: Flows, outcomes: Outcomes, periods: list[Period]) -> Counter[Period]:
    """Attribute each lost message to a fault period between its ack and the reuse of its sequence.

    The first period that destroys data takes precedence over the first period of any kind.
    """
    destroyed = [each.at for each in flows.evidence.marks if each.mark in _DESTRUCTIVE]
    ranked = sorted(periods, key=lambda period: not any(period[0] <= at <= period[1] for at in destroyed))
    reused = {lost: later.effective_by for each in flows.messages.values() for lost, later in each.displaced.items()}
    counts = Counter[Period]()
    for publish, outcome in outcomes.items():
        if outcome in (PublishOutcome.LOST, PublishOutcome.NOT_COPIED):
            until = reused.get(publish, NEVER)
            if period := next((each for each in ranked if publish.effective_by <= each[1] and each[0] <= until), None):
                counts[period] += 1
    return counts


def find_repetition(began: Began, plan: Plan | None) -> Repetition:
    """Return the shortest way to repeat a run. This never loads a user's scenario file."""
    if plan is None:
        return Repetition(note="The history has no plan, so no command repeats it.")
    if any(isinstance(each, Program) for each in plan.clients or ()):
        return Repetition(note=f"Run the experiment with the seed {began.seed}. Its plan lacks the programs' code.")
    setup, from_file = plan.setup or Setup(), "refjs sim run --plan plan.yaml"
    if setup.arguments:
        return Repetition(from_file, note="The plan is not included, because a program's arguments can hold secrets.")
    if began.real and not setup.real:
        note = "Replace the server's command with yours. Real processes do not repeat a run exactly."
        return Repetition(f"{from_file} --start 'nats-server -c {{config}}'", plan.dump(), note)
    if (scenario := SCENARIOS.get(plan.scenario)) is not None:
        release = setup.release or (NEWEST if setup.real else None)
        generated = ServerChoice(release, setup.real).apply(generate_plan(scenario, began.seed))
        if generated.dump() == plan.dump():
            options = [*(("--release", release) if release else ()), *(("--real",) if setup.real else ())]
            return Repetition(shlex.join(["refjs", "sim", "run", scenario.name, "--seed", str(began.seed), *options]))
    return Repetition(from_file, plan.dump())
