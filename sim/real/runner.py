"""Plays one plan against real server processes, and checks the history."""

import re
import shutil
import signal
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from time import process_time
from typing import Final, final

import msgspec

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.search.signals import handle_signals
from refjs.support.bad_input import BadInputError
from sim.checkers.verdict import Kind, seconds
from sim.clients.real_time import Live
from sim.faults import Ambush, Upgrade
from sim.histories.history import History
from sim.histories.records import Began, Copies, Ended, Failed, Mark, Marked, Quieted, Record
from sim.plans.actions import AddStream, Ask, Meddle, Send, client_names
from sim.plans.nemesis import Nemesis
from sim.plans.plan import BadPlanError, Plan, check
from sim.real.cluster import RealCluster
from sim.real.configuration import Tuning, read_operator_config
from sim.real.final_state import FinalState
from sim.real.fleet import Fleet, Installation
from sim.real.playable import NotPlayed, adapt_plan_to_real_servers
from sim.real.processes import Supervisor, parse_command
from sim.real.settling import has_all_leaders_and_replicas, has_converged, has_open_requests
from sim.scenarios.run_checks import check_run
from sim.scenarios.scenario import DRAIN_NS, Run, Scenario, complete, generate_plan, promised
from sim.world.setup import Setup
from sim.world.world import World

SERVERS_MAX: Final = 15
_SIMULATED_ONLY: Final = {
    "flow_control": "bounded sockets",
    "leaf_clusters": "clusters of leaf nodes",
    "operator_mode": "servers in operator mode",
}
LAG_NS: Final[Nanos] = SECOND
"""The checkers tolerate delays up to this length, so a longer stall of this process is reported."""
_STABLE_SAMPLES: Final = 3
"""The number of consecutive samples, one a second, in which a cluster must look settled."""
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


@final
@dataclass(slots=True)
class _Played:
    history: History = field(default_factory=History)
    notes: list[str] = field(default_factory=list)
    versions: dict[str, str] = field(default_factory=dict)
    lag_ns: Nanos = 0
    epoch_ns: Nanos = 0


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
    installation = parse_server_launch_options(start, upgrade_to, config)
    whole = generate_plan(scenario, seed) if plan is None else complete(scenario, seed, plan)
    check(whole)
    plan, not_played = adapt_plan_to_real_servers(whole, can_upgrade=bool(upgrade_to))
    _check_playable(scenario, plan, upgrades=bool(upgrade_to))
    folder, is_kept = _create_run_folder(keep), keep is not None
    try:
        (folder / "plan.yaml").write_text(whole.dump(), encoding="utf-8")
        with (
            _convert_signals_to_event() as interrupted,
            open_fleet(replace(installation, folder=folder), plan) as fleet,
        ):
            real = play_on_fleet(fleet, scenario, plan, interrupted)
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
    ignored = installation.tuning.ignored
    notes = [f"these settings of {config} were not used: {', '.join(ignored)}"] if ignored else []
    return replace(real, not_played=tuple(not_played), notes=(*notes, *real.notes), folder=folder if is_kept else None)


def parse_server_launch_options(start: str, upgrade_to: str, config: Path | None) -> Installation:
    """Parse the options that say how to run the servers, or raise ``BadInputError``. The caller sets the folder."""
    commands = parse_command(start, "--start"), parse_command(upgrade_to, "--upgrade-to") if upgrade_to else ()
    return Installation(*commands, Tuning() if config is None else read_operator_config(config), Path())


@contextmanager
def open_fleet(installation: Installation, plan: Plan) -> Iterator[Fleet]:
    """Yield the stopped servers of a plan. No server outlives the ``with`` block."""
    with closing(Supervisor()) as supervisor:
        fleet = Fleet(supervisor, installation, plan)
        with closing(fleet.relay.poller):
            yield fleet


def play_on_fleet(
    fleet: Fleet, scenario: Scenario, plan: Plan, interrupted: threading.Event, *, ends_early: bool = False
) -> RealRun:
    """Play a playable plan and check its history. With ``ends_early``, the run ends once the cluster has settled."""
    started = process_time()
    played = _play_plan(fleet, plan, interrupted, ends_early=ends_early)
    history = played.history
    result = check_run(history, promised(scenario, plan), scenario.checkers)
    ended = max(record.at for record in history.records if isinstance(record, Ended | Failed))
    run = Run(scenario.name, plan.seed or 0, plan, history, result, ended, process_time() - started)
    more = played.lag_ns, fleet.installation.folder, played.epoch_ns, fleet.is_nats_server
    return RealRun(run, (), tuple(played.notes), played.versions, *more)


def _check_playable(scenario: Scenario, plan: Plan, *, upgrades: bool) -> None:
    """Raise ``BadPlanError`` if nothing meaningful would be left of a run on real processes."""
    if scenario.guest is not None or scenario.name in _SIMULATED_ONLY:
        what = _SIMULATED_ONLY.get(scenario.name, "applications")
        raise BadPlanError(f"only the simulator can run {what}; run {scenario.name} without --start")
    if not any(isinstance(action, AddStream | Send | Ask | Meddle) for action in plan.clients or ()):
        raise BadPlanError("the plan creates no stream that real servers could be tested with; add `add_stream`")
    servers = len(plan.server_names) + (plan.setup or Setup()).leaf_nodes
    if servers > SERVERS_MAX:
        raise BadPlanError(f"the plan has {servers} servers, but --start runs at most {SERVERS_MAX}")
    if upgrades and not any(isinstance(fault, Upgrade) for fault in plan.faults):
        raise BadPlanError("--upgrade-to needs a plan with an `upgrade` fault, such as the scenario `upgrade`")


def _create_run_folder(keep: Path | None) -> Path:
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


