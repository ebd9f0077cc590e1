"""Generates a complete random plan, including the cluster, streams, consumers, clients and faults.

Generated plans use small limits and short timeouts, so a run hits the limits and timeouts within seconds and is cheap
to simulate.
"""

import itertools
from contextlib import suppress
from typing import Final, get_args

from msgspec.structs import replace

from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND
from sim.faults import (
    Ambush,
    Blow,
    Cue,
    Fate,
    Fault,
    Kill,
    LostDisk,
    Partition,
    Pause,
    PowerFailure,
    Reshape,
    RollingUpdate,
    SlowDisk,
    StepDown,
    Upgrade,
    Victim,
)
from sim.plans.actions import (
    RECORDED_TRACES,
    Action,
    AddConsumer,
    AddStream,
    Ask,
    Backup,
    Burst,
    Converse,
    Crash,
    Delete,
    Fill,
    Ids,
    Inspect,
    Meddle,
    Offer,
    Play,
    Program,
    Publish,
    Pull,
    Purge,
    Scale,
    Send,
    Step,
    Survey,
    Update,
    UpdateConsumer,
    Vary,
    Work,
    client_names,
)
from sim.plans.plan import Plan
from sim.scenarios.field_generator import (
    CUES_OF_ANY_PLAN,
    ELECTION_MS,
    CannotGenerateError,
    Scope,
    generate_fault_or_action,
    generate_vector_patterns,
    random_log_uniform,
    repeat_recent_fault,
    shuffled,
    time_soon_after_fault,
)
from sim.scenarios.maintenance import can_run_operator_actions, with_catch_up_time, with_operator_actions
from sim.scenarios.survivable_faults import assess_survivability, destroys_synced_data
from sim.world.choices import pick_one
from sim.world.setup import Setup

BEGIN_MS: Final = 1_200
"""The time by which a cluster with shortened timeouts has elected a meta leader."""
QUIET_MS: Final = 8_000
"""How long a run continues after faults are healed.

The servers converge within two seconds after faults are healed, and clients keep retrying for six seconds.
"""
_TALK_MS: Final = 15_000
"""The extra run time for plans that end with conformance vectors or a backup."""
FAULT_FREE_MS: Final = 5_000
"""The time after faults are healed by which every Raft group with shortened timeouts has a leader."""
_BEAT_MS: Final = 125
"""The time within which a leader with shortened timeouts notices that a follower is reachable again."""
_LATE_MS: Final = 2_000
"""The latest time after faults are healed at which a plan can delete a stream or consumer, or lower a limit."""
SNAPSHOTS: Final = (5, 10, 20, 50, 200, 1_000)
"""The possible numbers of log entries between snapshots."""
_STREAMS: Final = ("S1", "S2")
_CONSUMERS: Final = ("c", "d")
_TOKENS: Final = ("a", "b")
"""The values of the last subject token that consumer filters can select.

Bursts of publishes use a different last token, so a filter on one of these values does not match them.
"""
_PUSHED: Final = "pushed"
"""The name of the push consumer, whose clients must subscribe to its delivery subject."""
_LONGER: Final = (1, 2)
"""A consumer's backoff schedule, in multiples of its ack wait."""
_FEATURES: Final = (
    "consumers/overflow*",
    "consumers/pinned*",
    "consumers/unpin*",
    "streams/batch*",
    "streams/counter*",
    "streams/delete_marker*",
    "streams/direct*",
    "streams/fast*",
    "streams/mirror*",
    "streams/purge*",
    "streams/republish*",
    "streams/schedule*",
    "streams/source*",
    "streams/ttl*",
)
"""The conformance vectors that cover features which the generated clients do not use."""
_CHANGING: Final = (Scale, Ask, Update, UpdateConsumer, Delete)
_SPECIAL: Final = (
    AddStream, AddConsumer, *_CHANGING, Crash, Send, Vary, Converse, Play, Backup, Meddle, Survey, Step, Program,
    Offer, Fill,
)  # fmt: skip
"""The types of client action that cannot be generated automatically from their field definitions.

If generated plans use one of these action types, this module has a dedicated generator for that type.
"""
_OTHERS: Final = tuple(kind for kind in get_args(Action) if kind not in _SPECIAL)
_DURATIONS: Final = ("retention", "storage")
"""The stream settings that cannot be updated."""
_FAULTS: Final = tuple(kind for kind in get_args(Fault) if kind not in (Upgrade, RollingUpdate))
"""A rolling update takes longer than a generated plan."""
_OF_DISKS: Final = (Cue.STARTS, Cue.SYNCS, Cue.CREATES_A_FILE, Cue.REPLACES_A_FILE, Cue.REMOVES_A_FILE)
_OF_SNAPSHOTS: Final = (Cue.SENDS_A_SNAPSHOT, Cue.HOLDS_PART_OF_A_SNAPSHOT, Cue.INSTALLS_A_SNAPSHOT)
_BLOWS: Final = (Blow.KILL, Blow.POWER_FAILURE, Blow.PARTITION, Blow.PAUSE, Blow.POWER_FAILURE)
_OF_ELECTIONS: Final = (Cue.CAMPAIGNS, Cue.VOTES, Cue.WINS, Cue.CUTS_ITS_LOG, Cue.REJECTS_ENTRIES)


