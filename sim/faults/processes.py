"""What befalls processes and machines: they are killed, lose power, are paused, are slow, and are led away."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import final

from refjs.types.units import MICROSECOND, Nanos
from sim.faults.targets import LEADER, FaultBase, FaultContext, Heal, Held, Host, Targets
from sim.histories.records import Mark
from sim.limits import Millis, Number, PositiveMillis
from sim.wording import counted, listed
from sim.world.disk import Fate
from sim.world.releases import Release
from sim.world.server import ProcessState
from sim.world.settings import AccountSettings, NewKey, ServerSettings


@final
class Kill(FaultBase, tag="kill", frozen=True):
    """The process is killed, and started again afterwards; the disk keeps what was written."""

    target: str = LEADER

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"{self.target} is killed"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve([self.target])
        for host in hosts:
            context.kill(host, self)
        return partial(context.bring_back, hosts, self)


@final
class PowerFailure(FaultBase, tag="power_failure", frozen=True):
    """The machines lose power together, and what was not synced; they start again afterwards.

    With ``writes`` each loses it in the middle of that write from then on, or not at all where it writes less.
    """

    targets: Targets = (LEADER,)
    fate: Fate = Fate.LOST
    writes: Number = 0

    def servers(self) -> tuple[str, ...]:
        return self.targets

    def words(self) -> str:
        when = f" during write {self.writes}" if self.writes else ""
        loses = "loses" if len(self.targets) == 1 else "lose"
        return f"{listed(self.targets)} {loses} power{when}, and unsynced writes are {self.fate.replace('_', ' ')}"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve(self.targets)
        for host in hosts:
            cut = partial(context.cut_power, host, self.fate, self)
            if self.writes:
                host.cut_in_write(self.writes - 1, cut)
            else:
                cut()
        return partial(self._heal, context, hosts)

    def _heal(self, context: FaultContext, hosts: list[Host]) -> None:
        for host in hosts:
            host.disk.left = -1
        context.bring_back(hosts, self)


@final
class Pause(FaultBase, tag="pause", frozen=True):
    """The process is stopped as by SIGSTOP, and goes on afterwards.

    What arrives meanwhile waits for it; with ``deaf`` the other servers have given it up, and it is lost.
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
            _resume(context, context.release(Held.PAUSED, hosts, self))

        return heal


@final
class SlowProcess(FaultBase, tag="slow_process", frozen=True):
    """The process gets so little of its processor that each event takes ``step_us``; the others wait their turn."""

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
            context.impose(f"pace of {host.name}", partial(_pace, host, step_ns), partial(_pace, host, context.step_ns))
            for host in hosts
        ]

        def heal() -> None:
            for restore in heals:
                restore()
            context.record_healed(hosts, "slow")

        return heal