def _play_plan(fleet: Fleet, plan: Plan, interrupted: threading.Event, *, ends_early: bool) -> _Played:
    """Start the servers, play the plan, and read the final state."""
    fleet.start_servers(Live(World(0), fleet.relay.poller, interrupted))  # The plan's clock starts afterwards.
    first, live = dict(fleet.versions), Live(fleet.world, fleet.relay.poller, interrupted)
    history = History(live)
    cluster = RealCluster(live, history, fleet, plan.clients or ())
    cast = tuple(fleet.all), client_names(plan.clients or ()), cluster.workload.consumers
    history.add(Began(plan.scenario, fleet.world.seed, *cast, plan=plan.as_data(), tags=plan.tags(), real=True))
    Nemesis(fleet.world, fleet.network, history, cluster, cluster.leaves).schedule_faults(plan)
    played = _Played(history, epoch_ns=live.epoch_ns)
    try:
        cluster.start_clients_and_monitoring()
        _run_fault_phase(live, history, fleet, plan)
        if ends_early:
            _run_until_settled(live, history, fleet, cluster)
        else:
            live.run_until(live.end - DRAIN_NS)
            cluster.workload.stop_publishers()
            live.run_until(live.end)
        cluster.stop_clients_and_monitoring()
        played.history, played.lag_ns = history.detached(), live.lag_ns
        played.notes = cluster.notes + _collect_warnings(live, fleet, cluster, plan)
        _record_final_state(live, played, fleet, cluster)
    except BadInputError:
        raise
    except (ValueError, msgspec.DecodeError) as error:
        played.history.add(Failed(live.now, "server", (f"a client could not parse a response: {error}",)))
    for name, version in fleet.versions.items():
        played.versions[name] = version if first.get(name, version) == version else f"{first[name]} to {version}"
    return played


def _run_fault_phase(live: Live, history: History, fleet: Fleet, plan: Plan) -> None:
    """Run the fault phase, and set the time at which the recovery phase ends.

    A simulated server starts instantly. A real one does not, so the recovery phase begins when every server listens.
    """
    heal, live.end = plan.heal_ms * MILLISECOND, plan.end_ms * MILLISECOND
    live.run_until(heal + 1)
    history.records[:] = [record for record in history.records if not isinstance(record, Quieted)]
    fleet.await_listening(live)
    history.add(Quieted(live.now))
    live.end += live.now - heal


def _run_until_settled(live: Live, history: History, fleet: Fleet, cluster: RealCluster) -> None:
    """Run the recovery phase until the cluster has served its clients and its replicas agree, or until its end."""
    workload = cluster.workload
    origins = {each.stream: each.mirror or each.sources[0] for each in workload.streams if each.mirror or each.sources}

    def wait_for(condition: Callable[[], bool], deadline: Nanos) -> None:
        streak = 0
        while streak < _STABLE_SAMPLES and live.now < deadline:
            live.run_until(min(live.now + SECOND, deadline))
            streak = streak + 1 if condition() else 0

    def is_idle() -> bool:
        is_busy = has_open_requests(history) or workload.describe_unfinished_setup()
        return not is_busy and has_converged(fleet.fetch_jsz_pages(live), workload.consumers, origins)

    wait_for(lambda: has_all_leaders_and_replicas(fleet.fetch_jsz_pages(live)), live.end - 2 * DRAIN_NS)
    workload.stop_publishers()
    wait_for(is_idle, live.end)


def _collect_warnings(live: Live, fleet: Fleet, cluster: RealCluster, plan: Plan) -> list[str]:
    notes = [f"the request {request} never succeeded: {error}" for request, error in cluster.refusals.items() if error]
    awaited = {fault.cue for fault in plan.faults if isinstance(fault, Ambush)}
    notes += [
        f"the ambush for `{cue}` never fired, because the proxy did not see that event"
        for cue in sorted(awaited - fleet.cues.seen)
    ]
    if fleet.is_cluster and not fleet.relay.identified:
        notes.append("no route handshake contained a server_name, so network faults did not affect the routes")
    if not cluster.monitor.streams:
        notes.append("the servers have no /jsz page, so faults for the leader hit the first running server")
    if live.lag_ns > LAG_NS:
        notes.append(
            f"this process stalled for {seconds(live.lag_ns)}, so a missed deadline may be the machine's fault"
        )
    return notes


def _add_fault_or_upgrade_details(record: Record, setup: Setup, cluster: RealCluster) -> Record:
    """Add the damaged files to a fault's record, or replace an upgrade's release with the option that named it."""
    if not isinstance(record, Marked) or record.mark is not Mark.STRUCK:
        return record
    if not record.detail.startswith("becomes "):
        return msgspec.structs.replace(record, files=tuple(cluster.file_changes.pop((record.at, record.server), ())))
    option = "--start" if record.detail == f"becomes {setup.release}" else "--upgrade-to"
    return msgspec.structs.replace(record, detail=f"becomes given by {option}")


def _record_final_state(live: Live, played: _Played, fleet: Fleet, cluster: RealCluster) -> None:
    end, history, streams = live.now, played.history, cluster.workload.streams
    undone, final_state = cluster.workload.describe_unfinished_setup(), FinalState(live, fleet, end)
    records = final_state.collect_records(added.stream for added in streams)
    for added in streams if records else ():
        if added.mirror or added.sources:
            history.add(Copies(end, added.stream, added.mirror or added.sources[0], bool(added.mirror)))
    history.records[:] = [
        *(_add_fault_or_upgrade_details(record, fleet.setup, cluster) for record in history.records),
        *records,
    ]
    played.notes += final_state.notes
    if undone:
        history.add(Failed(end, "clients", tuple(undone)))
    history.add(Ended(end, 0, 0))
