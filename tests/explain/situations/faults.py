"""The kinds of situation. Each injects one fault or misconfiguration, and returns what the first problem must be."""

import asyncio
import json
import signal
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, NamedTuple

import nats
from nats.js.api import ExternalStream, StreamSource

from refjs.explain_rules import Question
from tests.explain.situations.deployment import (
    Deployment,
    close_quietly,
    ignore_error,
    login_url,
    retry,
    write_accounts,
)
from tests.support.waiting import flush_commands

PATIENCE = 33
"""The seconds after which a consumer without a client counts as stalled."""


class Injected(NamedTuple):
    """The acceptable causes, the names that the problem must contain, and the seconds until it may be asked for."""

    causes: str
    names: tuple[str, ...] = ()
    wait: float = 0
    has_remedy: bool = False
    """Whether the problem must have a command, which must remove it."""
    leaves: str = ""
    """The cause that the command's caution says will remain or follow."""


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


async def killed_server_with_unreplicated_streams(world: Deployment) -> Injected:
    """The cluster's lists wait for the server for longer than the timeout."""
    servers = await _start_busy_cluster(world, sizes=(3,))
    victim = (await world.add_stream("single")).cluster.leader
    witness = next(each for each in servers if each != victim)
    world.server, world.flags = world.cluster.servers[witness], ["--timeout", "3s"]
    world.cluster.servers[victim].kill()
    return Injected("server_down", (victim,), world.rng.uniform(10, 15))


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
    return Injected("origin_unavailable", (name, domain), world.rng.uniform(0, 10), has_remedy=True)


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
    return Injected("origin_unavailable", (name,), world.rng.uniform(0, 5), has_remedy=True)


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
    return Injected("storage_full", has_remedy=True)


async def full_server(world: Deployment) -> Injected:
    kind, storage = world.rng.choice([("max_file_store", "file"), ("max_memory_store", "memory")])
    await world.start_standalone(f"{write_accounts()}jetstream {{ {kind}: {world.rng.randint(100, 400)}KB }}")
    await world.add_stream(name := world.pick_name(), storage=storage)
    await _fill(world, name, world.rng.choice([1000, 4000]))
    world.flags = world.rng.choice(
        [["--monitor", world.server.monitor_url], ["--system", login_url(world.server, "sys")]]
    )
    return Injected("storage_full", ("solo",), has_remedy=True)


async def full_stream(world: Deployment) -> Injected:
    await world.start_applications(replicas := await world.start_either())
    limit = world.rng.choice([{"max_msgs": 20}, {"max_bytes": 4000}])
    await world.add_stream(name := world.pick_name(), num_replicas=replicas, discard="new", **limit)
    await _fill(world, name, 100)
    return Injected("stream_full", (name,), has_remedy=True)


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
    wait = world.rng.choice([3, PATIENCE])
    if wait < PATIENCE:  # The consumer does not count as stalled yet, so the command only makes room.
        return Injected("held_by_consumer", (holder,), wait, has_remedy=True, leaves="no_pull_request")
    # Only a worker can empty a work queue.
    return Injected("held_by_consumer no_pull_request", (holder,), wait, has_remedy=retention == "interest")


async def consumer_without_a_client(world: Deployment) -> Injected:
    name, target = await _start_backlog(world), world.rng.choice([None, "deliver"])
    consumer = await world.add_consumer(name, deliver_subject=target)
    return Injected("no_subscriber" if target else "no_pull_request", (consumer,), PATIENCE, has_remedy=True)


async def client_that_left_with_a_message(world: Deployment) -> Injected:
    name = await _start_backlog(world)
    consumer = await world.add_consumer(name, max_ack_pending=1, ack_wait=600)
    client = await world.connect(world.server)
    reader = await client.jetstream().pull_subscribe_bind(consumer, name)
    await retry(reader.fetch)
    await client.close()
    if has_successor := world.rng.random() < 0.7:
        await world.keep_consuming(name, consumer, lambda each: each.ack())
    leaves = "" if has_successor else "no_pull_request"
    return Injected("max_ack_pending", (consumer,), PATIENCE, has_remedy=True, leaves=leaves)


