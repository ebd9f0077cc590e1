"""A deployment of one standalone server, which has the default settings unless the plan sets a ``sync_interval``.

Every acknowledged write must survive a power failure at any point, even in the middle of a disk write (see
docs/run-the-server/durability.md).
"""

from collections.abc import Sequence
from typing import Final, assert_never, final

from refjs.core.broker.broker import Broker
from refjs.core.engine.announcement import Announcement
from refjs.core.engine.events import (
    Announced,
    CheckPassword,
    CloseConnection,
    DeadlineReached,
    DiskSynced,
    Effect,
    Event,
    ReadingChanged,
    Received,
    Reload,
    Send,
    Stopping,
    SyncDisk,
)
from refjs.core.engine.fsync_gate import FsyncGate
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.types.config import PersistMode, StorageKind
from refjs.core.types.log_line import LogLine
from refjs.core.types.rng import Rng
from refjs.core.types.units import Nanos
from sim.checkers.online.durable_replies import DurableReplies
from sim.checkers.online.leaks import record_file_and_object_leaks
from sim.checkers.online.replica_audit import Auditor, Promises, Store, open_stream_copy, required_durable_state
from sim.checkers.reference.judge import ReferenceJudge
from sim.deployments import final_state
from sim.deployments.configuration import Configuration
from sim.deployments.deployment import Port, Served
from sim.deployments.long_work import list_long_work_cues
from sim.deployments.profiles import SAFE, ServerProfiles
from sim.histories.history import History
from sim.plans.actions import Action
from sim.plans.plan import BadPlanError
from sim.world.clock import Clock
from sim.world.disk import SimDisk
from sim.world.network import MILLION, Network
from sim.world.server import Machine, ProcessState, Server
from sim.world.settings import Settings, TraceSettings
from sim.world.setup import Setup
from sim.world.world import NEVER, World

_FIRST_AUDIT: Final = 16
"""The number of steps after startup at which the data on disk is first compared with the state in memory.

The disk is checked again each time the number of steps doubles.
"""


