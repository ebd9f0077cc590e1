"""Generates short plans that vary the configuration of streams, consumers, copies and headers.

A plan has one of three workloads. The first uses any options that the API accepts, and relies on the comparison of
replicas, snapshots and disks. The second copies streams of every retention policy. The third is the workload of
``fuzz`` with additional options. The last two use only options whose effects the checkers can predict.
"""

from collections.abc import Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from refjs.core.types.config import StreamConfig
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND
from sim.checkers.origins import RESUME_NS
from sim.plans.actions import Action, AddConsumer, AddStream, DeleteMessages, Ids, Publish, Purge, Vary, Work
from sim.plans.plan import Plan
from sim.scenarios import options
from sim.scenarios.coincidences import with_isolated_leader, with_leader_lost_before_commit, with_timed_fault_pattern
from sim.scenarios.field_generator import random_log_uniform, shuffled
from sim.scenarios.options import Config, consumer_config_if_accepted, merge_random_options, stream_config_if_accepted
from sim.scenarios.plan_generator import (
    BEGIN_MS,
    QUIET_MS,
    SNAPSHOTS,
    generate_fault_free_plan,
    random_stream_config,
    with_event_triggered_fault,
    with_random_fault,
)
from sim.world.choices import pick_one
from sim.world.setup import Setup, server_name

_TAGGED: Final = 8
"""The number of servers that have the common tag, which includes the servers that may join later."""
_ELECTED_MS: Final = 2_500
_READY_MS: Final = BEGIN_MS + 600
"""The time by which the publishers of a copied stream have started."""
_STEPS: Final = 60
_REQUESTS: Final = (0, 2, 4, 8, 12)
"""The numbers of changes to a stream. Many faults need one change to follow another."""

Request = tuple[str, Config]


def generate_plan(rng: Rng, servers: tuple[str, ...] = ()) -> Plan:
    """Generate a plan with a random workload, and with faults that coincide with the workload's events."""
    del servers
    plan = pick_one(
        rng,
        (
            generate_random_options_plan,
            generate_random_options_plan,
            _generate_sourcing_plan,
            _generate_neutral_options_plan,
        ),
    )(rng)
    for _ in range(rng.between(1, 2) - bool(plan.faults)):
        plan = with_timed_fault_pattern(rng, plan)
    for _ in range(pick_one(rng, (0, 0, 1, 2))):
        plan = with_random_fault(rng, plan)
    return with_event_triggered_fault(rng, plan, BEGIN_MS) if rng.below(4) == 0 else plan


def _generate_setup(rng: Rng, servers: int) -> Setup:
    entries, part = pick_one(rng, SNAPSHOTS[:4]), pick_one(rng, (0, 512))
    return Setup(servers, quicker=8, snapshot_entries=entries, snapshot_part=part, routes_end=rng.below(2) == 0)


def generate_random_options_plan(rng: Rng) -> Plan:
    """Generate a fault-free plan whose streams, consumers and headers use any options that the API accepts."""
    setup, heal_ms = _generate_setup(rng, pick_one(rng, (1, 1, 3))), BEGIN_MS + 4_000
    # A standalone server is cheap to simulate, so it gets more streams.
    names = ("V1", "V2", "V3")[: 3 if setup.servers == 1 else 1]
    actions = [_generate_client_with_stream(rng, name, setup.servers, {}) for name in names]
    if rng.below(3) == 0:
        kind = pick_one(rng, ("mirror", "sources"))
        source = _generate_source_config(rng, kind, names[0], options.draw_source_options(rng))
        actions.append(
            _generate_client_with_stream(rng, "W1", setup.servers, _build_mirror_or_sources_config(kind, [source]))
        )
        if "consumer" in source:
            feed = options.FEED | {"durable_name": "feed", "ack_policy": "flow_control", "max_ack_pending": 8}
            creation = f"CONSUMER.CREATE.{names[0]}.feed", {"stream_name": names[0], "config": feed}
            actions[0] = replace(actions[0], requests=(creation, *actions[0].requests))
    if any("placement" in action.config for action in actions):
        setup = replace(setup, tags={server_name(number): (options.TAG,) for number in range(1, _TAGGED + 1)})
    return Plan(heal_ms, heal_ms + QUIET_MS, (), tuple(actions), setup)


def _build_mirror_or_sources_config(kind: str, sources: list[Config]) -> Config:
    return {"mirror": sources[0], "subjects": []} if kind == "mirror" else {"sources": sources}


