"""The work that a search gives to its worker processes: playing plans and running scripts."""

import os
import shlex
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from time import monotonic
from typing import Final, final

from refjs.search.workers import STOP_REQUESTED
from refjs.support.bad_input import BadInputError
from refjs.support.processes.supervisor import kill_group, launch_process
from sim.checkers.verdict import Kind
from sim.clients.real_time import Live
from sim.plans.plan import Plan
from sim.real.fleet import Installation, NoLeaderError
from sim.real.report import Report, build_reports
from sim.real.runner import LAG_NS, RealRun, open_fleet, play_on_fleet
from sim.real.script import REPRODUCED
from sim.scenarios.registry import scenario_named
from sim.world.world import World

_SCRIPT_SECONDS: Final = 300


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


def play_plan(installation: Installation, plan: Plan) -> Trial:
    """Play a plan on a new cluster."""
    try:
        with _use_temporary_folder(installation) as own, open_fleet(own, plan) as fleet:
            real = play_on_fleet(fleet, scenario_named(plan.scenario), plan, STOP_REQUESTED, ends_early=True)
            return find_harms_unless_stalled(real)
    except KeyboardInterrupt:
        return Trial(plan, obstacle="the search has ended")
    except (BadInputError, OSError) as error:
        return Trial(plan, obstacle=str(error))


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


def run_reproduction_script(installation: Installation, plan: Plan, report: Report) -> Trial:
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
        return Trial(plan, obstacle="a reproduction script did not finish")
    return Trial(plan, {report.harm.name: report} if code else {})


@contextmanager
def _use_temporary_folder(installation: Installation) -> Iterator[Installation]:
    with TemporaryDirectory(prefix="cluster-", dir=installation.folder, ignore_cleanup_errors=True) as folder:
        yield replace(installation, folder=Path(folder))
