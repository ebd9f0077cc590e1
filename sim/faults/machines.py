"""Machines come and go: one with a new name and an empty disk joins a cluster that runs, another leaves it for good."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, final

from refjs.cluster.roster import STATUS_INTERVAL
from refjs.errors import table
from refjs.types.units import MILLISECOND
from sim.faults.targets import LEADER, FaultBase, FaultContext, Heal, Host, Operation, Reply, ignore, nothing
from sim.histories.records import Mark, Outcome
from sim.limits import Millis
from sim.world.disk import Fate
from sim.world.server import ProcessState

_AGAIN_MS: Final = 250
"""After how long an operator asks again, or looks again."""
_KNOWN_MS: Final = STATUS_INTERVAL // MILLISECOND + _AGAIN_MS
"""After how long all servers have heard that one retires."""


@final
class Grow(Operation, tag="grow", frozen=True):
    """A server with the next free name and an empty disk joins the cluster, and stays.

    Of three servers the next is ``n4``; later faults may name it.
    """

    def words(self) -> str:
        return "a new server joins"

    def inject(self, context: FaultContext) -> Heal:
        _join(context, "")
        return nothing


@final
class Replace(Operation, tag="replace", frozen=True):
    """The machine dies for good; in the end one with the next free name and an empty disk joins in its place.

    The operator removes the old one from the cluster (``SERVER.REMOVE``), and asks until that is granted.  Where most
    servers are gone, those that are left are let agree alone first (``META.RESCUE``).
    """

    target: str = LEADER
    remove_ms: Millis = 1000
    """How long after its death the operator begins with that, at the latest when everything is mended."""

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"{self.target} fails permanently, is removed {self.remove_ms / 1000:.3f} s later, and is replaced"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve([self.target])
        for host in hosts:
            context.cut_power(host, Fate.LOST, self)
            _give_up(context, host)
            context.after_ms_or_heal(self.remove_ms, _Removal(context, host.name).ask)

        def heal() -> None:
            for host in hosts:
                _join(context, host.name)

        return heal


@final
class Decommission(Operation, tag="decommission", frozen=True):
    """A server is replaced as planned: one with the next free name joins, and the old one retires as a lame duck.

    Its streams are taken to others (``SERVER.EVACUATE``); when it keeps none it is stopped for good, and removed.
    Where that has not come about in the end, it is restarted, and both stay.
    """

    target: str = LEADER

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"a new server joins, and {self.target} is evacuated, stopped and removed"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve([self.target])
        return _Evacuation(context, self, hosts[0]).give_in if hosts else nothing


def max_joining(faults: Iterable[FaultBase]) -> int:
    """Return how many servers join at most."""
    return sum(isinstance(fault, Grow | Replace | Decommission) for fault in faults)


def _join(context: FaultContext, instead_of: str) -> Host:
    host = context.cluster.add_server(instead_of)
    host.step_ns = context.step_ns
    context.history.mark(Mark.JOINED, host.name, detail=instead_of and f"in the place of {instead_of}")
    context.start(host)
    return host


def _give_up(context: FaultContext, host: Host) -> None:
    """Count no more on a server that is down: the fault that has ended it never lets it start."""
    context.cluster.give_up(host.name)
    context.history.mark(Mark.GONE, host.name)


@final
class _Removal:
    """The operator at work on a server that is gone and still a member; that goes on after the heal."""

    def __init__(self, context: FaultContext, server: str) -> None:
        self._context = context
        self._server = server

    def ask(self) -> None:
        """Ask for the removal."""
        cluster = self._context.cluster
        quorum = cluster.quorum_left()
        if quorum:
            self._context.history.mark(Mark.STRUCK, detail=f"rescued with a quorum of {quorum}")
            cluster.ask("META.RESCUE", {"quorum_needed": quorum}, ignore)
        cluster.ask("SERVER.REMOVE", {"peer": self._server}, self._heard)

    def _heard(self, reply: Reply) -> None:
        """Go on where it is not done; who is called no member may be one again, as long as that is not committed."""
        members = self._context.cluster.members().everybody()
        is_unknown = reply.error == table.CLUSTER_SERVER_NOT_MEMBER.text
        if reply.outcome is Outcome.OK or (is_unknown and members and self._server not in members):
            self._context.history.mark(Mark.REMOVED, self._server)
        else:
            self._context.world.after(_AGAIN_MS * MILLISECOND, self.ask)


@final
class _Evacuation:
    """The operator at work on a server that is to go as planned."""

    def __init__(self, context: FaultContext, fault: FaultBase, old: Host) -> None:
        self._context = context
        self._fault = fault
        self._old = old
        self._new = _join(context, old.name)
        self._retired_ms = 0
        """For how long the old server is known to have been a lame duck."""
        self._is_over = False
        context.record_injected([old], "emptied")
        self._look()

    def _look(self) -> None:
        """Take the next step that can be taken."""
        context, cluster, old = self._context, self._context.cluster, self._old
        if self._is_over or not context.resolve([old.name]):
            return
        members = cluster.members()
        is_whole = self._new.name in members.voters and len(context.resolve(members.voters)) == len(members.voters)
        if is_whole and cluster.keeps(old.name):
            cluster.ask("SERVER.EVACUATE", {"peer": old.name}, ignore)
        elif is_whole and self._retired_ms >= _KNOWN_MS:
            self._stop()
            return
        if old.life is ProcessState.RUNNING:
            context.deployment.retire(old.name)
        self._retired_ms = self._retired_ms + _AGAIN_MS if old.life is ProcessState.RUNNING else 0
        context.after_ms(_AGAIN_MS, self._look)

    def _stop(self) -> None:
        self._is_over = True
        self._context.record_healed([self._old], "emptied")
        self._context.kill(self._old, self._fault)
        _give_up(self._context, self._old)
        _Removal(self._context, self._old.name).ask()

    def give_in(self) -> None:
        """Let the old server serve on, where it has not gone."""
        if not self._is_over:
            self._is_over = True
            hosts = self._context.resolve([self._old.name])
            self._context.record_healed([self._old], "emptied")
            for host in hosts:
                self._context.kill(host, self._fault)
            self._context.bring_back(hosts, self._fault)