def _generate_source_config(rng: Rng, kind: str, origin: str, choices: Sequence[Config]) -> Config:
    """Generate the configuration of a mirror or a source."""

    def accepts(source: Config) -> bool:
        return (
            stream_config_if_accepted({"name": "COPY", **_build_mirror_or_sources_config(kind, [source])}) is not None
        )

    return merge_random_options(rng, {"name": origin}, choices, origin, accepts) if rng.below(3) else {"name": origin}


def _generate_client_with_stream(rng: Rng, name: str, servers: int, base: Config) -> Vary:
    """Generate a client with its own stream, consumers, headers and requests."""
    action = Vary(
        BEGIN_MS, name.lower(), _STEPS, pick_one(rng, (20, 50, 70)), name, pick_one(rng, (min(3, servers),) * 3 + (1,))
    )

    def accepts(config: Config) -> bool:
        return stream_config_if_accepted(replace(action, config=config).whole_config()) is not None

    action = replace(action, config=merge_random_options(rng, base, options.draw_stream_options(rng), name, accepts))
    stream = stream_config_if_accepted(action.whole_config())
    assert stream is not None, "the base configuration is valid"
    consumers = tuple(_generate_consumer(rng, stream, f"v{number}") for number in range(rng.below(3)))
    action = replace(action, consumers=consumers, headers=options.random_header_sets(rng, stream))
    requests = tuple(_generate_change_request(rng, action, stream) for _ in range(pick_one(rng, _REQUESTS)))
    return replace(action, requests=requests, keys=pick_one(rng, (1, 3, 3, 7)), padding=pick_one(rng, (0, 10, 300)))


def _generate_consumer(rng: Rng, stream: StreamConfig, name: str) -> Config:
    base: Config = {"name": name, "durable_name": name, "ack_policy": "explicit", "ack_wait": 500 * MILLISECOND}
    base |= {"deliver_subject": f"out.{stream.name.lower()}-{name}"} if rng.below(3) == 0 else {}
    return merge_random_options(
        rng,
        base,
        options.draw_consumer_options(rng),
        stream.name,
        lambda c: consumer_config_if_accepted(c, stream) is not None,
    )


