"""The operations that start, list and end faults.

The faults that affect whole servers have the same names as in the simulator's plans
(docs/lists/plans.md).
"""

from functools import partial

from refjs.control.actions import Action
from refjs.control.fields import ControlError, Json, unknown_name_error
from refjs.control.member import Member
from refjs.control.rules import build_rule
from refjs.control.sandbox import Outage, Sandbox, leader_of, pause_members
from refjs.core.cluster.groups.logs import META
from refjs.core.engine.events import DeadlineReached
from refjs.core.types.config import Placement
from refjs.core.types.guarantee import Guarantee
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import Nanos


def _begin_outage(sandbox: Sandbox, outage: Outage, duration: Nanos | None) -> Json:
    identity = sandbox.begin_outage(outage, duration)
    lasting = "until heal" if duration is None else f"for {format_duration(duration)}"
    return {"id": identity, "text": [f"Fault {identity}: {outage} {lasting}"]}


# -- selecting servers ------------------------------------------------------------------------------------------------


def _find_raft_group(sandbox: Sandbox, stream: str | None) -> tuple[str, list[Member]]:
    """Return the name and the servers of a stream's Raft group, or of the metadata group."""
    if stream is None:
        return META, sandbox.members
    groups = sandbox.raft_groups_by_stream()
    if stream not in groups:
        raise unknown_name_error("stream", stream, groups)
    return groups[stream]


def _select_servers(sandbox: Sandbox, names: list[str], stream: str | None) -> list[Member]:
    """Return the servers that ``names`` refers to. Each ``follower`` selects a different server."""
    group, members = _find_raft_group(sandbox, stream)
    by_name, leader = {each.name: each for each in sandbox.members}, leader_of(members, group)
    chosen: list[Member] = []
    for name in names:
        if name in by_name or name == "all":
            chosen += members if name == "all" else [by_name[name]]
            continue
        if name not in ("leader", "follower"):
            raise unknown_name_error("target", name, [*by_name, "leader", "follower", "all"])
        fit = [each for each in members if (each is leader) == (name == "leader")]
        fit = [each for each in fit if name == "leader" or (each.is_up and each not in chosen)]
        if not fit:
            whose = "the metadata group" if stream is None else f"the stream {stream}"
            raise ControlError(f"{whose} has no {name} now; name one of {', '.join(by_name)} instead", 409)
        chosen.append(fit[0])
    return list(dict.fromkeys(chosen))


def _require_cluster(sandbox: Sandbox, fault: str) -> None:
    if len(sandbox.members) == 1:
        raise ControlError(f"{fault} needs a cluster; create one with the size 3", 409)


# -- the faults -------------------------------------------------------------------------------------------------------


def kill(sandbox: Sandbox, *, target: str, stream: str | None, duration: Nanos | None) -> Json:
    """Handle the operation ``kill``."""
    return _begin_outage(sandbox, sandbox.kill_members(_select_servers(sandbox, [target], stream)), duration)


def power_failure(sandbox: Sandbox, *, targets: list[str], stream: str | None, duration: Nanos | None) -> Json:
    """Handle the operation ``power_failure``."""
    members = _select_servers(sandbox, targets, stream)
    for member in members:
        member.kill()
        member.disk.discard_unsynced()
    js, is_standalone = members[0].server.options.js, len(sandbox.members) == 1
    if not js.sync_always and (not js.defers_fsync if is_standalone else len(members) > 1):
        sandbox.used_guarantees |= {Guarantee.SYNCED_ACKS} - {*sandbox.without}
    sandbox.recorder.record_power_failure([each.name for each in members])
    return _begin_outage(sandbox, Outage("power_failure", members, sandbox.restart_member_unless_killed), duration)


def pause(sandbox: Sandbox, *, target: str, stream: str | None, duration: Nanos | None) -> Json:
    """Handle the operation ``pause``."""
    return _begin_outage(sandbox, pause_members(_select_servers(sandbox, [target], stream)), duration)


