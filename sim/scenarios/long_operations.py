"""Scenarios that stop servers between any two steps of a long operation, with consumers of every ack policy.

The turns are so short that a dozen messages make an operation long. No client repeats a request, so an operation that a
stop has interrupted can be finished only by the servers.
"""

from functools import partial
from typing import Final

from msgspec.structs import replace

from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, SECOND
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.deployments.long_work import LONG_WORK_CUES
from sim.deployments.standalone_server import StandaloneServer
from sim.faults import Ambush, Blow, Cue, Fate, Fault, Victim
from sim.plans.actions import STREAM, Inspect, Vary
from sim.plans.plan import Plan, with_small_sizes
from sim.scenarios.configurations import Request
from sim.scenarios.deliveries import ACK_POLICIES
from sim.scenarios.drawn_sizes import with_drawn_sizes_and_payloads
from sim.scenarios.exemptions import SHORT_RUN, STANDALONE, properties_except
from sim.scenarios.field_generator import random_log_uniform, shuffled
from sim.scenarios.options import Config
from sim.scenarios.scenario import Scenario
from sim.world.choices import pick_one
from sim.world.setup import ALL_SIZES, Setup, SizeGroup

_ELECTED_MS: Final = 1_200
_HEAL_MS: Final = 6_000
_END_MS: Final = 16_000
_INSPECTION_MS: Final = 70
_QUICKER: Final = 8
_MESSAGES: Final = 90
_OPERATIONS: Final = 3
_STOPS: Final = (Blow.KILL, Blow.SHUTDOWN, Blow.POWER_FAILURE)
_IDLE: Final = "idle"
"""The consumer that no client reads, for which an interest stream keeps every message."""
_SUBJECT: Final = f"{STREAM.lower()}.0"


def long_operations() -> Scenario:
    """Return the scenario that stops the servers of a cluster, or cuts off its leaders, during long operations."""
    question = "A server stops between two steps of a long operation. Does it happen completely or not at all?"
    return Scenario(
        "long_operations",
        question,
        partial(JetStreamCluster, quicker=_QUICKER),
        _generate_plan,
        properties=properties_except(SHORT_RUN),
        draw_sizes=_draw_sizes,
    )


def long_operations_standalone() -> Scenario:
    """Return the scenario that stops a standalone server during long operations."""
    question = "A standalone server stops during a long operation. Does it happen completely or not at all?"
    return Scenario(
        "long_operations_standalone",
        question,
        StandaloneServer,
        _generate_plan,
        setup=Setup(servers=1),
        properties=properties_except(STANDALONE),
        draw_sizes=_draw_sizes,
    )


def _draw_sizes(rng: Rng, plan: Plan) -> Plan:
    """Return the plan with random sizes, except that steps and turns stay small. Otherwise, no operation is long."""
    plan = with_drawn_sizes_and_payloads(rng, plan)
    small = {*(plan.setup or Setup()).small_sizes, SizeGroup.STEPS, SizeGroup.TURNS}
    return with_small_sizes(plan, tuple(group for group in ALL_SIZES if group in small))


def _generate_plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    # Without the time that a step takes, no other event could arrive while a stream is paused.
    setup = Setup(
        len(servers),
        routes_end=True,
        step_us=pick_one(rng, (50, 200, 500)),
        snapshot_entries=pick_one(rng, (0, 10, 40)),
        small_sizes=ALL_SIZES,
    )
    stop = partial(_generate_stop, rng, is_cluster=len(servers) > 1)
    faults = tuple(stop(cue) for cue in LONG_WORK_CUES)
    client = _generate_client(rng, len(servers))
    # The first client waits for each response, so only a second one can ask in the middle of an operation.
    readers = (Inspect(_ELECTED_MS, "i", _INSPECTION_MS),) if rng.below(2) else ()
    return Plan(_HEAL_MS, _END_MS, faults, (client, *readers), setup)