async def client_that_never_acks(world: Deployment) -> Injected:
    name = await _start_backlog(world)
    limit = world.rng.choice([2, 1000])
    consumer = await world.add_consumer(name, max_ack_pending=limit, ack_wait=world.rng.randint(1, 3))
    await world.keep_consuming(name, consumer, lambda _: asyncio.sleep(0))
    return Injected("never_acked", (consumer,), 9, has_remedy=limit == 2, leaves="never_acked")


async def client_that_stopped_acking(world: Deployment) -> Injected:
    """The earlier acks keep the share of redeliveries low."""
    name = await _start_backlog(world)
    await asyncio.gather(*(retry(lambda: world.js.publish(f"{name}.new")) for _ in range(100)))
    consumer = await world.add_consumer(name, ack_wait=4)

    async def handle(message: Any) -> None:  # noqa: ANN401 - a message of nats-py
        await (asyncio.sleep(0) if message.data else message.ack())

    await retry(lambda: world.js.publish(f"{name}.new", b"hangs"))
    await world.keep_consuming(name, consumer, handle, 0.01)
    return Injected("acks_stopped", (consumer,), PATIENCE + 5)


async def handler_slower_than_the_ack_wait(world: Deployment) -> Injected:
    name = await _start_backlog(world)
    timing = world.rng.choice([{"ack_wait": 0.5}, {"ack_wait": 60, "backoff": [0.5, 0.5], "max_deliver": -1}])
    consumer, tasks = await world.add_consumer(name, **timing), set[asyncio.Task[None]]()

    async def ack_late(message: Any) -> None:  # noqa: ANN401 - a message of nats-py
        await asyncio.sleep(3)
        with suppress(nats.errors.Error):
            await message.ack()

    async def handle(message: Any) -> None:  # noqa: ANN401 - a message of nats-py
        tasks.add(task := asyncio.create_task(ack_late(message)))
        task.add_done_callback(tasks.discard)

    await world.keep_consuming(name, consumer, handle, 0.01)
    world.keep_publishing(name)
    return Injected("redelivered", (consumer,), 8, has_remedy=True)


async def pull_larger_than_max_pending(world: Deployment) -> Injected:
    await world.start_standalone(f"{write_accounts()}max_pending: 2MB")
    await world.add_stream(name := world.pick_name())
    for _ in range(150):
        await world.js.publish(f"{name}.new", bytes(200_000))
    consumer = await world.add_consumer(name, ack_wait=3, max_ack_pending=world.rng.choice([50, 1000]))

    async def work() -> None:
        client = await nats.connect(login_url(world.server), allow_reconnect=False, error_cb=ignore_error)
        try:
            for each in await (await client.jetstream().pull_subscribe_bind(consumer, name)).fetch(150, timeout=1):
                await each.ack()
            await flush_commands(client)
        finally:
            await close_quietly(client)

    world.repeat(work, 0.1)
    return Injected("delivery_too_large", (consumer,), 5, has_remedy=True)


async def _start_worker(world: Deployment, stream: str, **config: object) -> str:
    consumer = await world.add_consumer(stream, **config)
    await world.keep_consuming(stream, consumer, lambda each: each.ack())
    return consumer


async def paused_consumer(world: Deployment) -> Injected:
    name = await _start_backlog(world)
    consumer = await _start_worker(world, name)
    world.keep_publishing(name)
    if await world.call_api(f"CONSUMER.PAUSE.{name}.{consumer}", pause_until="2200-01-01T00:00:00Z") is None:
        return Injected("")  # Release 2.10 cannot pause a consumer.
    return Injected("paused", (consumer,), 1, has_remedy=True)


async def misspelt_filter(world: Deployment) -> Injected:
    name = await _start_backlog(world)
    consumer = await _start_worker(world, name, filter_subject=f"{name.upper()}.new")
    return Injected("filter_outside_stream", (consumer,), has_remedy=True)


