"""Faults that kill, pause, slow down, restart or reconfigure servers, or cut their power."""

from dataclasses import replace
from functools import partial
from typing import final

from refjs.core.types.units import MICROSECOND, Nanos
from refjs.support.release_names import describe_release
from refjs.support.wording import format_count, join_with_and
from sim.faults.targets import LEADER, FaultBase, FaultContext, Heal, Held, Host, Targets
from sim.histories.records import Mark
from sim.limits import Millis, Number, PositiveMillis
from sim.world.disk import Fate
from sim.world.releases import settle_release
from sim.world.server import ProcessState
from sim.world.settings import AccountSettings, NewKey, ServerSettings


@final
class Kill(FaultBase, tag="kill", frozen=True):
    """The server process is killed, and restarts when the fault ends. All written data stays on disk."""

    target: str = LEADER

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"{self.target} is killed"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve([self.target])
        for host in hosts:
            context.kill(host, self)
        reconnect = context.disconnect_clients_at([self.target])

        def heal() -> None:
            reconnect()
            context.bring_back(hosts, self)

        return heal


@final
class PowerFailure(FaultBase, tag="power_failure", frozen=True):
    """The target servers lose power simultaneously, and restart when the fault ends.

    ``fate`` determines which unsynced writes survive: none (``lost``), a random number of the oldest (``partly_kept``),
    or those and a part of the next write (``torn``). If ``writes`` is n, each server loses power in the middle of its
    n-th write after the fault starts. A server that performs fewer writes keeps running.
    """

    targets: Targets = (LEADER,)
    fate: Fate = Fate.LOST
    writes: Number = 0

    def servers(self) -> tuple[str, ...]:
        return self.targets

    def words(self) -> str:
        when = f" during write {self.writes}" if self.writes else ""
        loses = "loses" if len(self.targets) == 1 else "lose"
        return (
            f"{join_with_and(self.targets)} {loses} power{when}, and unsynced writes are {self.fate.replace('_', ' ')}"
        )

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve(self.targets)
        for host in hosts:
            cut = partial(context.cut_power, host, self.fate, self)
            if self.writes:
                host.cut_in_write(self.writes - 1, cut)
            else:
                cut()
        return partial(self._restart_servers, context, hosts, context.disconnect_clients_at(self.targets))

    def _restart_servers(self, context: FaultContext, hosts: list[Host], reconnect: Heal) -> None:
        reconnect()
        for host in hosts:
            host.disk.left = -1
        context.bring_back(hosts, self)


@final
class Pause(FaultBase, tag="pause", frozen=True):
    """The server process is suspended, as if by SIGSTOP, and resumes when the fault ends.

    Incoming messages are queued during the pause. If ``deaf`` is true, the other servers drop their connections to the
    paused server, and their messages are lost.
    """

    target: str = LEADER
    deaf: bool = False

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"{self.target} is paused" + (" and its connections are dropped" if self.deaf else "")

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve([self.target])
        for host in hosts:
            if host.life is ProcessState.RUNNING:
                context.history.mark(Mark.PAUSED, host.name)
            host.pause()
            context.hold(Held.PAUSED, host, self)
        pairs = context.links_of(hosts) if self.deaf else []
        context.network.cut(pairs)

        def heal() -> None:
            context.network.heal(pairs)
            _resume_servers(context, context.release(Held.PAUSED, hosts, self))

        return heal


@final
class SlowProcess(FaultBase, tag="slow_process", frozen=True):
    """The server is starved of CPU, so each event takes an extra ``step_us`` and later events queue up."""

    target: str = LEADER
    step_us: Millis = 5000

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"{self.target} takes {self.step_us} µs per event"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve([self.target])
        context.record_injected(hosts, "slow")
        step_ns = context.step_ns + self.step_us * MICROSECOND
        heals = [
            context.impose(
                f"pace of {host.name}",
                partial(_set_event_processing_time, host, step_ns),
                partial(_set_event_processing_time, host, context.step_ns),
            )
            for host in hosts
        ]

        def heal() -> None:
            for restore in heals:
                restore()
            context.record_healed(hosts, "slow")

        return heal


