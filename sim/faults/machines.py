"""Faults that add new, empty servers to a running cluster and remove servers permanently."""

from collections.abc import Iterable
from typing import Final, final

from refjs.core.cluster.routes.roster import STATUS_INTERVAL
from refjs.core.errors import table
from refjs.core.types.units import MILLISECOND
from sim.faults.targets import LEADER, FaultBase, FaultContext, Heal, Host, Operation, Reply, discard_reply, do_nothing
from sim.histories.records import Mark, Outcome
from sim.limits import Millis
from sim.world.disk import Fate
from sim.world.server import ProcessState

_AGAIN_MS: Final = 250
"""The interval at which the operator retries a request or polls the cluster."""
_KNOWN_MS: Final = STATUS_INTERVAL // MILLISECOND + _AGAIN_MS
"""The time that all servers need to learn that a server has entered lame duck mode."""


@final
class Grow(Operation, tag="grow", frozen=True):
    """A new server with an empty disk joins the cluster permanently.

    The new server takes the next free name, such as ``n4`` in a cluster of three. Later faults can target that name.
    """

    def words(self) -> str:
        return "a new server joins"

    def inject(self, context: FaultContext) -> Heal:
        _add_server(context, "")
        return do_nothing


@final
class Replace(Operation, tag="replace", frozen=True):
    """The server fails permanently. When the fault ends, an empty server with the next free name replaces it.

    The operator removes the failed server with ``SERVER.REMOVE``, retrying until the request succeeds. If a majority of
    the servers is gone, the operator first lowers the quorum with ``META.RESCUE``.
    """

    target: str = LEADER
    remove_ms: Millis = 1000
    """The delay between the failure and the removal request, which is sent by ``heal_ms`` at the latest."""

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"{self.target} fails permanently, is removed {self.remove_ms / 1000:.3f} s later, and is replaced"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve([self.target])
        for host in hosts:
            context.cut_power(host, Fate.LOST, self)
            _mark_server_gone(context, host)
            context.after_ms_or_heal(self.remove_ms, _Removal(context, host.name).request_server_removal)

        def heal() -> None:
            for host in hosts:
                _add_server(context, host.name)

        return heal


@final
class Decommission(Operation, tag="decommission", frozen=True):
    """A new server with the next free name joins, and the target server enters lame duck mode.

    The operator moves the target's streams to other servers with ``SERVER.EVACUATE``. Once the target holds no streams,
    it is stopped and removed from the cluster. If the evacuation has not finished when the fault ends, the target is
    restarted and both servers remain.
    """

    target: str = LEADER

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"a new server joins, and {self.target} is evacuated, stopped and removed"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve([self.target])
        return _Evacuation(context, self, hosts[0]).abort_and_restore_server if hosts else do_nothing


def max_added_servers(faults: Iterable[FaultBase]) -> int:
    """Return the maximum number of servers that the faults can add to the cluster."""
    return sum(isinstance(fault, Grow | Replace | Decommission) for fault in faults)


def _add_server(context: FaultContext, instead_of: str) -> Host:
    host = context.cluster.add_server(instead_of)
    host.step_ns = context.step_ns
    context.limit_disk(host)
    context.history.mark(Mark.JOINED, host.name, detail=instead_of and f"in the place of {instead_of}")
    context.start(host)
    return host


def _mark_server_gone(context: FaultContext, host: Host) -> None:
    """Mark a stopped server as permanently gone, so that it is never restarted."""
    context.cluster.give_up(host.name)
    context.history.mark(Mark.GONE, host.name)


@final
class _Removal:
    """Removes a permanently failed server from the cluster, and keeps retrying even after faults are healed."""

    def __init__(self, context: FaultContext, server: str) -> None:
        self._context = context
        self._server = server

    def request_server_removal(self) -> None:
        """Request the server's removal, and rescue the meta group first if it has lost its quorum."""
        cluster = self._context.cluster
        quorum = cluster.quorum_left()
        if quorum:
            self._context.history.mark(Mark.STRUCK, detail=f"rescued with a quorum of {quorum}")
            cluster.ask("META.RESCUE", {"quorum_needed": quorum}, discard_reply)
        cluster.ask("SERVER.REMOVE", {"peer": self._server}, self._retry_unless_removed)

    def _retry_unless_removed(self, reply: Reply) -> None:
        """Retry the removal unless it has succeeded.

        A "not a member" error counts as success only after the removal is committed, because an uncommitted removal can
        be rolled back.
        """
        members = self._context.cluster.members().everybody()
        is_unknown = reply.error == table.CLUSTER_SERVER_NOT_MEMBER.text
        if reply.outcome is Outcome.OK or (is_unknown and members and self._server not in members):
            self._context.history.mark(Mark.REMOVED, self._server)
        else:
            self._context.world.after(_AGAIN_MS * MILLISECOND, self.request_server_removal)


@final
class _Evacuation:
    """Simulates an operator who decommissions a server."""

    def __init__(self, context: FaultContext, fault: FaultBase, old: Host) -> None:
        self._context = context
        self._fault = fault
        self._old = old
        self._new = _add_server(context, old.name)
        self._retired_ms = 0
        """How long the old server has continuously been in lame duck mode."""
        self._is_over = False
        context.record_injected([old], "emptied")
        self._poll_and_advance_evacuation()

    def _poll_and_advance_evacuation(self) -> None:
        """Poll the cluster and take the next possible step of the evacuation."""
        context, cluster, old = self._context, self._context.cluster, self._old
        if self._is_over or not context.resolve([old.name]):
            return
        members = cluster.members()
        is_whole = self._new.name in members.voters and len(context.resolve(members.voters)) == len(members.voters)
        if is_whole and cluster.keeps(old.name):
            cluster.ask("SERVER.EVACUATE", {"peer": old.name}, discard_reply)
        elif is_whole and self._retired_ms >= _KNOWN_MS:
            self._retire_server()
            return
        if old.life is ProcessState.RUNNING:
            context.deployment.retire(old.name)
        self._retired_ms = self._retired_ms + _AGAIN_MS if old.life is ProcessState.RUNNING else 0
        context.after_ms(_AGAIN_MS, self._poll_and_advance_evacuation)

    def _retire_server(self) -> None:
        self._is_over = True
        self._context.record_healed([self._old], "emptied")
        self._context.kill(self._old, self._fault)
        _mark_server_gone(self._context, self._old)
        _Removal(self._context, self._old.name).request_server_removal()

    def abort_and_restore_server(self) -> None:
        """Abandon an unfinished evacuation and return the old server to service."""
        if not self._is_over:
            self._is_over = True
            hosts = self._context.resolve([self._old.name])
            self._context.record_healed([self._old], "emptied")
            for host in hosts:
                self._context.kill(host, self._fault)
            self._context.bring_back(hosts, self._fault)