def _generate_change_request(rng: Rng, action: Vary, stream: StreamConfig) -> Request:
    """Generate an API request that changes a stream or one of its consumers."""
    name, seq = action.stream, max(stream.first_seq, 1) + rng.below(_STEPS // 2)
    if action.consumers and rng.below(2):
        return _generate_consumer_request(rng, pick_one(rng, action.consumers), stream, seq)
    if rng.below(2):
        whole = action.whole_config()
        if "mirror" in whole and rng.below(3) == 0:
            whole = replace(action, config={}).whole_config() | {"storage": stream.storage.value}
        updates = tuple(option for option in options.draw_stream_options(rng) if "placement" not in option)
        updated = merge_random_options(
            rng, whole, updates, name, lambda each: stream_config_if_accepted(each, stream) is not None
        )
        return f"STREAM.UPDATE.{name}", updated
    subject = f"{name.lower()}.{rng.below(2)}"
    purges: tuple[Config, ...] = {}, {"filter": subject}, {"seq": seq}, {"keep": 2}, {"filter": subject, "keep": 1}
    deletion: Config = {"seq": seq, "no_erase": rng.below(2) == 0}
    return pick_one(rng, ((f"STREAM.PURGE.{name}", pick_one(rng, purges)), (f"STREAM.MSG.DELETE.{name}", deletion)))


def _generate_consumer_request(rng: Rng, config: Config, stream: StreamConfig, seq: int) -> Request:
    name, old = f"{stream.name}.{config['name']}", consumer_config_if_accepted(config, stream)
    accepts = partial(consumer_config_if_accepted, stream=stream, old=old)
    new = merge_random_options(
        rng, config, options.draw_consumer_options(rng), stream.name, lambda each: accepts(each) is not None
    )
    update: Request = f"CONSUMER.CREATE.{name}", {"stream_name": stream.name, "config": new}
    others: tuple[Request, ...] = (
        (f"CONSUMER.PAUSE.{name}", {"pause_until": f"2026-01-01T00:00:0{rng.between(2, 7)}Z"}),
        (f"CONSUMER.RESET.{name}", pick_one(rng, ({}, {"seq": seq}))),
        (f"CONSUMER.UNPIN.{name}", {"group": "g"}),
        (f"CONSUMER.DELETE.{name}", {}),
    )
    return update if rng.below(2) else pick_one(rng, others)


def _generate_sourcing_plan(rng: Rng) -> Plan:
    """Generate a plan that mirrors or sources streams of any retention policy, with time to catch up."""
    setup, heal_ms = _generate_setup(rng, pick_one(rng, (1, 3, 3, 3, 3))), BEGIN_MS + 5_000
    replicas = (1, min(3, setup.servers), min(3, setup.servers))
    names = ("S1", "S2")[: pick_one(rng, (1, 1, 1, 2))]
    actions: list[Action] = []
    for name in names:
        config: Config = (
            random_stream_config(rng)
            if rng.below(4) == 0
            else {"retention": pick_one(rng, ("limits", "workqueue", "interest"))}
        )
        actions.append(AddStream(BEGIN_MS, name, pick_one(rng, replicas), config=config))
    # The first copy that acknowledges a work queue's message removes it, so a work queue gets only one copy.
    has_queue = any(isinstance(each, AddStream) and each.config.get("retention") == "workqueue" for each in actions)
    for kind in shuffled(rng, ("mirror", "sources"))[: 1 if has_queue else 2]:
        sources = [_generate_source_config(rng, kind, name, options.CHECKED_SOURCE_OPTIONS) for name in names]
        copy = AddStream(
            BEGIN_MS, kind.upper(), pick_one(rng, replicas), config=_build_mirror_or_sources_config(kind, sources)
        )
        actions.append(replace(copy, mirror=names[0]) if kind == "mirror" else replace(copy, sources=names))
    # The first three publishers connect to different servers, so one of them can reach a leader that is partitioned.
    # They finish early, because a copy acknowledges a few messages only after its origin has been idle for a second.
    for number, (token, at_ms) in enumerate((("a", 0), ("a", 0), ("b", 0), ("a", heal_ms - 500)), start=1):
        name, ids = pick_one(rng, (names[0], *names)), pick_one(rng, (Ids.OWN, Ids.NONE))
        actions.append(Publish(at_ms, f"p{number}", 14, 70, ids, stream=name, subject=f"{name.lower()}.{token}"))
    at = rng.between(BEGIN_MS, heal_ms)
    consumer = (
        AddConsumer(BEGIN_MS, "S1", "c", {"ack_wait": 500 * MILLISECOND}),
        Work(0, "q1", stream="S1", consumer="c"),
    )
    extras = (
        (),
        (),
        consumer,
        (Purge(at, "S1", keep=rng.below(3)),),
        (DeleteMessages(at, random_log_uniform(rng, 40), 3, 2, "S1"),),
    )
    end_ms = heal_ms + _ELECTED_MS + RESUME_NS // MILLISECOND
    return _add_sourcing_fault(rng, Plan(heal_ms, end_ms, (), (*actions, *pick_one(rng, extras)), setup))


def _add_sourcing_fault(rng: Rng, plan: Plan) -> Plan:
    """Add a fault that loses deliveries between the first stream and its copy, or that isolates the copy."""
    setup, (origin, *others) = plan.setup or Setup(), plan.clients or ()
    assert isinstance(origin, AddStream)
    if setup.servers == 1:
        return plan
    if origin.replicas > 1:
        return with_leader_lost_before_commit(rng, plan, _READY_MS)
    # The copy's leader still receives messages if the origin's only replica is on the same server.
    server = pick_one(rng, setup.server_names)
    joining = [server_name(number) for number in range(setup.servers + 1, _TAGGED + 1)]
    setup = replace(setup, tags=dict.fromkeys((server, *joining), (options.TAG,)))
    origin = replace(origin, config=origin.config | {"placement": {"tags": [options.TAG]}})
    return with_isolated_leader(rng, replace(plan, clients=(origin, *others), setup=setup), server)


def _generate_neutral_options_plan(rng: Rng) -> Plan:
    """Generate a fault-free plan of the ``fuzz`` scenario, with options that must not change its outcome."""
    plan, actions = generate_fault_free_plan(rng), list[Action]()
    for action in plan.clients or ():
        if isinstance(action, AddStream) and not (action.mirror or action.sources):
            more = merge_random_options(
                rng, {}, options.draw_neutral_stream_options(rng), action.stream, lambda _config: True
            )
            actions.append(replace(action, config=more | action.config))
        elif isinstance(action, AddConsumer) and "deliver_subject" not in action.config:
            more = merge_random_options(
                rng, {}, options.draw_neutral_consumer_options(rng), action.stream, lambda _config: True
            )
            actions.append(replace(action, config=more | action.config))
        else:
            actions.append(action)
    return replace(plan, clients=tuple(actions))