@final
class RollingRestart(FaultBase, tag="rolling_restart", frozen=True):
    """The servers are stopped and started one after the other, each down for ``down_ms``; with ``power`` unplugged.

    Each begins when its share of the whole time has come, whether the one before is back or not.
    """

    targets: Targets
    down_ms: PositiveMillis = 1000
    power: bool = False

    def servers(self) -> tuple[str, ...]:
        return self.targets

    def words(self) -> str:
        how = "power failure" if self.power else "restart"
        return f"rolling {how} of {listed(self.targets)}, each down for {self.down_ms / 1000:.3f} s"

    def inject(self, context: FaultContext) -> Heal:
        hosts = [host for target in self.targets for host in context.resolve([target])]
        for number, host in enumerate(hosts):
            context.after_ms(number * (self.lasting_ms // len(hosts)), partial(self._restart, context, host))
        return partial(context.bring_back, hosts, self)

    def _restart(self, context: FaultContext, host: Host) -> None:
        if self.power:
            context.cut_power(host, Fate.LOST, self)
        else:
            context.kill(host, self)
        context.after_ms(self.down_ms, partial(context.bring_back, [host], self))


@final
class Upgrade(FaultBase, tag="upgrade", frozen=True):
    """The servers are replaced one after the other by those of another release, each down for ``down_ms``.

    They stay what they have become: where not all are named, the cluster is a mixed one from then on.
    """

    targets: Targets
    profile: Release
    down_ms: PositiveMillis = 1000

    def servers(self) -> tuple[str, ...]:
        return self.targets

    def words(self) -> str:
        return f"rolling upgrade of {listed(self.targets)} to {self.profile}"

    def inject(self, context: FaultContext) -> Heal:
        hosts = [host for target in self.targets for host in context.resolve([target])]
        for number, host in enumerate(hosts):
            context.after_ms(number * self.lasting_ms // len(hosts), partial(self._replace, context, host))
        return partial(context.bring_back, hosts, self)

    def _replace(self, context: FaultContext, host: Host) -> None:
        context.kill(host, self)
        context.record_injected([host], f"becomes {self.profile}")
        context.deployment.reinstall(host.name, self.profile)
        context.after_ms(self.down_ms, partial(context.bring_back, [host], self))


@final
class Reconfigure(FaultBase, tag="reconfigure", frozen=True):
    """Servers are restarted with a configuration that leaves streams ``max_storage`` bytes, and later with their own.

    They are down for ``down_ms`` each time.  What is 0 or empty stays as it is in their own.
    """

    targets: Targets = (LEADER,)
    max_storage: Number = 100_000
    down_ms: PositiveMillis = 500
    max_memory: Number = 0
    """The same for streams in memory."""
    tags: tuple[str, ...] = ()
    """Those that they have beside their own, such as ``!jetstream``, which keeps new streams away."""
    sync_interval_ms: Millis = 0
    """How often a lone server syncs, and gives space back."""

    def servers(self) -> tuple[str, ...]:
        return self.targets

    def words(self) -> str:
        return f"restart of {listed(self.targets)} with {self._settings_in_words()}"

    def _settings_in_words(self) -> str:
        """Return text that is also recorded in the history, and so must not change."""
        said = (
            (self.max_storage, f"room for {self.max_storage:,} bytes"),
            (self.max_memory, f"memory for {self.max_memory:,} bytes"),
            (len(self.tags), f"the tag{'s' * (len(self.tags) > 1)} {', '.join(self.tags)}"),
            (self.sync_interval_ms, f"a sync every {self.sync_interval_ms} ms"),
        )
        return listed([words for is_set, words in said if is_set] or ["the same configuration"])

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve(self.targets)
        settings = ServerSettings(self.max_storage, self.max_memory, self.tags, self.sync_interval_ms)
        for host in hosts:
            self._restart(context, host, settings, self._settings_in_words())

        def heal() -> None:
            for host in hosts:
                self._restart(context, host, ServerSettings(), "all the room it had")

        return heal

    def _restart(self, context: FaultContext, host: Host, settings: ServerSettings, detail: str) -> None:
        context.kill(host, self)
        context.record_injected([host], detail)
        context.deployment.configure(host.name, settings)
        context.after_ms(self.down_ms, partial(context.bring_back, [host], self))


@final
class Rekey(FaultBase, tag="rekey", frozen=True):
    """Servers are stopped, and start with a new key for their stores, which they write anew; the key stays.

    With ``writes`` the power fails in that write of their start, and they start once more.
    """

    targets: Targets = (LEADER,)
    writes: Number = 0

    def servers(self) -> tuple[str, ...]:
        return self.targets

    def words(self) -> str:
        cut = f", and a power failure during write {self.writes} of startup" if self.writes else ""
        return f"restart of {listed(self.targets)} with a new encryption key{cut}"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve(self.targets)
        for host in hosts:
            context.kill(host, self)
            context.deployment.configure(host.name, NewKey())
        context.record_injected(hosts, "a new key")
        return partial(self._heal, context, hosts)

    def _heal(self, context: FaultContext, hosts: list[Host]) -> None:
        for host in hosts if self.writes else ():
            host.cut_in_write(self.writes - 1, partial(context.cut_power, host, Fate.TORN, self))
            context.bring_back([host], self)
            host.disk.left = -1
        context.bring_back(hosts, self)


@final
class Quota(FaultBase, tag="quota", frozen=True):
    """The account of the clients gets limits, and loses them afterwards; 0 is no limit.

    The servers reload their configuration; with ``restart`` they are killed for it, and start again at once.
    """

    max_bytes: Number = 10_000
    """What its streams may hold in files, and in memory."""
    max_streams: Number = 0
    max_consumers: Number = 0
    restart: bool = False
    off: tuple[str, ...] = ()
    """The servers on which the account has no JetStream at all meanwhile: its streams sleep there."""

    def servers(self) -> tuple[str, ...]:
        return self.off

    def needs_accounts(self) -> bool:
        return True

    def words(self) -> str:
        return f"the account has {self._limits_in_words()}, applied by a {'restart' if self.restart else 'reload'}"

    def _limits_in_words(self) -> str:
        """Return text that is also recorded in the history, and so must not change."""
        limits = (self.max_bytes, "byte"), (self.max_streams, "stream"), (self.max_consumers, "consumer")
        said = [counted(most, what) for most, what in limits if most]
        room = f"room for {listed(said)}" if said else "no limits"
        return f"{room}, and no JetStream on {listed(self.off)}" if self.off else room

    def inject(self, context: FaultContext) -> Heal:
        limits = AccountSettings(self.max_bytes, self.max_streams, self.max_consumers)
        detail = f"account with {self._limits_in_words()}"
        context.history.mark(Mark.STRUCK, detail=detail)
        change = partial(self._set, context, limits, self.off)
        lift = context.impose("quota", change, partial(self._set, context, AccountSettings()))

        def heal() -> None:
            lift()
            context.history.mark(Mark.MENDED, detail=detail)

        return heal

    def _set(self, context: FaultContext, limits: AccountSettings, off: tuple[str, ...] = ()) -> None:
        restarted = list(context.deployment.hosts) if self.restart else []
        for host in restarted:
            context.kill(host, self)
        without = context.resolve(off)
        for host in context.deployment.hosts:
            context.deployment.configure(host.name, replace(limits, has_jetstream=host not in without))
        context.bring_back(restarted, self)


@final
class LameDuck(FaultBase, tag="lame_duck", frozen=True):
    """A server is told to retire: it lets its clients and its leadership go, ends a little later, and comes back."""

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
                context.deployment.retire(host.name)
            if self.grace_ms < self.lasting_ms:  # else the mend ends it, and nothing may do so afterwards
                context.after_ms(self.grace_ms, partial(context.kill, host, self))

        def heal() -> None:
            for host in hosts:
                context.kill(host, self)  # a fault that is mended early still ends with a new process
            context.record_healed(hosts, "lame duck")
            context.bring_back(hosts, self)

        return heal


def _pace(host: Host, step_ns: Nanos) -> None:
    host.step_ns = step_ns


def _resume(context: FaultContext, hosts: list[Host]) -> None:
    for host in hosts:
        if host.life is ProcessState.PAUSED:
            context.history.mark(Mark.RESUMED, host.name)
            host.resume()