def generate_fault_free_plan(rng: Rng) -> Plan:
    """Generate a plan with a random cluster and workload, but no faults."""
    setup = Setup(
        servers=pick_one(rng, (1, 1, 3, 3, 3, 3, 3, 5)),
        quicker=8,
        snapshot_entries=pick_one(rng, SNAPSHOTS),
        snapshot_part=pick_one(rng, (0, 512, 4_096)),
        routes_end=rng.below(2) == 0,
    )
    heal_ms = BEGIN_MS + pick_one(rng, (2_000, 4_000, 8_000))
    return Plan(heal_ms, heal_ms + QUIET_MS, (), _generate_streams_and_clients(rng, setup, heal_ms), setup)


def generate_complete_plan(rng: Rng, servers: tuple[str, ...] = ()) -> Plan:
    """Generate a complete plan, including the number of servers."""
    del servers
    if rng.below(12) == 0:
        return with_changing_leaders(rng, _generate_concurrent_plan(rng))
    plan = generate_fault_free_plan(rng)
    if rng.below(4) == 0:
        plan = with_operator_actions(rng, plan, plan_names_and_time_range)
    heal_ms, clients = plan.heal_ms, plan.clients or ()
    for _ in range(random_log_uniform(rng, 8) if rng.below(16) else 0):
        plan = with_random_fault(rng, plan)
    if (plan.setup or Setup()).servers > 1 and rng.below(3) == 0:
        plan = with_changing_leaders(rng, plan)
    if (plan.setup or Setup()).servers > 1 and rng.below(6) == 0:
        plan = with_flapping_partition(rng, plan, BEGIN_MS)
    if rng.below(6) == 0:
        plan = _add_cluster_power_failure(rng, plan)
    while rng.below(3) == 0:
        plan = with_event_triggered_fault(rng, plan, BEGIN_MS)
    if rng.below(4) == 0:
        about = (
            generate_vector_patterns(rng, 1)
            if rng.below(3) == 0
            else (pick_one(rng, _FEATURES), pick_one(rng, _FEATURES))
        )
        asked: tuple[Action, ...] = (Converse(heal_ms + FAULT_FREE_MS, "x0", about),)
        if not any(isinstance(action, Delete) and not action.consumer for action in clients):
            pushes = any(isinstance(action, AddConsumer) and action.consumer == _PUSHED for action in clients)
            asked = generate_backup_action(rng, heal_ms + FAULT_FREE_MS, consumers=not pushes), *asked
        plan = replace(plan, end_ms=plan.end_ms + _TALK_MS, clients=(*clients, *asked))
    return plan


def _generate_concurrent_plan(rng: Rng) -> Plan:
    """Generate a plan with concurrent in-flight publishes on every server and infrequent log compaction."""
    stream, heal_ms = _STREAMS[0], BEGIN_MS + 4_000
    config: dict[str, object] = {"storage": pick_one(rng, ("file", "memory"))}
    clients: tuple[Action, ...] = (
        AddStream(BEGIN_MS, stream, config=config),
        *(
            Burst(0, f"b{number}", 25, pick_one(rng, (100, 150)), rng.between(2, 5), stream=stream)
            for number in (1, 2, 3)
        ),
        *(Publish(0, f"p{n}", 60, 50, stream=stream, subject=f"{stream.lower()}.{_TOKENS[0]}") for n in (1, 2, 3)),
    )
    setup = Setup(quicker=8, snapshot_entries=SNAPSHOTS[-1], routes_end=rng.below(2) == 0)
    return Plan(heal_ms, heal_ms + QUIET_MS, (), clients, setup)


def generate_backup_action(rng: Rng, at_ms: int, *, consumers: bool) -> Backup:
    """Generate an action that backs up and restores the first stream."""
    is_compressed, damaged = rng.below(2) == 0, pick_one(rng, (0, 0, 2))
    return Backup(at_ms, "x1", _STREAMS[0], consumers=consumers, compressed=is_compressed, damaged=damaged)


def random_trace_name(rng: Rng) -> str:
    """Return the name of a new random trace, or sometimes of a stored one that has recorded responses."""
    if rng.below(3):
        return f"random/{rng.below(1 << 32)}"
    return f"recorded/{pick_one(rng, ('streams', 'consumers'))}/{rng.below(RECORDED_TRACES)}"


def plan_names_and_time_range(plan: Plan) -> Scope:
    """Return the names and the time range that the plan's faults and actions can refer to."""
    actions = plan.clients or ()
    return Scope(
        servers=(plan.setup or Setup()).server_names,
        clients=client_names(actions) or ("p1",),
        streams=tuple(a.stream for a in actions if isinstance(a, AddStream) and not (a.mirror or a.sources))
        or _STREAMS[:1],
        consumers=tuple(f"{action.stream}/{action.consumer}" for action in actions if isinstance(action, AddConsumer)),
        from_ms=BEGIN_MS,
        until_ms=plan.heal_ms,
        joining=plan.server_names[(plan.setup or Setup()).servers :],
    )


def with_random_fault(rng: Rng, plan: Plan) -> Plan:
    """Add a random survivable fault to the plan, or leave the plan unchanged if three attempts fail."""
    for _ in range(3):
        with suppress(CannotGenerateError):
            fault = _generate_next_fault(rng, plan)
            more = with_catch_up_time(replace(plan, faults=(*plan.faults, fault)))
            if fault.at_ms <= plan.heal_ms and is_feasible_and_survivable(more):
                return more
    return plan


