"""Generates random plans for real servers, from the parts of the simulator's generator.

Real servers cannot shorten their timeouts, so a plan has time for only a few faults. Those faults come in sequences
that leave the replicas unequal and then force an election. Every plan can be written as a standalone script.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias

from msgspec.structs import replace

from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, SECOND
from sim import faults as f
from sim.faults.machines import max_added_servers
from sim.plans import actions as a
from sim.plans.plan import Plan
from sim.real.route_cues import VISIBLE_CUES
from sim.scenarios.field_generator import Scope, generate_fault_or_action, pick_one, random_log_uniform, shuffled
from sim.scenarios.plan_generator import generate_publisher, random_stream_config
from sim.scenarios.survivable_faults import assess_survivability
from sim.world.releases import Release
from sim.world.setup import Setup

SCENARIO: Final = "fuzz"
RECOVERY_MS: Final = 50_000
"""The time for two elections of the meta leader, two of a stream's leader, and the clients' retries."""
_FIRST_FAULT_MS: Final = 4_000
_LAST_START_MS: Final = 20_000
_ELECTION_MS: Final = 6_000, 11_000
_REPLICAS: Final = 3
_LIMITS: Final = ("max_msgs", "max_msgs_per_subject", "discard", "compression", "storage")
"""The random stream settings that are used. Replicas apply time limits independently, so those are left out."""

Steps: TypeAlias = list[f.Fault | a.Action]


def generate_setup(rng: Rng) -> Setup:
    """Return a random cluster size, latency and ``sync_interval``. A high latency widens the windows for races."""
    return Setup(
        pick_one(rng, (3, 3, 3, 3, 4, 5)),
        pick_one(rng, (1, 5, 20)) * MILLISECOND,
        sync_interval=pick_one(rng, ("", "", "always")),
    )


def generate_real_plan(rng: Rng, setup: Setup, stream: str = "S1", *, can_upgrade: bool) -> Plan:
    """Return a plan that a correct cluster survives. ``stream`` is the name of its main stream."""
    sequences = list(_SEQUENCES)
    if can_upgrade:
        sequences += [_generate_upgrade] * 4
    while True:
        # Known first leaders give the named servers the same roles in each replay.
        steps: Steps = [f.HandOver(_FIRST_FAULT_MS // 2, 0, stream, to="n1")]
        steps.append(f.HandOver(_FIRST_FAULT_MS // 2, 0, to=pick_one(rng, setup.server_names)))
        start = end = _FIRST_FAULT_MS
        for _ in range(rng.between(1, 3)):
            scope = Scope(shuffled(rng, setup.server_names), (), (stream,), (), start, start)
            steps += pick_one(rng, sequences)(rng, scope) if start < _LAST_START_MS else []
            end = last_step_end_ms(steps)
            start = pick_one(rng, (rng.between(min(start, end), end), end + random_log_uniform(rng, 3_000)))
        faults = tuple(step for step in steps if isinstance(step, f.Fault))
        actions = (
            *_generate_workload(rng, setup, stream, end),
            *(step for step in steps if isinstance(step, a.Action)),
        )
        plan = Plan(end + 1, end + RECOVERY_MS, faults, actions, setup, SCENARIO, rng.below(1 << 32))
        if _is_survivable(plan, setup):
            return plan


def last_step_end_ms(steps: Steps) -> int:
    """Return the time by which every action has started and every fault has ended."""
    return max(step.at_ms + getattr(step, "lasting_ms", 0) for step in steps)


def _is_survivable(plan: Plan, setup: Setup) -> bool:
    """Count each restart as a lost disk if a stream is in memory, and each removed peer too."""
    actions = plan.clients or ()
    losses = [each.server for each in actions if isinstance(each, a.RemovePeer)]
    if any(isinstance(each, a.AddStream) and each.config.get("storage") == "memory" for each in actions):
        for fault in plan.faults:
            if isinstance(fault, f.Kill | f.LameDuck | f.RollingRestart | f.Upgrade | f.BitFlips):
                losses += fault.servers()
            elif isinstance(fault, f.Ambush) and fault.blow is f.Blow.KILL:
                return False
    worse = replace(plan, faults=(*plan.faults, *(f.LostDisk(0, 0, server) for server in losses)))
    return max_added_servers(plan.faults) <= 1 and assess_survivability(worse, setup).survivable


def _generate_workload(rng: Rng, setup: Setup, stream: str, until_ms: int) -> list[a.Action]:
    kind = pick_one(rng, ("log", "log", "workqueue", "interest", "bucket", "batches", "copy"))
    scope = Scope(setup.server_names, (), (stream,), (), _FIRST_FAULT_MS, until_ms)
    config = {name: value for name, value in random_stream_config(rng).items() if name in _LIMITS and rng.below(2)}
    # A stream that goes idle during the faults gets no later entry that could make a replica catch up.
    active_ms, every = pick_one(rng, (rng.between(2_000, until_ms), until_ms + 10_000)), pick_one(rng, (20, 50, 200))
    pace: dict[str, object] = {"at_ms": 0, "every_ms": every, "count": active_ms // every}
    clients: list[a.Action] = [generate_publisher(rng, scope, "p1", stream, **pace, padding=0)]
    clients = [replace(each, again_one_in=0) if getattr(each, "ids", "") is a.Ids.NONE else each for each in clients]
    consumers = ("c",) if rng.below(2) else tuple[str, ...]()
    if kind in ("workqueue", "interest"):
        config["retention"], consumers = kind, ("c", "d")[: 1 + rng.below(1 + (kind == "interest"))]
    elif kind == "bucket":
        config |= {"max_msgs_per_subject": pick_one(rng, (1, 5)), "max_msgs": -1, "allow_rollup_hdrs": True}
        count, keys = active_ms // 150, rng.between(1, 3)
        clients = [a.Contend(0, "k1", count, 150, keys, stream), a.KeyValue(0, "k2", count, 150, keys, stream)]
    elif kind == "copy":
        copies = a.AddStream(0, f"COPY_{stream}", mirror=stream), a.AddStream(0, f"COPY_{stream}", sources=(stream,))
        clients.append(pick_one(rng, copies))
    if kind == "batches" or (kind != "bucket" and rng.below(3) == 0):
        config |= {"allow_atomic": True} if kind == "batches" else {}
        clients.append(a.Burst(0, "b1", active_ms // 400, 400, rng.between(2, 6), kind == "batches", stream))
    for name in consumers:
        start = pick_one(rng, (0, 0, rng.below(until_ms)))
        clients.append(a.AddConsumer(0, stream, name, {"ack_wait": pick_one(rng, (1, 3)) * SECOND}))
        clients.append(a.Pull(start, f"{name}1", pick_one(rng, (5, 20)), pick_one(rng, (0, 5)), stream, name))
    creation = a.AddStream(0, stream, pick_one(rng, (_REPLICAS, (setup.servers - 1) | 1)), config=config)
    changes = [_generate_admin_requests(rng, scope, consumers) for _ in range(0 if kind == "bucket" else rng.below(3))]
    return [creation, *clients, *(action for change in changes for action in change)]


def _generate_admin_requests(rng: Rng, scope: Scope, consumers: tuple[str, ...]) -> list[a.Action]:
    """Return requests that a server can miss while it is down, or apply twice when it replays its log."""
    at, stream = rng.between(1_000, scope.until_ms), scope.streams[0]
    other = a.AddStream(0, f"T{at}")
    writes = a.Publish(0, f"t{at}", 20, 20, stream=other.stream)
    recreation = replace(other, at_ms=at + 500), replace(writes, at_ms=at + 1_000, client=f"u{at}", count=10)
    repeated = a.Publish(0, f"r{at}", 3, 20, a.Ids.SHARED, stream=stream, subject=f"{stream.lower()}.a")
    changes: tuple[list[a.Action], ...] = (
        [repeated, replace(repeated, at_ms=scope.until_ms, client=f"s{at}")],
        [generate_fault_or_action(rng, a.Purge, scope, at_ms=at)],
        [a.Purge(at, stream, f"{stream.lower()}.{pick_one(rng, 'ab')}", keep=pick_one(rng, (0, 3)))],
        [a.DeleteMessages(at, random_log_uniform(rng, 100), 3, random_log_uniform(rng, 10), stream)],
        [a.Delete(at, stream, name) for name in consumers[-1:]],
        [replace(other, at_ms=at), writes],
        [other, writes, a.Delete(at, other.stream), *recreation[: 2 * rng.below(2)]],
    )
    return pick_one(rng, changes)


def _generate_outage(rng: Rng, at: int, lasting: int, target: str) -> f.Fault:
    one_way = f.Partition(at, lasting, (target,), *shuffled(rng, (True, False)))
    kill, stop = f.Kill(at, lasting, target), f.LameDuck(at, lasting, target, min(500, lasting // 2))
    ways: tuple[f.Fault, ...] = (
        kill,
        kill,
        stop,
        f.Pause(at, lasting, target),
        f.Partition(at, lasting, (target,)),
        one_way,
    )
    return pick_one(rng, ways)


def _generate_restart(rng: Rng, at: int, target: str) -> f.Fault:
    """Return a short restart, which is clean, or a crash, or destroys some of the server's data."""
    files = pick_one(rng, (f.FileClass.STREAMS, f.FileClass.STREAMS, f.FileClass.META))
    flips, stop = f.BitFlips(at, 700, target, files, 1, rng.below(3) == 0), f.LameDuck(at, 700, target, 500)
    ways: tuple[f.Fault, ...] = f.Kill(at, 700, target), stop, f.LostDisk(at, 700, target), flips
    return pick_one(rng, ways)