@final
class _Machine(Machine[Event]):
    """Runs a standalone broker on a simulated server."""

    def __init__(self, server: Server[Event], rng: Rng, auditor: Auditor, setup: Setup, *, sync_always: bool) -> None:
        self._auditor = auditor
        self.judge = ReferenceJudge(auditor, server.disk)
        self._lagged = 0
        self._settled = 0
        """The number of durable writes when the streams were last inspected."""
        self._steps = 0
        """The number of steps since the server started."""
        self._last_promises: dict[str, Promises] = {}
        """For each stream, the state that had been confirmed to clients when the stream was last inspected."""
        self._sync_always = sync_always
        self.port = Port(server)
        self.configuration = Configuration(setup)
        self.profiles = ServerProfiles(setup, SAFE)
        self._store = Store(server.name, server.disk, self.configuration.keys)
        self._replies = DurableReplies(auditor, self._store)
        self.broker: Broker | None = None
        self._server = server
        self._rng = rng

    def boot(self, now: Nanos) -> None:
        self.port.open()
        self._steps, self._last_promises = 0, {}
        self._replies = DurableReplies(self._auditor, self._store)
        self.configuration.defers_fsync = not self._sync_always or self._server.disk.is_lax
        options = self.configuration.build_broker_options(self.configuration.build_server_options(self._server.name))
        options.resumes_copying_slowly = self.profiles[self._server.name].resumes_copying_slowly
        files = self._server.disk.files("streams/") if self._auditor.is_on else {}
        self.broker = Broker(options, now=now, seed=self._rng.next64(), disk=self._store.disk, keys=self._store.keys)
        if self._auditor.is_on:
            self.judge.watch(self.broker, lambda host: open_stream_copy(files, self._store.keys, host))

    def step(self, event: Event, now: Nanos) -> None:
        assert self.broker is not None
        effects = self.broker.step(event, now)
        if self._auditor.is_on:
            self._audit_step(self.broker, event, effects)
        for effect in effects:
            self._perform_effect(effect)
        if self.broker.engine.paused:
            for cue in list_long_work_cues(self.broker):
                self._server.emit_cue(cue)
        self.port.finish_turn()

    def _audit_step(self, broker: Broker, event: Event, effects: list[Effect]) -> None:
        disk = self._server.disk
        self._steps += 1
        self.judge.start_models(broker)
        if self._sync_always and disk.is_healthy and not disk.is_lax and not disk.full:
            sent = [each.data for each in effects if isinstance(each, Send)]
            self._replies.check_turn(self.stream_hosts(), event.operations if isinstance(event, Received) else [], sent)
            self._check_durable_if_no_fsync_awaited(effects, broker.engine.router.fsyncs)
        for host in self.stream_hosts() if disk.is_healthy else []:
            if not host.pause.is_on:
                self._auditor.check_invariants_if_due(self._server.name, host.assignment.group, host.replica)
        if self._steps >= _FIRST_AUDIT and self._steps.bit_count() == 1:
            self.check_disk_recovery()

    def prepare_shutdown(self, now: Nanos) -> None:
        self.step(Stopping(), now)

    def check_disk_recovery(self) -> None:
        """Compare each file-backed stream with the state that a restart would recover from disk."""
        if self._server.disk.is_healthy and not self._server.disk.full:
            for host in self._file_stream_hosts():
                if not host.pause.is_on:
                    self._auditor.check_standalone_recovery(self._store, host)

    def _check_durable_if_no_fsync_awaited(self, effects: list[Effect], fsyncs: FsyncGate) -> None:
        """Check that all stream changes are durable, reported or not, if the server responds and awaits no fsync.

        The check is expensive, and the deliveries that follow an fsync leave some writes unsynced. The first step after
        an fsync is therefore checked only occasionally.
        """
        disk = self._server.disk
        lags = disk.durable_writes < disk.written
        if fsyncs.needed > fsyncs.synced or (lags and not any(isinstance(each, Send) for each in effects)):
            return
        settled, self._settled = self._settled, disk.durable_writes
        for host in self._file_stream_hosts():
            group, promises = host.assignment.group, required_durable_state(host.replica)
            is_async = host.replica.stream.config.persist_mode is PersistMode.ASYNC  # The user has waived the fsync.
            if promises != self._last_promises.get(group) and not is_async:
                self._last_promises[group] = promises
                self._lagged += lags
                if lags and (disk.durable_writes == settled or self._lagged.bit_count() == 1):
                    self._auditor.check_power_loss_durability(self._store, host, promises)

    def stream_hosts(self) -> list[StreamHost]:
        """Return the ``StreamHost`` object of every stream on the server."""
        jetstream = None if self.broker is None else self.broker.jetstream
        return [] if jetstream is None else [h for each in jetstream.streams.values() for h in each.hosts.values()]

    def _file_stream_hosts(self) -> list[StreamHost]:
        return [host for host in self.stream_hosts() if host.replica.stream.config.storage is StorageKind.FILE]

    def next_deadline(self) -> Nanos:
        deadline = None if self.broker is None else self.broker.next_deadline()
        return NEVER if deadline is None else deadline

    def deadline(self) -> Event:
        return DeadlineReached()

    def _perform_effect(self, effect: Effect) -> None:
        match effect:
            case Send():
                self.port.send(effect.conn, effect.data)
            case SyncDisk():
                self._server.disk.sync(self._server.receiver(DiskSynced(effect.ticket)))
            case CloseConnection():
                self.port.close_connection(effect.conn)
            case ReadingChanged():
                self.port.change_reading(effect)
            case Reload() | CheckPassword():
                raise AssertionError("a simulated server must not request a reload or an asynchronous password check")
            case LogLine():
                pass
            case _:
                assert_never(effect)

    def stopped(self, *, power: bool) -> None:
        self.port.drop_all_connections(power=power)
        self.broker = None

    def next_random_number(self) -> int:
        """Return the server's next random number, which is used to detect nondeterminism."""
        return self._rng.below(MILLION)