def _generate_next_fault(rng: Rng, plan: Plan) -> Fault:
    """Generate a fault that starts at a random time, closely follows an earlier fault, or repeats an earlier fault."""
    way = rng.below(6) if plan.faults else -1
    if way == 0:
        return repeat_recent_fault(rng, plan.faults)
    timing = {"at_ms": time_soon_after_fault(rng, plan.faults)} if way in {1, 2} else {}
    fault: Fault = generate_fault_or_action(rng, pick_one(rng, _FAULTS), plan_names_and_time_range(plan), **timing)
    return fault


def with_changing_leaders(rng: Rng, plan: Plan) -> Plan:
    """Add faults that repeatedly depose the leader under load, so that each server leads more than once.

    A deposed leader is not restarted, so any stale state in its memory is still present when it becomes leader again.
    """
    faults, at = list(plan.faults), BEGIN_MS + rng.between(100, 1_000)
    while at < plan.heal_ms:
        lasting = rng.between(*ELECTION_MS)
        cut_off = Partition(at, lasting), Partition(at, lasting, heard=True)
        ways: tuple[Fault, ...] = (*cut_off, Pause(at, lasting), StepDown(at, 300, 100))
        faults.append(pick_one(rng, ways))
        at += faults[-1].lasting_ms + random_log_uniform(rng, 500)
    return replace(plan, faults=tuple(faults))


def with_flapping_partition(rng: Rng, plan: Plan, from_ms: int) -> Plan:
    """Add repeated partitions that interrupt one server each time it starts to catch up."""
    setup = plan.setup or Setup()
    server, trip_ms = pick_one(rng, setup.server_names), 2 * setup.latency_ns // MILLISECOND
    faults, at = list(plan.faults), from_ms + rng.between(100, 1_000)
    while at < plan.heal_ms:
        faults.append(Partition(at, rng.between(200, 1_200), (server,)))
        at += faults[-1].lasting_ms + rng.between(1, 8 * trip_ms) + pick_one(rng, (0, rng.below(_BEAT_MS)))
    return replace(plan, faults=tuple(faults))


def _add_cluster_power_failure(rng: Rng, plan: Plan) -> Plan:
    """Add a cluster-wide power failure that occurs while a disk is slow or soon after a disk is lost."""
    servers = (plan.setup or Setup()).server_names
    at, server = rng.between(BEGIN_MS + 300, plan.heal_ms - 100), pick_one(rng, servers)
    before = (
        SlowDisk(at - 300, 1_000, server, random_log_uniform(rng, 1_000)),
        LostDisk(at - 300, rng.between(50, 300), server),
    )
    cut = PowerFailure(at, rng.between(50, 1_000), servers, pick_one(rng, tuple(Fate)))
    for first in (pick_one(rng, before), before[0]):
        more = replace(plan, faults=(*plan.faults, first, cut))
        if is_feasible_and_survivable(more):
            return more
    return plan


def with_event_triggered_fault(rng: Rng, plan: Plan, from_ms: int) -> Plan:
    """Add an event-triggered fault (``Ambush``) to the plan, along with faults that provoke the event."""
    setup = plan.setup or Setup()
    in_cluster = (*CUES_OF_ANY_PLAN, *_OF_SNAPSHOTS, Cue.REFILLS_ITS_LOG, Cue.SYNCS)
    cue = pick_one(rng, _OF_DISKS if setup.servers == 1 else in_cluster)
    at = rng.between(from_ms + 100, max(from_ms + 100, plan.heal_ms - 2_000))
    blow = Blow.POWER_FAILURE if setup.servers == 1 else pick_one(rng, _BLOWS)
    ambush = generate_fault_or_action(
        rng,
        Ambush,
        plan_names_and_time_range(plan),
        at_ms=at,
        lasting_ms=plan.heal_ms - at,
        cue=cue,
        blow=blow,
        victim=pick_one(rng, (Victim.ITSELF, Victim.ITSELF, Victim.LEADER, *Victim)),
        down_ms=pick_one(rng, (random_log_uniform(rng, 100), rng.between(100, ELECTION_MS[1]))),
        writes=pick_one(rng, (0, random_log_uniform(rng, 8))) if blow is Blow.POWER_FAILURE else 0,
    )
    slow = [SlowDisk(at, ambush.lasting_ms, name, random_log_uniform(rng, 100)) for name in setup.server_names]
    faults = (
        *_generate_faults_to_provoke_cue(rng, cue, at, setup.server_names),
        ambush,
        *(slow if rng.below(4) == 0 else ()),
    )
    if cue in (*_OF_SNAPSHOTS, Cue.COMPACTS_ITS_LOG):
        setup = replace(setup, snapshot_entries=pick_one(rng, SNAPSHOTS[:3]), snapshot_part=pick_one(rng, (128, 512)))
    more = replace(plan, faults=(*plan.faults, *faults), setup=setup)
    return more if is_feasible_and_survivable(more) else plan