def _generate_leader_outages(rng: Rng, scope: Scope) -> Steps:
    at, steps = scope.from_ms, Steps()
    for _ in range(rng.between(1, 2)):
        lasting = rng.between(*_ELECTION_MS)
        steps.append(_generate_outage(rng, at, lasting, f.LEADER))
        at += lasting + random_log_uniform(rng, 1_000)
    return [*steps, f.StepDown(at, 2_000, 700)] if rng.below(2) else steps


def _generate_lagging_majority_faults(rng: Rng, scope: Scope) -> Steps:
    """Let one server lag, and make it part of the only majority while another server restarts."""
    (lagging, restarted, *others), lag = scope.servers, rng.between(2_000, _ELECTION_MS[1])
    at = scope.from_ms + lag - 200
    # The proxy delivers the traffic that a partition held back, so only a stopped server really misses entries.
    stops: tuple[f.Fault, ...] = f.Kill(scope.from_ms, lag, lagging), f.LameDuck(scope.from_ms, lag, lagging, 500)
    away = [_generate_outage(rng, at, 2 * _ELECTION_MS[1], name) for name in others[: (len(others) + 1) // 2]]
    return [pick_one(rng, stops), _generate_restart(rng, at, restarted), *away]


def _generate_snapshot_catch_up_faults(rng: Rng, scope: Scope) -> Steps:
    """Restart servers cleanly while one is down. They compact their logs, so it needs a snapshot to catch up."""
    (lagging, *others), at = scope.servers, scope.from_ms
    stops = [f.LameDuck(at + 3_000, 700, name, 500) for name in others]
    return [f.LameDuck(at, rng.between(3_500, 12_000), lagging, 500), *stops]


def _generate_repeated_restarts(rng: Rng, scope: Scope) -> Steps:
    """Restart one server several times. The first restart is clean, so the later ones start from a snapshot."""
    gap = 750 + random_log_uniform(rng, 4_000)
    later = [
        _generate_restart(rng, scope.from_ms + gap * turn, scope.servers[0]) for turn in range(1, rng.between(2, 4))
    ]
    return [f.LameDuck(scope.from_ms, 700, scope.servers[0], 500), *later]


def _generate_cluster_restart(rng: Rng, scope: Scope) -> Steps:
    gap, at = pick_one(rng, (0, 0, 300, 2_000)), scope.from_ms
    if rng.below(2):
        return [f.LameDuck(at + gap * turn, 700, name, 500) for turn, name in enumerate(scope.servers)]
    return [f.Kill(at + gap * turn, 500, name) for turn, name in enumerate(scope.servers)]


def _generate_membership_change(rng: Rng, scope: Scope) -> Steps:
    at, server, lasting = scope.from_ms, scope.servers[0], 500 + random_log_uniform(rng, 5_000)
    (stream,) = scope.streams
    spare: Steps = [] if len(scope.servers) > _REPLICAS else [f.Grow(at - 2_500, 0)]
    replicas = pick_one(rng, (1, 2, len(scope.servers) if len(scope.servers) > _REPLICAS else 1))
    changes: tuple[Steps, ...] = (
        [a.Scale(at, replicas, stream), a.Scale(at + lasting, _REPLICAS, stream)],
        [*spare, a.RemovePeer(at, server, stream)],
        [*spare, generate_fault_or_action(rng, f.Move, scope, lasting_ms=random_log_uniform(rng, 2_000))],
        [f.Replace(at, lasting, server, lasting // 2)],
    )
    near = at + pick_one(rng, (0, lasting)) + rng.between(-500, 300)
    outage = _generate_outage(rng, near, rng.between(1_000, _ELECTION_MS[1]), pick_one(rng, (f.LEADER, *scope.servers)))
    return [*pick_one(rng, changes), *[outage] * rng.below(2)]


def _generate_triggered_fault(rng: Rng, scope: Scope) -> Steps:
    """Return an event-triggered fault, and steps that provoke its event."""
    cue = pick_one(rng, VISIBLE_CUES)
    provoking = _PROVOCATIONS.get(cue, _generate_leader_transfer)(rng, scope)
    end = last_step_end_ms(provoking) + 4_000
    given: dict[str, object] = {
        "lasting_ms": end - scope.from_ms,
        "blow": pick_one(rng, (f.Blow.KILL, f.Blow.KILL, f.Blow.PARTITION, f.Blow.PAUSE)),
        "victim": pick_one(rng, (f.Victim.ITSELF, *f.Victim)),
        "down_ms": pick_one(rng, (rng.between(200, 1_000), rng.between(*_ELECTION_MS))),
        "skip": pick_one(rng, (0, 0, 1, 2)),
    }
    return [*provoking, generate_fault_or_action(rng, f.Ambush, scope, cue=cue, fate=f.Fate.LOST, writes=0, **given)]


def _generate_leader_transfer(rng: Rng, scope: Scope) -> Steps:
    others = pick_one(rng, (("", ""), (scope.streams[0], "c")))
    steps_down = f.StepDown(scope.from_ms, rng.between(1_000, 5_000), pick_one(rng, (500, 1_500)))
    return [steps_down, f.HandOver(scope.from_ms + rng.below(2_000), 0, *others)]


def _generate_upgrade(rng: Rng, scope: Scope) -> Steps:
    targets = scope.servers[: pick_one(rng, (len(scope.servers), rng.between(1, len(scope.servers))))]
    return [f.Upgrade(scope.from_ms, len(targets) * rng.between(1_000, 4_000), targets, Release.NATS_2_15, 500)]


_PROVOCATIONS: Final[dict[f.Cue, Callable[[Rng, Scope], Steps]]] = {
    f.Cue.STARTS: _generate_cluster_restart,
    f.Cue.CHANGES_MEMBERS: _generate_membership_change,
    f.Cue.REJECTS_ENTRIES: _generate_repeated_restarts,
    f.Cue.SENDS_A_SNAPSHOT: _generate_snapshot_catch_up_faults,
    f.Cue.INSTALLS_A_SNAPSHOT: _generate_snapshot_catch_up_faults,
}
_SEQUENCES: Final = (
    _generate_leader_outages, _generate_lagging_majority_faults, _generate_lagging_majority_faults,
    _generate_snapshot_catch_up_faults, _generate_repeated_restarts, _generate_cluster_restart,
    _generate_membership_change, _generate_membership_change,
    _generate_triggered_fault, _generate_triggered_fault, _generate_triggered_fault,
)  # fmt: skip
