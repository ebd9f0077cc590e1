"""The work that a search gives to its worker processes: playing plans, running scripts and simulating candidates."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from time import monotonic
from typing import Final, final

import msgspec

from refjs.support.processes.pool import STOP_REQUESTED
from refjs.support.processes.supervisor import kill_group, launch_process
from sim import faults as f
from sim.bad_input import BadInputError
from sim.checkers.verdict import Kind
from sim.clients.real_time import Live
from sim.exploration.search import Execution, run_plan_with_coverage
from sim.faults.machines import max_added_servers
from sim.plans.plan import Plan
from sim.real.fleet import Installation, NoLeaderError
from sim.real.report import Report, build_reports
from sim.real.runner import LAG_NS, RealRun, open_fleet, play_on_fleet, reset_fleet_for_next_plan
from sim.real.script import REPRODUCED
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import with_profile
from sim.scenarios.survivable_faults import destroys_synced_data
from sim.shrinking import shift_events_earlier
from sim.world.releases import Release
from sim.world.world import World

_SCRIPT_SECONDS: Final = 300
_FIRST_ELECTION_MS: Final = 10_000


@final
@dataclass(frozen=True, slots=True)
class Trial:
    """The outcome of one play. ``obstacle`` says why the play shows nothing about the servers, if that is so."""

    plan: Plan
    reports: dict[str, Report] = field(default_factory=dict)
    """The report on each harm, by name and with the worst first."""
    files: dict[str, bytes] = field(default_factory=dict)
    """The plan, history, configurations and logs of a run with a violation."""
    other_violations: tuple[str, ...] = ()
    """The properties that a run without a harm violated."""
    obstacle: str = ""
    is_cluster_new: bool = True


def detect_server_version(installation: Installation) -> tuple[str, bool]:
    """Start a cluster, and return its version and whether it is nats-server. Raise ``BadInputError`` if that fails."""
    # A new cluster of nats-server 2.10 sometimes elects no leader, although the command and its settings are right.
    with suppress(NoLeaderError):
        return _read_version_from_new_cluster(installation)
    return _read_version_from_new_cluster(installation)


def _read_version_from_new_cluster(installation: Installation) -> tuple[str, bool]:
    with _use_temporary_folder(installation) as own, open_fleet(own, Plan(0, 1)) as fleet:
        fleet.start_servers(Live(World(0), fleet.relay.poller))
        return fleet.versions["n1"], fleet.is_nats_server


def leaves_cluster_unchanged(plan: Plan) -> bool:
    """Return whether another plan can use the same servers afterwards."""
    is_changed = any(isinstance(fault, f.Upgrade) or destroys_synced_data(fault) for fault in plan.faults)
    return not is_changed and not max_added_servers(plan.faults)


def play_plans_until_failure(installation: Installation, plans: Sequence[Plan]) -> list[Trial]:
    """Play plans on one new cluster, until one of them does harm or the search stops."""
    trials: list[Trial] = []
    try:
        with (
            suppress(KeyboardInterrupt),
            _use_temporary_folder(installation) as own,
            open_fleet(own, plans[0]) as fleet,
        ):
            for plan in plans:
                if trials and (trials[-1].reports or not reset_fleet_for_next_plan(fleet, plan, STOP_REQUESTED)):
                    break
                real = play_on_fleet(fleet, scenario_named(plan.scenario), plan, STOP_REQUESTED, ends_early=True)
                trials.append(replace(find_harms_unless_stalled(real), is_cluster_new=not trials))
    except (BadInputError, OSError) as error:
        trials.append(Trial(plans[0], obstacle=str(error)))
    return trials


def find_harms_unless_stalled(real: RealRun) -> Trial:
    """Return the harms of a run. The checkers rely on the recorded times, so a stalled run is not judged."""
    run = real.run
    if real.lag_ns > LAG_NS:
        return Trial(run.plan, obstacle="the machine was overloaded")
    reports = {report.harm.name: report for report in build_reports(real)}
    violated = tuple(each.property_id for each in run.result.verdicts if each.kind not in (Kind.OK, Kind.ALLOWED_LOSS))
    if not violated or real.folder is None:
        return Trial(run.plan)
    run.history.save(real.folder / "history.jsonl")
    files = {path.name: path.read_bytes() for path in real.folder.iterdir() if path.is_file()}
    return Trial(run.plan, reports, files | {"plan.yaml": run.plan.dump().encode()}, () if reports else violated)


def run_reproduction_script(installation: Installation, plan: Plan, report: Report) -> list[Trial]:
    """Make one attempt with a report's script in an empty folder. The trial has the report if the harm occurred."""
    commands = [shlex.join(each) for each in (installation.start, installation.upgrade_to) if each]
    with _use_temporary_folder(installation) as own:
        report.save(own.folder)
        command, deadline = [sys.executable, "-I", "-S", "reproduce.py", *commands], monotonic() + _SCRIPT_SECONDS
        process = launch_process(command, own.folder / "output", cwd=own.folder, env=os.environ | {"ATTEMPTS": "1"})
        while process.poll() is None and monotonic() < deadline and not STOP_REQUESTED.wait(0.2):
            pass
        code = process.poll()
        kill_group(process)
    if code not in (0, REPRODUCED):
        return [] if STOP_REQUESTED.is_set() else [Trial(plan, obstacle="a reproduction script did not finish")]
    return [Trial(plan, {report.harm.name: report} if code else {})]


def simulate_plans(plans: Sequence[Plan], release: Release) -> list[Execution]:
    """Run plans on simulated servers that imitate a release. Those need time for their first election."""
    delayed = [shift_events_earlier(with_profile(plan, release), -1, -_FIRST_ELECTION_MS) for plan in plans]
    return [
        msgspec.structs.replace(run_plan_with_coverage(each), plan=plan)
        for each, plan in zip(delayed, plans, strict=True)
    ]


@contextmanager
def _use_temporary_folder(installation: Installation) -> Iterator[Installation]:
    with TemporaryDirectory(prefix="cluster-", dir=installation.folder, ignore_cleanup_errors=True) as folder:
        yield replace(installation, folder=Path(folder))