async def misspelt_source_filter(world: Deployment) -> Injected:
    """No flag of the ``nats`` command edits a source."""
    name = await _start_backlog(world)
    await world.add_stream("copy", sources=[StreamSource(name, filter_subject=f"{name.upper()}.new")])
    return Injected("origin_filtered", ("copy", name), 3)


async def start_beyond_the_stream(world: Deployment) -> Injected:
    name = await _start_backlog(world)
    consumer = await _start_worker(world, name, deliver_policy="by_start_sequence", opt_start_seq=5000)
    return Injected("ahead_of_stream", (consumer,), has_remedy=True)


async def queue_subscriber_without_a_deliver_group(world: Deployment) -> Injected:
    name = await _start_backlog(world)
    consumer = await world.add_consumer(name, deliver_subject="deliver")

    async def handle(message: Any) -> None:  # noqa: ANN401 - a message of nats-py
        await message.ack()

    await (await world.connect(world.server)).subscribe("deliver", "workers", handle)
    return Injected("no_subscriber", (consumer,), PATIENCE, has_remedy=True)


async def pinned_client_that_hangs(world: Deployment) -> Injected:
    name, consumer = await _start_backlog(world), "pinned"
    config: dict[str, object] = {"durable_name": consumer, "ack_policy": "explicit", "priority_policy": "pinned_client"}
    config |= {"priority_groups": ["g"], "priority_timeout": 3600 * 10**9}
    created = await world.call_api(f"CONSUMER.CREATE.{name}.{consumer}", stream_name=name, config=config)
    if "priority_policy" not in created.get("config", {}):
        return Injected("")  # Release 2.10 cannot pin a client.
    client, request = await world.connect(world.server), {"group": "g", "expires": 2 * 10**9}
    inbox = await client.subscribe(client.new_inbox())

    async def work() -> None:
        await client.publish(
            f"$JS.API.CONSUMER.MSG.NEXT.{name}.{consumer}", json.dumps(request).encode(), inbox.subject
        )
        if (message := await inbox.next_msg(5)).reply:
            request["id"] = (message.headers or {})["Nats-Pin-Id"]
            await message.ack()

    await retry(work)
    del request["id"]  # The requests that follow are those of a standby.
    world.repeat(work, 0)
    return Injected("pinned", (consumer,), PATIENCE, has_remedy=True)


async def batch_above_the_limit(world: Deployment) -> Injected:
    name, consumer = await _start_backlog(world), "bulk"
    config = {"durable_name": consumer, "ack_policy": "explicit", "max_batch": world.rng.randint(1, 3)}
    await world.call_api(f"CONSUMER.CREATE.{name}.{consumer}", stream_name=name, config=config)
    await world.keep_consuming(name, consumer, lambda each: each.ack())
    world.flags = ["--watch", "5s"]
    return Injected("pull_rejected", (consumer,), has_remedy=True)


async def exhausted_messages(world: Deployment) -> Injected:
    """A dependency of the handler was down for a while."""
    name = await _start_backlog(world, retention=world.rng.choice(["limits", "workqueue"]))
    consumer, failures = await world.add_consumer(name, max_deliver=2), Counter[int]()

    async def handle(message: Any) -> None:  # noqa: ANN401 - a message of nats-py
        failures[seq := message.metadata.sequence.stream] += 1
        await (message.nak() if seq == 2 and failures[seq] <= 2 else message.ack())

    await world.keep_consuming(name, consumer, handle, 0.01)
    return Injected("max_deliver", (consumer,), 8, has_remedy=True)


async def subject_without_a_consumer(world: Deployment) -> Injected:
    name = await _start_backlog(world, retention="workqueue")
    await _start_worker(world, name, filter_subject=f"{name}.other")
    return Injected("unclaimed", (name,), PATIENCE, has_remedy=True, leaves="no_pull_request")


