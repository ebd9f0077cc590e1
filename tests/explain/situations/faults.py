"""The kinds of situation. Each injects one fault or misconfiguration, and returns what the first problem must be."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, NamedTuple

import nats
from nats.js.api import ExternalStream, StreamSource

from refjs.diagnosis import Question
from tests.explain.situations.deployment import Deployment, login_url, retry, write_accounts

PATIENCE = 33
"""The seconds after which a consumer without a client counts as stalled."""


class Injected(NamedTuple):
    """The acceptable causes, the names that the problem must contain, and the seconds until it may be asked for."""

    causes: str
    names: tuple[str, ...] = ()
    wait: float = 0


async def _start_busy_cluster(
    world: Deployment, *, proxied: bool = False, sizes: tuple[int, ...] = (3, 3, 3, 5)
) -> list[str]:
    """Return the servers of a busy stream with three replicas, in random order."""
    await world.start_cluster(world.rng.choice(sizes), proxied=proxied)
    await world.start_applications(3)
    name = world.pick_name()
    await world.add_stream(name, num_replicas=3)
    await retry(lambda: world.js.publish(f"{name}.new"))
    world.keep_publishing(name)
    cluster = (await retry(lambda: world.js.stream_info(name))).cluster
    return world.rng.sample([cluster.leader, *(each.name for each in cluster.replicas)], 3)


def _examine_through(world: Deployment, name: str) -> None:
    world.server = world.cluster.servers[name]
    monitors = [word for each in world.cluster.servers.values() for word in ("--monitor", each.monitor_url)]
    world.flags = world.rng.choice([[], [], ["--system", login_url(world.server, "sys")], monitors])


async def killed_server(world: Deployment) -> Injected:
    victim, witness, _ = await _start_busy_cluster(world)
    _examine_through(world, witness)
    world.cluster.servers[victim].kill()
    return Injected("server_down", (victim,))


async def paused_server(world: Deployment) -> Injected:
    victim, witness, _ = await _start_busy_cluster(world)
    _examine_through(world, witness)
    world.cluster.servers[victim].send_signal(signal.SIGSTOP)
    return Injected("server_down", (victim,), world.rng.uniform(0, 12))


async def partitioned_server(world: Deployment) -> Injected:
    victim, witness, _ = await _start_busy_cluster(world, proxied=True)
    is_inside = world.rng.random() < 0.4
    _examine_through(world, victim if is_inside else witness)
    world.flags = []  # A monitoring port is on neither side of the partition.
    assert world.cluster.proxy is not None
    world.cluster.proxy.isolated = frozenset({victim})
    return Injected("server_isolated" if is_inside else "server_down", (victim,), world.rng.uniform(0, 12))


async def lost_majority(world: Deployment) -> Injected:
    *victims, witness = await _start_busy_cluster(world, sizes=(3,))
    _examine_through(world, witness)
    for each in victims:
        world.cluster.servers[each].kill()
    return Injected("server_isolated", (witness,), world.rng.uniform(0, 20))


async def lagging_replica(world: Deployment) -> Injected:
    await world.start_cluster(proxied=True)
    name = world.pick_name()
    await world.add_stream(name, num_replicas=3)
    await retry(lambda: world.js.publish(f"{name}.new"))
    leader = (await retry(lambda: world.js.stream_info(name))).cluster.leader
    world.server = world.cluster.servers[leader]
    world.keep_publishing(name, await world.open_jetstream(world.server), 0.05)
    # A slow leader delays everything instead of lagging, so the victim leads nothing.
    followers = [each for each, server in world.cluster.servers.items() if "Self is new JetStream" not in server.log]
    victim = world.rng.choice([each for each in followers if each != leader])
    assert world.cluster.proxy is not None
    world.cluster.proxy.delays = {victim: world.rng.uniform(1.6, 2.2)}
    return Injected("server_lagging", (victim,), 8)


async def _copy_from_leaves(world: Deployment, *domains: str, missing: str = "") -> tuple[str, dict[str, Any]]:
    """Create a stream of one name in each domain except ``missing``, and a stream on the hub that copies them all."""
    leaves, name = await world.start_hub_with_leaves(*domains), world.pick_name()
    await world.start_applications(1)
    for domain, (_, js) in leaves.items():
        if domain != missing:
            await js.add_stream(name=name, subjects=[f"{domain}.>"])
            world.keep_publishing(domain, js)
    origins = [StreamSource(name, external=ExternalStream(f"$JS.{each}.API")) for each in domains]
    await world.add_stream("copy", **{"sources": origins} if origins[1:] else {"mirror": origins[0]})
    await asyncio.sleep(3)
    return name, leaves


async def lost_leaf_node(world: Deployment) -> Injected:
    domains = world.rng.sample(["east", "west", "edge"], world.rng.randint(1, 2))
    _, leaves = await _copy_from_leaves(world, *domains)
    leaves[victim := world.rng.choice(domains)][0].kill()
    return Injected("domain_unreachable", (victim,), world.rng.uniform(4, 15))


async def origin_missing_in_one_domain(world: Deployment) -> Injected:
    name, _ = await _copy_from_leaves(world, "east", "west", missing=(domain := world.rng.choice(["east", "west"])))
    return Injected("origin_unavailable", (name, domain), world.rng.uniform(0, 10))


async def subject_stored_on_a_leaf_node(world: Deployment) -> Injected:
    await _copy_from_leaves(world, domain := world.rng.choice(["east", "west"]))
    world.question = Question(subject=f"{domain}.1")
    return Injected("other_domain")


async def deleted_origin(world: Deployment) -> Injected:
    await world.start_applications(replicas := await world.start_either())
    await world.add_stream(name := world.pick_name(), num_replicas=replicas)
    origin = world.rng.choice([{"mirror": StreamSource(name)}, {"sources": [StreamSource(name)]}])
    await world.add_stream("copy", num_replicas=replicas, **origin)
    await world.js.delete_stream(name)
    return Injected("origin_unavailable", (name,), world.rng.uniform(0, 5))


async def _fill(world: Deployment, stream: str, size: int) -> None:
    for _ in range(2000):
        try:
            await world.js.publish(f"{stream}.new", bytes(size))
        except nats.js.errors.APIError:
            return
    raise AssertionError("the stream never rejected a message")


async def full_account(world: Deployment) -> Injected:
    kind, storage = world.rng.choice([("max_file", "file"), ("max_mem", "memory")])
    await world.start_standalone(write_accounts(f"{{ {kind}: {world.rng.randint(100, 400)}KB }}"))
    await world.add_stream(name := world.pick_name(), storage=storage)
    await _fill(world, name, world.rng.choice([1000, 4000]))
    return Injected("storage_full")


async def full_server(world: Deployment) -> Injected:
    kind, storage = world.rng.choice([("max_file_store", "file"), ("max_memory_store", "memory")])
    await world.start_standalone(f"{write_accounts()}jetstream {{ {kind}: {world.rng.randint(100, 400)}KB }}")
    await world.add_stream(name := world.pick_name(), storage=storage)
    await _fill(world, name, world.rng.choice([1000, 4000]))
    world.flags = world.rng.choice(
        [["--monitor", world.server.monitor_url], ["--system", login_url(world.server, "sys")]]
    )
    return Injected("storage_full", ("solo",))


async def full_stream(world: Deployment) -> Injected:
    await world.start_applications(replicas := await world.start_either())
    limit = world.rng.choice([{"max_msgs": 20}, {"max_bytes": 4000}])
    await world.add_stream(name := world.pick_name(), num_replicas=replicas, discard="new", **limit)
    await _fill(world, name, 100)
    return Injected("stream_full", (name,))


async def _start_backlog(world: Deployment, config: str = write_accounts(), **stream: object) -> str:
    await world.start_applications(replicas := await world.start_either(config))
    await world.add_stream(name := world.pick_name(), num_replicas=replicas, **stream)
    for _ in range(5):
        await retry(lambda: world.js.publish(f"{name}.new"))
    return name


async def consumer_that_holds_a_full_stream(world: Deployment) -> Injected:
    retention = world.rng.choice(["workqueue", "interest"])
    name = await _start_backlog(world, retention=retention, discard="new", max_msgs=20)
    holder = await world.add_consumer(name)
    if retention == "interest":
        await world.keep_consuming(name, await world.add_consumer(name, description="second"), lambda each: each.ack())
    await _fill(world, name, 10)
    return Injected("held_by_consumer no_pull_request", (holder,), world.rng.choice([3, PATIENCE]))


async def consumer_without_a_client(world: Deployment) -> Injected:
    name, target = await _start_backlog(world), world.rng.choice([None, "deliver"])
    consumer = await world.add_consumer(name, deliver_subject=target)
    return Injected("no_subscriber" if target else "no_pull_request", (consumer,), PATIENCE)


async def client_that_left_with_a_message(world: Deployment) -> Injected:
    name = await _start_backlog(world)
    consumer = await world.add_consumer(name, max_ack_pending=1, ack_wait=600)
    client = await world.connect(world.server)
    reader = await client.jetstream().pull_subscribe_bind(consumer, name)
    await retry(reader.fetch)
    await client.close()
    return Injected("max_ack_pending", (consumer,), PATIENCE)


async def client_that_never_acks(world: Deployment) -> Injected:
    name = await _start_backlog(world)
    consumer = await world.add_consumer(
        name, max_ack_pending=world.rng.choice([2, 1000]), ack_wait=world.rng.randint(1, 3)
    )
    await world.keep_consuming(name, consumer, lambda _: asyncio.sleep(0))
    return Injected("never_acked", (consumer,), 9)


async def nak_loop(world: Deployment) -> Injected:
    name, poison = await _start_backlog(world), world.rng.randint(1, 5)
    consumer = await world.add_consumer(name, max_ack_pending=world.rng.choice([1, 1000]))

    async def handle(message: Any) -> None:  # noqa: ANN401 - a message of nats-py
        await (message.nak() if message.metadata.sequence.stream == poison else message.ack())

    reader = await world.js.pull_subscribe_bind(consumer, name)

    async def work() -> None:
        await handle((await reader.fetch())[0])

    world.repeat(work, 0.02)
    return Injected("nak", (consumer,), 3)


async def acks_without_permission(world: Deployment) -> Injected:
    name = await _start_backlog(world, write_accounts(permissions='{publish: {deny: ["$JS.ACK.>"]}}'))
    consumer, world.user = await world.add_consumer(name, ack_wait=2), "limited"
    await world.keep_consuming(name, consumer, lambda each: each.ack(), user="limited")
    return Injected("permission_denied", (consumer,), 7)


async def publish_without_permission(world: Deployment) -> Injected:
    name = await _start_backlog(world, write_accounts(permissions='{publish: {deny: ["*.secret"]}}'))
    world.user, world.question = "limited", Question(subject=f"{name}.secret", symptom="publish-fails")
    with suppress(nats.errors.Error):
        await (await world.open_jetstream(world.server, "limited")).publish(world.question.subject, timeout=0.5)
    return Injected("permission_denied", (world.question.subject,))


async def healthy(world: Deployment) -> Injected:
    """Inject nothing. The applications run for longer than any rule waits."""
    if (shape := world.rng.choice(["standalone", "cluster", "cluster", "leaves"])) == "cluster":
        _examine_through(world, (await _start_busy_cluster(world))[0])
    elif shape == "leaves":
        await _copy_from_leaves(world, *world.rng.sample(["east", "west"], world.rng.randint(1, 2)))
    else:
        await world.start_standalone()
        await world.start_applications(1)
    return Injected("", (), PATIENCE)


Kind = Callable[[Deployment], Awaitable[Injected]]
FAULTS: tuple[Kind, ...] = (
    *(killed_server, paused_server, partitioned_server, lost_majority, lagging_replica),
    *(lost_leaf_node, origin_missing_in_one_domain, subject_stored_on_a_leaf_node, deleted_origin),
    *(full_account, full_server, full_stream, consumer_that_holds_a_full_stream),
    *(consumer_without_a_client, client_that_left_with_a_message, client_that_never_acks, nak_loop),
    *(acks_without_permission, publish_without_permission, killed_server),
)
"""A seed selects the entry at its remainder, so that consecutive seeds cover all kinds."""
