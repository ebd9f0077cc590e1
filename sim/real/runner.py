"""Plays one plan against real server processes in real time, and checks the history."""

import re
import shutil
import signal
import tempfile
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from time import process_time
from typing import Final, final

import msgspec

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.search.signals import handle_signals
from refjs.support.bad_input import BadInputError
from sim.checkers.verdict import Kind, seconds
from sim.deployments.real.cluster import RealCluster
from sim.faults import Upgrade
from sim.histories.history import History
from sim.histories.records import Began, Ended, Failed, Mark, Marked, Quieted, Record
from sim.plans.actions import client_names
from sim.plans.nemesis import Nemesis
from sim.plans.plan import BadPlanError, Plan, check
from sim.plans.server_config import Selection, read_server_config
from sim.real.fleet import Installation, ProcessFleet
from sim.real.processes import Supervisor, parse_command
from sim.scenarios.playable import NotPlayed, adapt_plan_to_real_time, check_playable
from sim.scenarios.run_checks import check_run
from sim.scenarios.scenario import DRAIN_NS, Run, Scenario, complete, generate_plan, promised
from sim.world.setup import Setup

LAG_NS: Final[Nanos] = SECOND
"""The checkers tolerate delays up to this length, so a longer stall of this process is reported."""
_NO_FILES: Final = re.compile(r"\b0 files")


@final
@dataclass(frozen=True, slots=True)
class RealRun:
    """The outcome of a run against real processes. ``run.plan`` is the plan as it was played."""

    run: Run
    not_played: tuple[NotPlayed, ...]
    notes: tuple[str, ...]
    """Remarks that help to interpret the result, such as ignored settings."""
    versions: dict[str, str]
    """The version that each server announced at the start, followed by ``to VERSION`` if it changed."""
    lag_ns: Nanos
    """The longest time by which a client or the proxy was late. A large value means an overloaded machine."""
    folder: Path | None
    """The folder with the plan, history, configurations, logs and stores, or None if it was deleted."""
    epoch_ns: Nanos = 0
    """The wall-clock time at which the plan started."""
    is_nats_server: bool = False


def run_real(  # noqa: PLR0913 - the arguments of ``run``, and one keyword for each command-line option
    scenario: Scenario,
    seed: int,
    plan: Plan | None = None,
    *,
    start: str,
    upgrade_to: str = "",
    config: Path | None = None,
    keep: Path | None = None,
) -> RealRun:
    """Play a scenario or a plan against real servers, which takes as long as the plan's ``end_ms``.

    ``start`` is the command line of one server, in which ``{config}`` stands for its configuration file. An ``upgrade``
    fault switches to the command ``upgrade_to``. ``config`` is a configuration file whose tuning settings all servers
    get. The run's files are kept in the new folder ``keep``, or else in a temporary folder if the run fails.

    Raises ``BadInputError`` if an argument is invalid or the servers do not start. No server outlives the call.
    """
    commands = parse_command(start, "--start"), parse_command(upgrade_to, "--upgrade-to") if upgrade_to else ()
    whole = generate_plan(scenario, seed) if plan is None else complete(scenario, seed, plan)
    setup = whole.setup or Setup()
    settings = Selection(setup.config, ()) if config is None else read_server_config(config)
    check(whole)
    configured = msgspec.structs.replace(whole, setup=msgspec.structs.replace(setup, config=settings.config))
    plan, not_played = adapt_plan_to_real_time(configured, can_upgrade=bool(upgrade_to))
    _check_playable(scenario, plan, upgrades=bool(upgrade_to))
    folder, is_kept = create_run_folder(keep), keep is not None
    try:
        (folder / "plan.yaml").write_text(whole.dump(), encoding="utf-8")
        with _convert_signals_to_event() as interrupted, closing(Supervisor()) as supervisor:
            fleet = ProcessFleet(supervisor, Installation(*commands, folder), plan, interrupted)
            with closing(fleet.relay.poller):
                real = _play_and_check_plan(fleet, scenario, plan)
        is_kept = is_kept or real.run.result.kind is not Kind.OK
        real.run.history.save(folder / "history.jsonl")
    finally:
        if not is_kept:
            shutil.rmtree(folder, ignore_errors=True)
    not_played += [
        NotPlayed(
            f"{seconds(mark.at)}: the corruption of files on {mark.server}", "no file matched or changed", "a kill"
        )
        for mark in real.run.history.of(Marked)
        if _NO_FILES.search(mark.detail)
    ]
    ignored = settings.ignored
    notes = [f"these settings of {config} were not used: {', '.join(ignored)}"] if ignored else []
    return replace(real, not_played=tuple(not_played), notes=(*notes, *real.notes), folder=folder if is_kept else None)


def _check_playable(scenario: Scenario, plan: Plan, *, upgrades: bool) -> None:
    if scenario.guest is not None or (plan.setup or Setup()).supercluster:
        raise BadPlanError("applications and superclusters run only in simulated time; use --real instead of --start")
    check_playable(scenario.name, plan)
    if upgrades and not any(isinstance(fault, Upgrade) for fault in plan.faults):
        raise BadPlanError("--upgrade-to needs a plan with an `upgrade` fault, such as the scenario `upgrade`")