def partition(sandbox: Sandbox, *, isolated: list[str], stream: str | None, duration: Nanos | None) -> Json:
    """Handle the operation ``partition``."""
    _require_cluster(sandbox, "a partition")
    members = _select_servers(sandbox, isolated, stream)
    if len(members) == len(sandbox.members):
        raise ControlError("a partition needs a server on each side; isolate fewer servers")
    return _begin_outage(sandbox, Outage("partition", members, sandbox.connect_routes), duration)


def disk_full(
    sandbox: Sandbox, *, target: str, stream: str | None, duration: Nanos | None, capacity: int | None
) -> Json:
    """Handle the operation ``disk_full``."""

    def free(member: Member) -> None:
        if sandbox.has_fault(member, "disk_full"):
            return
        jetstream = member.broker.jetstream
        has_failed = member.disk.is_full or not member.is_up or (jetstream is not None and jetstream.fault != "")
        member.disk.is_full, member.disk.capacity = False, -1
        member.broker.engine.logs.disk.refresh_free_space()  # The test clock may stand still until the next publish.
        if has_failed:
            member.kill()  # A failed write disables JetStream until a restart.
            sandbox.restart_member_unless_killed(member)

    members = _select_servers(sandbox, [target], stream)
    for member in members:
        if capacity is None:
            member.disk.is_full = True
        else:
            member.disk.capacity = capacity
        member.broker.engine.logs.disk.refresh_free_space()
    return _begin_outage(sandbox, Outage("disk_full", members, free), duration)


def slow_disk(
    sandbox: Sandbox, *, target: str, stream: str | None, duration: Nanos | None, sync: Nanos, write: Nanos
) -> Json:
    """Handle the operation ``slow_disk``."""

    def speed_up(member: Member) -> None:
        member.sync_time -= sync
        member.write_time -= write

    members = _select_servers(sandbox, [target], stream)
    for member in members:
        member.sync_time += sync
        member.write_time += write
    return _begin_outage(sandbox, Outage("slow_disk", members, speed_up), duration)


def hand_over(sandbox: Sandbox, *, stream: str | None, to: str | None) -> Json:
    """Handle the operation ``hand_over``."""
    _require_cluster(sandbox, "hand_over")
    group, members = _find_raft_group(sandbox, stream)
    [leader] = _select_servers(sandbox, ["leader"], stream)
    if to is not None and to not in [each.name for each in members]:
        raise unknown_name_error("replica", to, [each.name for each in members])
    if to != leader.name:
        if len(members) == 1 or not leader.is_running:
            why = "is the only replica" if len(members) == 1 else "is paused"
            raise ControlError(f"the leader {leader.name} cannot hand over, because it {why}", 409)
        refused = leader.broker.engine.cluster_view.hand_over(group, Placement(preferred=to or ""))
        if refused is not None:
            raise ControlError(f"the leader {leader.name} cannot hand over: {refused.text}", 409)
        leader.turn(DeadlineReached())
        sandbox.finish_replication()
    successor = leader_of(members, group)
    if successor is None or (successor is leader and to != leader.name):
        return {"leader": "", "text": [f"{leader.name} has begun to hand over, but a fault delays its successor."]}
    return {"leader": successor.name, "text": [f"The leader is now {successor.name}."]}


# -- adding rules, and listing and ending faults -----------------------------------------------------------------------


def add_rule(sandbox: Sandbox, **fields: object) -> Json:
    """Handle the operation ``fault``."""
    rule = build_rule(fields)
    if rule.action is Action.HAND_OVER:
        _require_cluster(sandbox, "hand_over")
    return sandbox.rules.add(rule)


def faults(sandbox: Sandbox) -> Json:
    """Handle the operation ``faults``."""
    return sandbox.rules.list_faults(sandbox.outages)


def heal(sandbox: Sandbox, *, id: int | None) -> Json:  # noqa: A002 - a request field
    """Handle the operation ``heal``."""
    return sandbox.rules.heal(id, {each: partial(sandbox.end_outage, each) for each in sandbox.outages})