@final
class StandaloneServer(Served):
    """A deployment that consists of one standalone server."""

    def __init__(  # noqa: PLR0913 - the common deployment arguments plus its own options
        self,
        world: World,
        network: Network,
        history: History,
        setup: Setup,
        actions: tuple[Action, ...],
        *,
        sync_always: bool = True,
        leaf_node: str = "",
    ) -> None:
        """Build the only server of ``setup``, or the given one of its leaf nodes."""
        super().__init__(world, network, history, setup, actions)
        if setup.servers != 1 and not leaf_node:
            raise BadPlanError("this scenario runs one standalone server; set `servers: 1` in the plan's setup")
        name = leaf_node or setup.server_names[0]
        rng = world.stream(f"server {name}")
        self._server: Server[Event] = Server(world, name, clock=Clock(0, 0), disk=SimDisk(world, rng.split()))
        self.auditor = Auditor(history)
        if setup.sync_interval:
            sync_always = setup.sync_interval_ns == 0
        self._machine = _Machine(self._server, rng, self.auditor, setup, sync_always=sync_always)
        self._machine.configuration.plays_traces = self.plays_traces
        self._server.install(self._machine)
        self._server.disk.adopt(self._machine.profiles[name].disk_behaviour)

    @property
    def hosts(self) -> Sequence[Server[Event]]:
        """A list that contains the single server."""
        return [self._server]

    @property
    def is_standalone(self) -> bool:
        """Always true for this deployment."""
        return True

    def leader(self) -> str | None:
        """Return the server's name, or ``None`` if the server is down."""
        return None if self._machine.broker is None else self._server.name

    def step_down(self) -> None:
        """Do nothing, because a standalone server has no peers."""

    def reshape(self, members: tuple[str, ...]) -> None:
        """Do nothing, because a standalone server has no peers."""

    def retire(self, server: str) -> None:
        """Put the server into lame duck mode, as a signal from the operator would."""
        assert server == self._server.name
        self._server.receive(Announced(Announcement(lame_duck=True)))

    def configure(self, server: str, settings: Settings) -> None:
        """Change the configuration of the server."""
        assert server == self._server.name
        self._machine.profiles.configure(self._server.disk, settings)
        reloaded = self._machine.configuration.apply_settings(settings)
        if reloaded is not None:
            self._server.receive(reloaded)

    def set_up(self, settings: TraceSettings | None) -> None:
        self._machine.configuration.trace_settings = settings

    def compare_replicas(self) -> None:
        self._machine.check_disk_recovery()

    def reinstall(self, server: str, release: str) -> None:
        """Emulate the disk behaviour of another release. A standalone server ignores the release's Raft settings."""
        assert server == self._server.name
        self._machine.profiles.install(self._server.disk, release)
        self._machine.configuration.release = release

    def observe(self) -> None:
        """Record the server's final state, and check its invariants."""
        self._record_mirrors_and_sources()
        final_state.record_final_state(self.history, self._running_brokers(), lambda _server, _group: 0)
        if not self.auditor.is_on:
            return
        for broker in self._running_brokers().values():
            broker.check_invariants()
        self._machine.check_disk_recovery()
        if self._server.life is ProcessState.RUNNING:
            self._machine.judge.record_overdue_timers(self._server.now())
        self._machine.judge.record_totals()
        for host in self._machine.stream_hosts():
            self.auditor.compare_replica_states(self._server.name, host.assignment.group, 0, host.replica)
        for broker in self._running_brokers().values():
            record_file_and_object_leaks(
                self.history, self._server.name, self._server.disk, broker, self._machine.configuration.keys
            )

    def _client_port(self, server: str) -> Port:
        return self._machine.port

    def _running_brokers(self) -> dict[str, Broker]:
        return {} if self._machine.broker is None else {self._server.name: self._machine.broker}

    def unseed(self) -> int:
        """Return the server's next random number, which is used to detect nondeterminism."""
        return self._machine.next_random_number()