def create_run_folder(keep: Path | None) -> Path:
    """Return the empty folder ``keep``, or else a temporary one."""
    if keep is None:
        return Path(tempfile.mkdtemp(prefix="refjs-real-"))
    keep.mkdir(parents=True, exist_ok=True)
    if any(keep.iterdir()):
        raise BadInputError(f"the folder {keep} is not empty; give --keep a new folder")
    return keep.resolve()


@contextmanager
def _convert_signals_to_event() -> Iterator[threading.Event]:
    """Turn the signals that end a command into an event, so that they cannot interrupt the cleanup."""
    interrupted = threading.Event()
    with handle_signals(lambda *_: interrupted.set(), (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)):
        yield interrupted
    if interrupted.is_set():
        raise KeyboardInterrupt


def _play_and_check_plan(fleet: ProcessFleet, scenario: Scenario, plan: Plan) -> RealRun:
    """Start the servers, play the plan, and check its history."""
    started = process_time()
    fleet.start_servers()
    first, live, history = dict(fleet.versions), fleet.live, History(fleet.live)
    cluster = RealCluster(fleet, history, plan)
    cast = tuple(fleet.all), client_names(plan.clients or ()), cluster.consumers
    history.add(Began(plan.scenario, live.world.seed, *cast, plan=plan.as_data(), tags=plan.tags(), real=True))
    Nemesis(live.world, fleet.network, history, cluster, list(cluster.leaves.values())).schedule_faults(plan)
    try:
        cluster.start()
        _run_fault_phase(fleet, history, plan)
        live.run_until(live.end - DRAIN_NS)
        cluster.finish()
        live.run_until(live.end)
        ended, lag_ns, undone = live.now, live.lag_ns, cluster.undone()
        cluster.observe()
        history.records += [Failed(ended, "clients", tuple(undone))] if undone else []
        history.add(Ended(ended, 0, 0))
    except BadInputError:
        raise
    except (ValueError, msgspec.DecodeError) as error:
        ended, lag_ns = live.now, live.lag_ns
        history.add(Failed(ended, "server", (f"a client could not parse a response: {error}",)))
    history = History(records=(_name_upgrade_by_option(record, fleet.setup) for record in history.records))
    history.ran_on = _describe_processes(fleet, first)
    result = check_run(history, promised(scenario, plan), scenario.checkers)
    notes = (*cluster.list_notes(), *_collect_warnings(fleet, cluster, lag_ns))
    spent, files = process_time() - started, fleet.collect_files()
    run = Run(scenario.name, plan.seed or 0, plan, history, result, ended, spent, files, notes)
    versions = {
        name: version if first.get(name, version) == version else f"{first[name]} to {version}"
        for name, version in fleet.versions.items()
    }
    return RealRun(run, (), notes, versions, lag_ns, fleet.installation.folder, fleet.epoch_ns, fleet.is_nats_server)


def _describe_processes(fleet: ProcessFleet, first: dict[str, str]) -> str:
    """Name the servers by the versions that they have announced. Another server can announce any version."""
    versions = dict.fromkeys([*first.values(), *fleet.versions.values()])
    name = "nats-server" if fleet.is_nats_server else "a server that announces"
    return f"{name} {', upgraded to '.join(versions)}, in real time"


def _run_fault_phase(fleet: ProcessFleet, history: History, plan: Plan) -> None:
    """Run the fault phase, and set the time at which the recovery phase ends.

    A simulated server starts instantly. A real one does not, so the recovery phase begins when every server listens.
    """
    live = fleet.live
    heal, live.end = plan.heal_ms * MILLISECOND, plan.end_ms * MILLISECOND
    live.run_until(heal + 1)
    history.records[:] = [record for record in history.records if not isinstance(record, Quieted)]
    fleet.await_listening()
    history.add(Quieted(live.now))
    live.end += live.now - heal


def _collect_warnings(fleet: ProcessFleet, cluster: RealCluster, lag_ns: Nanos) -> list[str]:
    notes = []
    if fleet.is_cluster and not fleet.relay.identified:
        notes.append("no route handshake contained a server_name, so network faults did not affect the routes")
    if not cluster.monitor.streams:
        notes.append("the servers have no /jsz page, so faults for the leader hit the first running server")
    if lag_ns > LAG_NS:
        notes.append(f"this process stalled for {seconds(lag_ns)}, so a missed deadline may be the machine's fault")
    return notes


def _name_upgrade_by_option(record: Record, setup: Setup) -> Record:
    """Replace the release in the record of an upgrade with the option that named its command."""
    if not isinstance(record, Marked) or record.mark is not Mark.STRUCK or not record.detail.startswith("becomes "):
        return record
    option = "--start" if record.detail == f"becomes {setup.release}" else "--upgrade-to"
    return msgspec.structs.replace(record, detail=f"becomes given by {option}")