@final
class RollingRestart(FaultBase, tag="rolling_restart", frozen=True):
    """The target servers restart one at a time, and each stays down for ``down_ms``.

    If ``power`` is true, the servers lose power instead of being killed. The restarts are spread evenly over
    ``lasting_ms`` and do not wait for the previous server to return.
    """

    targets: Targets
    down_ms: PositiveMillis = 1000
    power: bool = False

    def servers(self) -> tuple[str, ...]:
        return self.targets

    def words(self) -> str:
        how = "power failure" if self.power else "restart"
        return f"rolling {how} of {join_with_and(self.targets)}, each down for {self.down_ms / 1000:.3f} s"

    def inject(self, context: FaultContext) -> Heal:
        hosts = [host for target in self.targets for host in context.resolve([target])]
        for number, host in enumerate(hosts):
            context.after_ms(number * (self.lasting_ms // len(hosts)), partial(self._restart_server, context, host))
        return partial(context.bring_back, hosts, self)

    def _restart_server(self, context: FaultContext, host: Host) -> None:
        if self.power:
            context.cut_power(host, Fate.LOST, self)
        else:
            context.kill(host, self)
        context.after_ms(self.down_ms, partial(context.bring_back, [host], self))


@final
class Upgrade(FaultBase, tag="upgrade", frozen=True):
    """The target servers are upgraded to ``release`` one at a time, each with ``down_ms`` of downtime.

    The upgrade is permanent. If only some servers are targeted, the cluster runs mixed versions for the rest of the
    run.
    """

    targets: Targets
    release: str = ""
    """Required: a nats-server release or line, such as ``2.12.8`` or ``2.14``, or ``refjs``."""
    down_ms: PositiveMillis = 1000
    profile: str | None = None

    def __post_init__(self) -> None:
        settle_release(self, self.release, self.profile)
        if not self.release:
            raise ValueError("missing field `release`")

    def servers(self) -> tuple[str, ...]:
        return self.targets

    def words(self) -> str:
        return f"rolling upgrade of {join_with_and(self.targets)} to {describe_release(self.release)}"

    def inject(self, context: FaultContext) -> Heal:
        hosts = [host for target in self.targets for host in context.resolve([target])]
        for number, host in enumerate(hosts):
            context.after_ms(
                number * self.lasting_ms // len(hosts), partial(self._restart_with_new_release, context, host)
            )
        return partial(context.bring_back, hosts, self)

    def _restart_with_new_release(self, context: FaultContext, host: Host) -> None:
        context.kill(host, self)
        context.record_injected([host], f"becomes {self.release}")
        context.find_owner(host).reinstall(host.name, self.release)
        context.after_ms(self.down_ms, partial(context.bring_back, [host], self))


@final
class Reconfigure(FaultBase, tag="reconfigure", frozen=True):
    """The target servers restart with a new configuration that limits file storage to ``max_storage`` bytes.

    When the fault ends, the servers restart with their original configuration. Each restart takes ``down_ms``. A field
    that is 0 or empty leaves the original setting unchanged.
    """

    targets: Targets = (LEADER,)
    max_storage: Number = 100_000
    down_ms: PositiveMillis = 500
    max_memory: Number = 0
    """The limit for memory storage, in bytes."""
    tags: tuple[str, ...] = ()
    """Additional server tags, such as ``!jetstream``, which prevents new streams from being placed on the server."""
    sync_interval_ms: Millis = 0
    """The ``sync_interval`` of a server that imitates nats-server. A standalone refjs server uses this interval for its
    periodic fsync, which also reclaims disk space, but does not leave ``sync_interval: always``.
    """

    def servers(self) -> tuple[str, ...]:
        return self.targets

    def words(self) -> str:
        return f"restart of {join_with_and(self.targets)} with {self._describe_settings()}"

    def _describe_settings(self) -> str:
        """Describe the settings. The text is recorded in histories, so changing it would change fingerprints."""
        noun = "tags" if len(self.tags) > 1 else "tag"
        said = (
            (self.max_storage, f"room for {self.max_storage:,} bytes"),
            (self.max_memory, f"memory for {self.max_memory:,} bytes"),
            (len(self.tags), f"the {noun} {', '.join(self.tags)}"),
            (self.sync_interval_ms, f"a sync every {self.sync_interval_ms} ms"),
        )
        return join_with_and([words for is_set, words in said if is_set] or ["the same configuration"])

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve(self.targets)
        settings = ServerSettings(self.max_storage, self.max_memory, self.tags, self.sync_interval_ms)
        for host in hosts:
            self._restart_with_settings(context, host, settings, self._describe_settings())

        def heal() -> None:
            for host in hosts:
                self._restart_with_settings(context, host, ServerSettings(), "all the room it had")

        return heal

    def _restart_with_settings(self, context: FaultContext, host: Host, settings: ServerSettings, detail: str) -> None:
        context.kill(host, self)
        context.record_injected([host], detail)
        context.find_owner(host).configure(host.name, settings)
        context.after_ms(self.down_ms, partial(context.bring_back, [host], self))


@final
class Rekey(FaultBase, tag="rekey", frozen=True):
    """The target servers are stopped, and restart with a new encryption key when the fault ends.

    Each server re-encrypts its store and keeps the new key. If ``writes`` is n, the power fails during the n-th write
    of the startup, and the server starts again.
    """

    targets: Targets = (LEADER,)
    writes: Number = 0

    def servers(self) -> tuple[str, ...]:
        return self.targets

    def words(self) -> str:
        cut = f", and a power failure during write {self.writes} of startup" if self.writes else ""
        return f"restart of {join_with_and(self.targets)} with a new encryption key{cut}"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve(self.targets)
        for host in hosts:
            context.kill(host, self)
            context.find_owner(host).configure(host.name, NewKey())
        context.record_injected(hosts, "a new key")
        return partial(self._restart_hosts_with_power_cut, context, hosts)

    def _restart_hosts_with_power_cut(self, context: FaultContext, hosts: list[Host]) -> None:
        for host in hosts if self.writes else ():
            host.cut_in_write(self.writes - 1, partial(context.cut_power, host, Fate.TORN, self))
            context.bring_back([host], self)
            host.disk.left = -1
        context.bring_back(hosts, self)


@final
class Quota(FaultBase, tag="quota", frozen=True):
    """The clients' account has JetStream limits until the fault ends. A limit of 0 means unlimited.

    The servers apply the limits by reloading their configuration. If ``restart`` is true, the servers are killed and
    restarted immediately instead.
    """

    max_bytes: Number = 10_000
    """The account's limit for file storage and for memory storage."""
    max_streams: Number = 0
    max_consumers: Number = 0
    restart: bool = False
    off: tuple[str, ...] = ()
    """The servers on which JetStream is disabled for the account, so that the account's streams are offline on them."""

    def servers(self) -> tuple[str, ...]:
        return self.off

    def needs_accounts(self) -> bool:
        return True

    def words(self) -> str:
        return f"the account has {self._describe_limits()}, applied by a {'restart' if self.restart else 'reload'}"

    def _describe_limits(self) -> str:
        """Describe the limits. The text is recorded in histories, so changing it would change fingerprints."""
        limits = (self.max_bytes, "byte"), (self.max_streams, "stream"), (self.max_consumers, "consumer")
        said = [format_count(most, what) for most, what in limits if most]
        room = f"room for {join_with_and(said)}" if said else "no limits"
        return f"{room}, and no JetStream on {join_with_and(self.off)}" if self.off else room

    def inject(self, context: FaultContext) -> Heal:
        limits = AccountSettings(self.max_bytes, self.max_streams, self.max_consumers)
        detail = f"account with {self._describe_limits()}"
        context.history.mark(Mark.STRUCK, detail=detail)
        change = partial(self._apply_account_limits, context, limits, self.off)
        lift = context.impose("quota", change, partial(self._apply_account_limits, context, AccountSettings()))

        def heal() -> None:
            lift()
            context.history.mark(Mark.MENDED, detail=detail)

        return heal

    def _apply_account_limits(self, context: FaultContext, limits: AccountSettings, off: tuple[str, ...] = ()) -> None:
        restarted = list(context.deployment.hosts) if self.restart else []
        for host in restarted:
            context.kill(host, self)
        without = context.resolve(off)
        for host in context.deployment.hosts:
            context.deployment.configure(host.name, replace(limits, has_jetstream=host not in without))
        context.bring_back(restarted, self)


@final
class LameDuck(FaultBase, tag="lame_duck", frozen=True):
    """The server enters lame duck mode, gives up its clients and leadership, and stops after ``grace_ms``.

    The server restarts when the fault ends.
    """

    target: str = LEADER
    grace_ms: Millis = 2000

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"{self.target} enters lame duck mode and stops {self.grace_ms / 1000:.3f} s later"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve([self.target])
        context.record_injected(hosts, "lame duck")
        for host in hosts:
            if host.life is ProcessState.RUNNING:
                context.find_owner(host).retire(host.name)
            if self.grace_ms < self.lasting_ms:  # Otherwise healing stops the server, and no later kill is allowed.
                context.after_ms(self.grace_ms, partial(context.kill, host, self))

        def heal() -> None:
            for host in hosts:
                context.kill(host, self)  # The server restarts even if the fault is healed early.
            context.record_healed(hosts, "lame duck")
            context.bring_back(hosts, self)

        return heal


def _set_event_processing_time(host: Host, step_ns: Nanos) -> None:
    host.step_ns = step_ns


def _resume_servers(context: FaultContext, hosts: list[Host]) -> None:
    for host in hosts:
        if host.life is ProcessState.PAUSED:
            context.history.mark(Mark.RESUMED, host.name)
            host.resume()