async def message_too_large_for_a_copy(world: Deployment) -> Injected:
    name = await _start_backlog(world)
    origin = world.rng.choice([{"mirror": StreamSource(name)}, {"sources": [StreamSource(name)]}])
    # On nats-server, a replicated mirror ignores the limit.
    replicas = 1 if "mirror" in origin else (await retry(lambda: world.js.stream_info(name))).config.num_replicas
    await world.add_stream("copy", max_msg_size=1000, num_replicas=replicas, **origin)
    await retry(lambda: world.js.publish(f"{name}.new", bytes(world.rng.randint(2000, 9000))))
    if is_busy := world.rng.random() < 0.5:
        world.keep_publishing(name)
    leaves = "origin_stalled" if "mirror" in origin and not is_busy else ""
    return Injected("origin_stalled", ("copy", name), world.rng.uniform(2, 12), has_remedy=True, leaves=leaves)


async def deliver_prefix_that_is_not_imported(world: Deployment) -> Injected:
    exports = '[{service: "$JS.API.CONSUMER.>"}, {stream: "to.>"}]'
    imports = '[{service: {account: FAR, subject: "$JS.API.CONSUMER.>"}, to: "far.API.CONSUMER.>"}, '
    imports += '{stream: {account: FAR, subject: "to.right.>"}}]'
    far = f"FAR {{ jetstream: enabled, users: [{{user: far, password: pw}}], exports: {exports} }}"
    await world.start_standalone(write_accounts().replace("APP {", f"{far}, APP {{ imports: {imports},"))
    js, name = await world.open_jetstream(world.server, "far"), world.pick_name()
    await js.add_stream(name=name, subjects=[f"{name}.>"])
    await js.publish(f"{name}.new")
    for prefix in ("right", "wrong"):
        source = StreamSource(name, external=ExternalStream("far.API", f"to.{prefix}"))
        await world.add_stream(prefix, **world.rng.choice([{"mirror": source}, {"sources": [source]}]))
    return Injected("origin_stalled", ("wrong", name), world.rng.uniform(1, 22))


async def nak_loop(world: Deployment) -> Injected:
    name, poison = await _start_backlog(world), world.rng.randint(1, 5)
    consumer = await world.add_consumer(name, max_ack_pending=world.rng.choice([1, 1000]))

    async def handle(message: Any) -> None:  # noqa: ANN401 - a message of nats-py
        await (message.nak() if message.metadata.sequence.stream == poison else message.ack())

    reader = await world.js.pull_subscribe_bind(consumer, name)

    async def work() -> None:
        await handle((await reader.fetch())[0])

    world.repeat(work, 0.02)
    return Injected("nak", (consumer,), 3, has_remedy=True, leaves="max_deliver")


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
WITH_REMEDY: tuple[Kind, ...] = (
    *(origin_missing_in_one_domain, deleted_origin, message_too_large_for_a_copy),
    *(full_account, full_server, full_stream, consumer_that_holds_a_full_stream, subject_without_a_consumer),
    *(consumer_without_a_client, client_that_left_with_a_message, client_that_never_acks, nak_loop),
    *(handler_slower_than_the_ack_wait, pull_larger_than_max_pending, paused_consumer, misspelt_filter),
    *(batch_above_the_limit, exhausted_messages, start_beyond_the_stream),
    *(queue_subscriber_without_a_deliver_group, pinned_client_that_hangs),
)
"""The kinds that a ``nats`` command can remedy, at least for some seeds."""
FAULTS: tuple[Kind, ...] = (
    *(killed_server, killed_server_with_unreplicated_streams, paused_server, partitioned_server, lost_majority),
    *(lagging_replica, lost_leaf_node, subject_stored_on_a_leaf_node, deliver_prefix_that_is_not_imported),
    *(misspelt_source_filter, client_that_stopped_acking, acks_without_permission, publish_without_permission),
    *WITH_REMEDY,
)
"""A seed selects the entry at its remainder, so that consecutive seeds cover all kinds."""