def _generate_stop(rng: Rng, cue: Cue, *, is_cluster: bool) -> Fault:
    """Return stops that follow some turn of a long operation. A leader that is cut off for a second is replaced."""
    blow = pick_one(rng, (*_STOPS, Blow.PARTITION, Blow.PAUSE) if is_cluster else _STOPS)
    return Ambush(
        _ELECTED_MS,
        _HEAL_MS - _ELECTED_MS,
        cue,
        blow,
        pick_one(rng, (Victim.ITSELF, Victim.LEADER, Victim.ALL) if blow in _STOPS else (Victim.ITSELF,)),
        down_ms=pick_one(rng, (20, 300)) if blow in _STOPS else 1_300,
        times=rng.between(1, 4),
        skip=random_log_uniform(rng, 1_000 if cue is Cue.PAUSES_A_STREAM else 40) - 1,
        fate=pick_one(rng, tuple(Fate)),
        writes=rng.below(4),
    )


def _generate_client(rng: Rng, replicas: int) -> Vary:
    """Return a client with a stream, a consumer for each ack policy, rollups and a few long operations."""
    retention = pick_one(rng, ("limits", "interest"))
    consumers = tuple(
        {"name": name, "durable_name": name, **config} | ({"deliver_subject": f"push.{name}"} if rng.below(2) else {})
        for name, config in ACK_POLICIES.items()
    )
    config: Config = {"retention": retention, "allow_rollup_hdrs": True, "allow_direct": True}
    rollup = {"Nats-Rollup": pick_one(rng, ("sub", "all"))}
    headers = (*[dict[str, str]()] * rng.between(20, 60), rollup) if rng.below(2) else ()
    action = Vary(_ELECTED_MS, "v", _MESSAGES, 25, STREAM, replicas, config, consumers, headers, keys=2)
    idle: Config = {"durable_name": _IDLE, "ack_policy": pick_one(rng, ("none", "all", "explicit"))}
    requests = [_create_consumer(idle)]
    for _ in range(_OPERATIONS):
        steps = [_generate_operation(rng, action, idle), _generate_interference(rng, action)]
        requests += [
            *[(f"STREAM.INFO.{STREAM}", dict[str, object]())] * 8,
            *shuffled(rng, steps),
            _create_consumer(idle),
        ]
    return replace(action, requests=tuple(requests))


def _create_consumer(config: Config) -> Request:
    return f"CONSUMER.CREATE.{STREAM}.{config['durable_name']}", {"stream_name": STREAM, "config": config}


def _update_stream(action: Vary, **changes: object) -> Request:
    return f"STREAM.UPDATE.{STREAM}", action.whole_config() | changes


def _generate_operation(rng: Rng, action: Vary, idle: Config) -> Request:
    """Return a request that removes many messages, or that moves a consumer past them."""
    purges: tuple[Config, ...] = {"keep": 1}, {"filter": _SUBJECT}, {"filter": _SUBJECT, "keep": 1}, {"seq": 20}, {}
    limits: tuple[Config, ...] = (
        {"max_msgs": 2},
        {"max_bytes": 200},
        {"max_msgs_per_subject": 1},
        {"max_age": 100 * MILLISECOND, "duplicate_window": 100 * MILLISECOND},
        {"max_age": SECOND, "duplicate_window": SECOND},
    )
    reader = pick_one(rng, (idle, *action.consumers))
    deletion: Request = f"CONSUMER.DELETE.{STREAM}.{_IDLE}", {}
    requests: tuple[Request, ...] = (
        (f"STREAM.PURGE.{STREAM}", pick_one(rng, purges)),
        _update_stream(action, **pick_one(rng, limits)),
        deletion if action.config["retention"] == "interest" else _update_stream(action, retention="interest"),
    )
    others: tuple[Request, ...] = (
        (f"CONSUMER.RESET.{STREAM}.{reader['durable_name']}", {"seq": rng.between(1, _MESSAGES)}),
        _create_consumer(reader | {"filter_subject": _SUBJECT}),
    )
    return pick_one(rng, (*requests, *requests, *others))


def _generate_interference(rng: Rng, action: Vary) -> Request:
    """Return a request that needs a checkpoint or a snapshot, or that replaces the leader."""
    requests: list[Request] = [(f"STREAM.MSG.DELETE.{STREAM}", {"seq": rng.between(1, _MESSAGES // 2)})]
    requests.append((f"STREAM.INFO.{STREAM}", {"subjects_filter": ">", "deleted_details": True}))
    if action.replicas > 1:
        requests += [(f"STREAM.LEADER.STEPDOWN.{STREAM}", {}), _update_stream(action, num_replicas=1)]
    return pick_one(rng, requests)