def _generate_faults_to_provoke_cue(rng: Rng, cue: Cue, at: int, servers: tuple[str, ...]) -> tuple[Fault, ...]:
    """Generate faults that provoke the event ``cue``, unless the event occurs in normal operation."""
    server, away = pick_one(rng, servers), rng.between(*ELECTION_MS)
    lags: tuple[Fault, ...] = Partition(at, away, (server,)), Kill(at, away, server), LostDisk(at, 100, server)
    falls: tuple[Fault, ...] = Partition(at, away), Partition(at, away), Kill(at, away)
    if cue in _OF_SNAPSHOTS + _OF_ELECTIONS:
        return (pick_one(rng, lags if cue in _OF_SNAPSHOTS else falls),)
    baits: dict[Cue, Fault] = {
        Cue.STARTS: Kill(at + 1, random_log_uniform(rng, 100), server),
        Cue.TRUNCATES_A_FILE: PowerFailure(at, 100, servers, Fate.TORN, random_log_uniform(rng, 8)),
        Cue.HANDS_OVER: StepDown(at, 300, 100),
        Cue.CHANGES_MEMBERS: Reshape(at, away, shuffled(rng, servers)[: rng.between(1, len(servers))]),
        Cue.REFILLS_ITS_LOG: LostDisk(at, 100, server),
    }
    return (baits[cue],) if cue in baits else ()


def is_feasible_and_survivable(plan: Plan) -> bool:
    """Return whether the plan's operator actions are feasible and its faults are survivable."""
    if not can_run_operator_actions(plan):
        return False
    return (
        not any(map(destroys_synced_data, plan.faults)) or assess_survivability(plan, plan.setup or Setup()).survivable
    )


def with_random_action(rng: Rng, plan: Plan) -> Plan:
    """Add a random client action to the plan, or leave the plan unchanged if generation fails."""
    actions = plan.clients or ()
    with suppress(CannotGenerateError):
        name = next(
            f"x{number}" for number in itertools.count(len(actions)) if f"x{number}" not in client_names(actions)
        )
        added = _generate_rare_action(rng, plan) if rng.below(4) == 0 else (_generate_action(rng, plan, name),)
        return replace(plan, clients=(*actions, *added))
    return plan


def _generate_action(rng: Rng, plan: Plan, name: str) -> Action:
    """Generate an action of a random type, using ``name`` if the action needs a client."""
    scope = plan_names_and_time_range(plan)
    kind = pick_one(rng, (*_OTHERS, Publish, Publish, Pull))
    stream = pick_one(rng, scope.streams)
    config = _initial_stream_config(plan, stream)
    if kind is Publish:
        return _schedule_duplicate_publishes(rng, generate_publisher(rng, scope, name, stream), config)
    given: dict[str, object] = {}
    if "client" in kind.__struct_fields__:
        given |= {"client": name, "at_ms": pick_one(rng, (0, 0, rng.between(0, scope.until_ms)))}
    if "consumer" not in kind.__struct_fields__:
        given["stream"] = stream
    if kind is Inspect:
        given["every_ms"] = pick_one(rng, (200, 1_000))
    if kind is Purge:
        given["subject"] = pick_one(rng, ("", f"{stream.lower()}.{pick_one(rng, _TOKENS)}"))
        if rng.below(2):
            given |= {"keep": 0, "seq": random_log_uniform(rng, 200)}
    if kind is Burst:
        given["atomic"] = "allow_atomic" in config
    action: Action = generate_fault_or_action(rng, kind, scope, **given)
    if isinstance(action, Pull) and action.consumer == _PUSHED:
        return Work(action.at_ms, action.client, stream=action.stream, consumer=action.consumer)
    return _speed_up_push_client(action) if isinstance(action, Work) else action


def _speed_up_push_client(work: Work) -> Work:
    """Make a push consumer's client fast enough to keep up, which avoids thousands of redeliveries."""
    return replace(work, work_ms=min(work.work_ms, 1)) if work.consumer == _PUSHED else work


def _initial_stream_config(plan: Plan, stream: str) -> dict[str, object]:
    """Return the initial configuration of one of the plan's streams."""
    added = (action for action in plan.clients or () if isinstance(action, AddStream) and action.stream == stream)
    return next((action.config for action in added), {})


def _schedule_duplicate_publishes(rng: Rng, publisher: Publish, config: dict[str, object]) -> Publish:
    """Schedule a publisher's duplicates to be sent at once, late in the duplicate window, or just after the window."""
    window = config.get("duplicate_window")
    if not isinstance(window, int) or not publisher.again_one_in:
        return publisher
    whole = window // MILLISECOND
    late = pick_one(rng, (0, whole * rng.between(60, 95) // 100, whole + rng.between(50, 1_500)))
    return replace(publisher, again_after_ms=late)


def generate_publisher(rng: Rng, scope: Scope, name: str, stream: str, **given: object) -> Publish:
    """Generate a publisher. Publishers that share message IDs all use the same subject."""
    ids = pick_one(rng, (Ids.OWN, Ids.OWN, Ids.SHARED, Ids.NONE))
    token = _TOKENS[0] if ids is Ids.SHARED else pick_one(rng, _TOKENS)
    subject = f"{stream.lower()}.{token}"
    return generate_fault_or_action(rng, Publish, scope, client=name, stream=stream, subject=subject, ids=ids, **given)


def _generate_streams_and_clients(rng: Rng, setup: Setup, heal_ms: int) -> tuple[Action, ...]:
    """Generate streams, consumers, their clients, and a few additional client actions."""
    specials = _generate_fast_and_slow_clients, _generate_late_acker, _generate_fill_and_drain_stream
    special = dict(enumerate((*specials, _generate_late_consumer, _generate_late_consumer))).get(rng.below(12))
    actions = _generate_mixed_workload(rng, setup, heal_ms) if special is None else special(rng, setup.servers)
    plan = Plan(heal_ms, heal_ms + 1, (), actions, setup)
    for _ in range(rng.below(5)):
        plan = with_random_action(rng, plan)
    return plan.clients or ()


def _generate_fast_and_slow_clients(rng: Rng, servers: int) -> tuple[Action, ...]:
    """Generate an interest stream with a fast and a slow client, each of which may leave messages unacknowledged."""
    stream, *_ = _STREAMS
    config: dict[str, object] = {"ack_wait": 200 * MILLISECOND, "max_deliver": rng.between(2, 4)}
    quick, slow = _CONSUMERS
    return (
        AddStream(BEGIN_MS, stream, pick_one(rng, (1, min(3, servers))), config={"retention": "interest"}),
        AddConsumer(BEGIN_MS, stream, quick, config),
        AddConsumer(BEGIN_MS, stream, slow, config),
        Publish(0, "p1", 100, pick_one(rng, (5, 20)), stream=stream, subject=f"{stream.lower()}.{_TOKENS[0]}"),
        Work(0, "q1", ignore_one_in=pick_one(rng, (0, 5)), stream=stream, consumer=quick),
        Work(0, "q2", 3, work_ms=50, ignore_one_in=pick_one(rng, (0, 7)), stream=stream, consumer=slow),
        Inspect(0, "i1", 200, stream),
        *([Delete(BEGIN_MS + 3_000, stream, slow)] if rng.below(2) else []),
    )


def _generate_late_consumer(rng: Rng, servers: int) -> tuple[Action, ...]:
    """Generate a consumer that starts within the backlog of another one, and whose client arrives even later."""
    (stream, *_), (early, late), at_ms = _STREAMS, _CONSUMERS, BEGIN_MS + rng.between(700, 2_000)
    policy = pick_one(rng, (*["last_per_subject"] * 4, "last", "new", "all", "by_start_sequence"))
    start = {"opt_start_seq": random_log_uniform(rng, 50)} if policy == "by_start_sequence" else {}
    config: dict[str, object] = {"retention": pick_one(rng, ("interest", "interest", "interest", "limits"))}
    shared: dict[str, object] = {"ack_wait": 500 * MILLISECOND, "filter_subject": f"{stream.lower()}.*"}
    return (
        AddStream(BEGIN_MS, stream, pick_one(rng, (1, min(3, servers))), config=config),
        AddConsumer(BEGIN_MS, stream, early, shared),
        *(Publish(0, f"p{n}", 30, 20 * n, stream=stream, subject=f"{stream.lower()}.{_TOKENS[n - 1]}") for n in (1, 2)),
        Work(0, "q1", 3, work_ms=40, stream=stream, consumer=early),
        AddConsumer(at_ms, stream, late, shared | start | {"deliver_policy": policy}),
        Work(at_ms + 2_000, "q2", stream=stream, consumer=late),
        Inspect(0, "i1", 200, stream),
    )


def _generate_late_acker(rng: Rng, servers: int) -> tuple[Action, ...]:
    """Generate a client that acknowledges each message only after the ack wait has expired."""
    stream, consumer, wait = _STREAMS[0], _CONSUMERS[0], pick_one(rng, (50, 200))
    config: dict[str, object] = {"ack_wait": wait * MILLISECOND, "max_deliver": pick_one(rng, (-1, -1, 3))}
    late = {
        "work_ms": wait + random_log_uniform(rng, wait),
        "nak_delay_ms": pick_one(rng, (0, 500, 1_000)),
        "nak_one_in": 2,
    }
    return (
        AddStream(BEGIN_MS, stream, pick_one(rng, (1, min(3, servers))), config=random_stream_config(rng)),
        AddConsumer(BEGIN_MS, stream, consumer, config),
        Publish(0, "p1", 12, 100, stream=stream, subject=f"{stream.lower()}.{_TOKENS[0]}"),
        replace(Work(0, "q1", pick_one(rng, (1, 1, 3)), term_one_in=5, stream=stream, consumer=consumer), **late),
        Inspect(0, "i1", 200, stream),
    )


def _generate_fill_and_drain_stream(rng: Rng, servers: int) -> tuple[Action, ...]:
    """Generate a stream that repeatedly fills up and is drained by acknowledgements or by ``max_age``."""
    stream, consumer, age = _STREAMS[0], _CONSUMERS[0], pick_one(rng, (100, 300)) * MILLISECOND
    most = rng.between(4, 20)
    limits: tuple[dict[str, object], ...] = (
        {"max_msgs": most},
        {"max_bytes": 150 * most},
        {"max_msgs": 2 * most, "max_msgs_per_subject": most},
    )
    drains: tuple[dict[str, object], ...] = {"max_age": age, "duplicate_window": age}, {"retention": "workqueue"}
    config = (
        pick_one(rng, limits)
        | pick_one(rng, drains)
        | {"discard": pick_one(rng, ("new", "new", "old")), "allow_atomic": True}
    )
    return (
        AddStream(BEGIN_MS, stream, pick_one(rng, (1, min(3, servers))), config=config),
        AddConsumer(BEGIN_MS, stream, consumer, {"ack_wait": 500 * MILLISECOND}),
        Publish(0, "p1", 60, 30, again_one_in=5, stream=stream, subject=f"{stream.lower()}.{_TOKENS[0]}"),
        Burst(0, "b1", 30, 50, rng.between(2, 5), atomic=True, stream=stream, together=rng.below(2) == 0),
        Work(0, "q1", 2, work_ms=pick_one(rng, (20, 50)), stream=stream, consumer=consumer),
        Inspect(0, "i1", 50, stream),
    )


def _generate_mixed_workload(rng: Rng, setup: Setup, heal_ms: int) -> tuple[Action, ...]:
    """Generate one or two streams, a few consumers, and the clients that use them."""
    streams = [
        _enable_random_features(rng, add_stream(rng, name, setup.servers))
        for name in _STREAMS[: 1 + (rng.below(3) == 0)]
    ]
    consumers = [
        AddConsumer(
            BEGIN_MS, stream.stream, name, _vary_consumer_config(rng, stream, random_consumer_config(rng, stream, name))
        )
        for stream in streams
        for name in _choose_consumer_names(rng, stream)
    ]
    actions: tuple[Action, ...] = (*streams, *consumers)
    plan = Plan(heal_ms, heal_ms + 1, (), actions, setup)
    scope = plan_names_and_time_range(plan)
    names = iter(f"{letter}{number}" for number in range(1, 12) for letter in "pq")
    for stream in streams:
        publisher = generate_publisher(
            rng, scope, next(names), stream.stream, at_ms=0, count=pick_one(rng, (50, 200, 400))
        )
        actions = (*actions, _schedule_duplicate_publishes(rng, publisher, stream.config))
        if "allow_atomic" in stream.config and rng.below(2):
            burst = generate_fault_or_action(
                rng, Burst, scope, client=next(names), stream=stream.stream, atomic=True, at_ms=0
            )
            actions = (*actions, burst)
        elif rng.below(3) == 0:
            given = {"client": next(names), "stream": stream.stream, "count": pick_one(rng, (5, 30)), "at_ms": 0}
            actions = (*actions, generate_fault_or_action(rng, Burst, scope, **given, atomic=False, together=True))
    for consumer in consumers:
        where = {"stream": consumer.stream, "consumer": consumer.consumer, "client": next(names)}
        if consumer.consumer == _PUSHED or rng.below(2):
            ignored = pick_one(rng, (0, 3, 7)) if "max_deliver" in consumer.config else 0
            actions = (
                *actions,
                _speed_up_push_client(
                    generate_fault_or_action(rng, Work, scope, **where, at_ms=0, ignore_one_in=ignored)
                ),
            )
        else:
            actions = (*actions, generate_fault_or_action(rng, Pull, scope, **where, at_ms=0))
        if rng.below(4) == 0:
            at = rng.between(BEGIN_MS, heal_ms)
            actions = (*actions, UpdateConsumer(at, {"description": "changed"}, consumer.stream, consumer.consumer))
        if "priority_groups" in consumer.config:
            actions = (*actions, generate_fault_or_action(rng, Pull, scope, **where | {"client": next(names)}, at_ms=0))
    if rng.below(2):
        actions = (*actions, Inspect(0, "i1", 200, streams[0].stream))
    own = (
        (
            pick_one(rng, (_generate_rare_feature_client, _generate_rare_feature_client, _generate_erasing_client))(
                rng, setup.servers
            ),
        )
        if rng.below(3)
        else ()
    )
    if setup.servers == 1 and rng.below(4) == 0:
        actions = (*actions, *_generate_large_stream(rng))
    return (*actions, *_maybe_generate_mirror_or_source(rng, streams, setup.servers), *own)


def _generate_rare_feature_client(rng: Rng, servers: int) -> Send:
    """Generate a client that uses a less common feature, such as message TTLs, counters or fast batches."""
    second = rng.between(2, 9)
    wishes: tuple[tuple[dict[str, object], dict[str, str]], ...] = (
        ({"allow_msg_ttl": True}, {"Nats-TTL": pick_one(rng, ("1s", "2s"))}),
        ({"allow_msg_ttl": True, "max_age": 1_000_000_000, "subject_delete_marker_ttl": 1_000_000_000}, {}),
        ({"allow_msg_counter": True}, {"Nats-Incr": pick_one(rng, ("+1", "-3"))}),
        ({"allow_batched": True}, {}),
        ({"allow_msg_schedules": True}, {"Nats-Schedule": "@every 1s"}),
        (
            {"allow_msg_schedules": True, "allow_msg_ttl": True},
            {"Nats-Schedule": "*/2 * * * * *", "Nats-Schedule-TTL": "1s"},
        ),
        ({"allow_msg_schedules": True}, {"Nats-Schedule": f"@at 2026-01-01T00:00:0{second}Z"}),
        ({"subject_transform": {"src": "own.*", "dest": "own.to.{{wildcard(1)}}"}}, {}),
        ({"republish": {"src": "own.>", "dest": "own-again.>"}}, {}),
        ({"max_msgs_per_subject": 3, "discard": "new", "discard_new_per_subject": True, "max_msgs": 100}, {}),
    )
    config, headers = pick_one(rng, wishes)
    if "Nats-Schedule" in headers:
        headers |= {"Nats-Schedule-Target": "own.done.in_time"}
    config |= {"storage": pick_one(rng, ("file", "file", "memory"))}
    return Send(
        BEGIN_MS,
        "o1",
        pick_one(rng, (20, 100)),
        pick_one(rng, (10, 50)),
        replicas=pick_one(rng, (1, min(3, servers))),
        keys=pick_one(rng, (1, 3, 10)),
        text="" if "allow_msg_counter" in config else "own",
        headers=headers,
        config=config,
        fast="allow_batched" in config,
    )


def _generate_erasing_client(rng: Rng, servers: int) -> Send:
    """Generate a client that securely erases some messages, while stream limits may remove other messages."""
    config: dict[str, object] = pick_one(rng, ({}, {"max_msgs_per_subject": 4}, {"max_msgs": 40}))
    replicas, text = pick_one(rng, (1, min(3, servers))), "own " * pick_one(rng, (1, 60))
    count, every_ms, often = pick_one(rng, (30, 100)), pick_one(rng, (10, 50)), pick_one(rng, (2, 5))
    return Send(
        BEGIN_MS, "o1", count, every_ms, replicas=replicas, keys=5, text=text, config=config, erase_one_in=often
    )


def _generate_large_stream(rng: Rng) -> tuple[Action, ...]:
    """Generate a stream so large that a standalone server removes its messages incrementally.

    The large stream is generated only for standalone servers, because simulating it on a cluster would take too long.
    """
    interest = rng.below(2) == 0
    kind = "interest" if interest else "limits"
    keeping: tuple[Action, ...] = (AddConsumer(BEGIN_MS, "MANY", "idle"),) if interest else ()
    at = BEGIN_MS + 600
    removals: tuple[Action, ...] = (
        Purge(at, "MANY", "many.burst", keep=rng.below(2)),
        Purge(at, "MANY", seq=2_200),
        Update(at, {"max_msgs_per_subject": 5}, "MANY"),
        Update(at, {"max_msgs": 5}, "MANY"),
        Update(at, {"max_age": 100 * MILLISECOND, "duplicate_window": 100 * MILLISECOND}, "MANY"),
        Delete(at, "MANY", "idle") if interest else Purge(at, "MANY", keep=10),
    )
    stream = AddStream(BEGIN_MS, "MANY", 1, config={"retention": kind})
    filling = Burst(BEGIN_MS, "m1", 1, 50, size=2_300, stream="MANY", together=True)
    return (stream, *keeping, filling, pick_one(rng, removals))


def _maybe_generate_mirror_or_source(rng: Rng, streams: list[AddStream], servers: int) -> tuple[AddStream, ...]:
    """Sometimes generate a mirror or a sourcing stream whose origins use limits retention."""
    origins = tuple(stream.stream for stream in streams if "retention" not in stream.config)
    if not origins or rng.below(2):
        return ()
    replicas = pick_one(rng, (1, min(3, servers)))
    if rng.below(2):
        return (AddStream(BEGIN_MS, "TWIN", replicas, mirror=origins[0]),)
    return (AddStream(BEGIN_MS, "COPIES", replicas, sources=origins),)


def _choose_consumer_names(rng: Rng, stream: AddStream) -> tuple[str, ...]:
    """Choose the names of a stream's consumers. A work queue gets exactly one consumer."""
    if stream.config.get("retention") == "workqueue":
        return (pick_one(rng, (*_CONSUMERS, _PUSHED)),)
    return tuple(name for name in (*_CONSUMERS, _PUSHED) if rng.below(2))


def add_stream(rng: Rng, name: str, servers: int) -> AddStream:
    """Generate a stream whose limits can be reached within seconds."""
    replicas = pick_one(rng, tuple(number for number in (1, 3, 3, 3, 5) if number <= servers))
    return AddStream(BEGIN_MS, name, replicas, config=random_stream_config(rng))


def _enable_random_features(rng: Rng, stream: AddStream) -> AddStream:
    """Randomly enable atomic batches, rollups and the ``discard: new`` policy on a stream."""
    more: dict[str, object] = {"allow_atomic": True} if rng.below(2) else {}
    if rng.below(2):
        more["allow_rollup_hdrs"] = True
    if rng.below(6) == 0:
        more |= {"max_msgs": rng.between(5, 60), "discard": "new"}
    return replace(stream, config=stream.config | more)


def random_stream_config(rng: Rng) -> dict[str, object]:
    """Generate a stream configuration with random retention, limits and duplicate window."""
    config: dict[str, object] = {}
    retention = pick_one(rng, ("limits", "limits", "workqueue", "interest"))
    if retention != "limits":
        config["retention"] = retention
    if rng.below(4) == 0:
        config["storage"] = "memory"
    if rng.below(3) == 0:
        config["max_msgs"] = random_log_uniform(rng, 100)
    if rng.below(6) == 0:
        config["max_bytes"] = 5_000 + random_log_uniform(rng, 50_000)
    if rng.below(4) == 0:
        config["max_msgs_per_subject"] = random_log_uniform(rng, 30)
    if rng.below(4) == 0 and ("max_msgs" in config or "max_bytes" in config):
        config["discard"] = "new"
    window = pick_one(rng, (100, 300, 1_000, 3_000)) * MILLISECOND if rng.below(2) else 0
    if rng.below(3) == 0:
        config["max_age"] = max(window, pick_one(rng, (200, 1_000, 3_000)) * MILLISECOND)
    if window:
        config["duplicate_window"] = window
    if rng.below(6) == 0:
        config["compression"] = "s2"
    return config


def random_consumer_config(rng: Rng, stream: AddStream, name: str) -> dict[str, object]:
    """Generate a consumer configuration with a random ack wait, delivery limits and filter."""
    config: dict[str, object] = {"ack_wait": pick_one(rng, (50, 200, 500, 1_000, 3_000)) * MILLISECOND}
    if name == _PUSHED:
        config |= {"deliver_subject": f"out.{stream.stream.lower()}", "deliver_group": "clerks"}
    if rng.below(3) == 0:
        config["max_deliver"] = random_log_uniform(rng, 6)
    if rng.below(3) == 0:
        config["max_ack_pending"] = random_log_uniform(rng, 30)
    if stream.config.get("retention") == "workqueue":
        return config
    if rng.below(5) == 0:
        config["ack_policy"] = "all"
    if rng.below(4) == 0:
        config["filter_subject"] = f"{stream.stream.lower()}.{pick_one(rng, _TOKENS)}"
    if rng.below(4) == 0:
        policies = ("new", "last", *(["last_per_subject"] if "filter_subject" in config else []))
        config["deliver_policy"] = pick_one(rng, policies)
    return config


def _vary_consumer_config(rng: Rng, stream: AddStream, config: dict[str, object]) -> dict[str, object]:
    """Sometimes give a consumer configuration a wider filter, a start sequence, a backoff or ack sampling."""
    wait, most = config["ack_wait"], config.get("max_deliver", 0)
    more: dict[str, object] = {}
    if "filter_subject" in config and rng.below(2):
        more["filter_subject"] = f"{stream.stream.lower()}.*"
    if "deliver_policy" not in config and "retention" not in stream.config and rng.below(8) == 0:
        more |= {"deliver_policy": "by_start_sequence", "opt_start_seq": random_log_uniform(rng, 50)}
    if isinstance(wait, int) and isinstance(most, int) and most > len(_LONGER) and rng.below(2):
        more["backoff"] = [wait * times for times in _LONGER]
    if rng.below(8) == 0:
        more["sample_freq"] = "50"
    return _maybe_add_priority_group(rng, config | more)


def _maybe_add_priority_group(rng: Rng, config: dict[str, object]) -> dict[str, object]:
    """Sometimes add a priority group to a pull consumer's configuration."""
    if "deliver_subject" in config or rng.below(4):
        return config
    policy = pick_one(rng, ("overflow", "pinned_client", "prioritized"))
    more = {"priority_timeout": pick_one(rng, (200, 1_000)) * MILLISECOND} if policy == "pinned_client" else {}
    return config | {"priority_policy": policy, "priority_groups": ["g"]} | more


def _generate_rare_action(rng: Rng, plan: Plan) -> tuple[Action, ...]:
    """Generate a client crash, a deletion, or a change to a stream's replica count or limits."""
    scope = plan_names_and_time_range(plan)
    at, stream = rng.between(scope.from_ms, scope.until_ms), pick_one(rng, scope.streams)
    late = rng.between(scope.until_ms // 2, scope.until_ms + _LATE_MS)
    kind = pick_one(rng, (Crash, Scale, Update, _generate_limit_decrease, Delete))
    if kind is Crash:
        return (Crash(at, pick_one(rng, scope.clients), random_log_uniform(rng, 3_000)),)
    if kind is Scale:
        replicas = pick_one(rng, tuple(number for number in (1, 3, 5) if number <= len(scope.servers)))
        return (Scale(at, replicas, stream),)
    if kind is Update:
        config = {"max_msgs": random_log_uniform(rng, 100)} | random_stream_config(rng)
        return (Update(at, {name: value for name, value in config.items() if name not in _DURATIONS}, stream),)
    return (
        (_generate_limit_decrease(rng, late, stream),)
        if kind is _generate_limit_decrease
        else _generate_deletion(rng, plan, late)
    )


def _generate_limit_decrease(rng: Rng, at: int, stream: str) -> Update:
    """Generate an update that lowers a stream limit late in the run, when no later publish will trigger the limit."""
    age = pick_one(rng, (200, 1_000)) * MILLISECOND
    limits: tuple[dict[str, object], ...] = (
        {"max_msgs": random_log_uniform(rng, 50)},
        {"max_msgs_per_subject": random_log_uniform(rng, 20)},
        {"max_age": age, "duplicate_window": age},
    )
    return Update(at, pick_one(rng, limits), stream)


def _generate_deletion(rng: Rng, plan: Plan, at: int) -> tuple[Action, ...]:
    """Generate the deletion of a consumer or a stream. A deleted stream is sometimes recreated soon afterwards."""
    scope = plan_names_and_time_range(plan)
    if scope.consumers and rng.below(3):
        stream, _, consumer = pick_one(rng, scope.consumers).partition("/")
        return (Delete(at, stream, consumer),)
    stream = pick_one(rng, scope.streams)
    created = [action for action in plan.clients or () if isinstance(action, AddStream) and action.stream == stream]
    again = [replace(action, at_ms=at + random_log_uniform(rng, 2_000)) for action in created[:1] if rng.below(2)]
    return Delete(at, stream), *again
