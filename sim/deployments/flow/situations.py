"""Situations in which one party is slow or greedy. Each draws its sizes, speeds and places, and judges the servers.

The rules are those of docs/decisions/0037: a slow party delays only the requests that need it, a link that makes
progress stays open, and a server holds only so much for one connection.
"""

import json
from collections.abc import Callable
from typing import Any, Final

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from sim.deployments.flow.client import FlowClient
from sim.deployments.flow.site import MAX_PAYLOAD, FlowSite, Steps
from sim.world.choices import pick_one

_PROMPT: Final[Nanos] = 100 * MILLISECOND
"""The time for a request that needs nobody who is slow."""
_LINK_GRACE: Final[Nanos] = 2 * SECOND
_TRANSFER_MAX: Final[Nanos] = 30 * SECOND
_SIZES: Final = (500, 2_000, MAX_PAYLOAD // 2)
_TOO_MANY: Final = 429
_TOO_LARGE: Final = 10199
_TOO_MANY_BATCHES: Final = 10210


def _keep_publishing(site: FlowSite, client: FlowClient, subject: str, is_done: Callable[[], bool]) -> Steps[None]:
    """Require prompt acks for a bystander, until ``is_done`` returns true or any transfer must have ended."""
    deadline = site.world.now + _TRANSFER_MAX + 10 * SECOND
    while not is_done() and site.world.now < deadline:
        yield from site.publish(client, subject, b"x", _PROMPT)
        yield from site.wait_until(is_done, SECOND)


def cross_slow_link(site: FlowSite) -> Steps[None]:
    """Flood a slow route or leaf node connection. Every message arrives, and the link stays open."""
    rng, other = site.rng, pick_one(site.rng, site.followers)
    source, target = pick_one(rng, ((site.leader, other), (site.leaf_hub, site.leaf), (site.leaf, site.leaf_hub)))
    size, total = pick_one(rng, _SIZES), site.held_bytes * rng.between(2, 12) // 4
    publisher, subscriber = site.connect(source), site.connect(target)
    subscriber.subscribe("flood")
    yield site.world.timeout(_PROMPT)
    site.network.link(source.name, target.name).bytes_per_second = total * SECOND // rng.between(SECOND, _TRANSFER_MAX)
    payloads = [b"%0*d" % (size, number) for number in range(total // size)]
    publisher.send(b"".join([wire.pub(b"flood", each) for each in payloads]))
    bystander, subject = (site.leaf, "LEAF.a") if source is site.leaf else (site.leader, "HUB.a")
    yield from _keep_publishing(
        site, site.connect(bystander), subject, lambda: len(subscriber.messages) >= len(payloads)
    )
    arrived, flood = [each.payload for each in subscriber.messages], f"flood from {source.name} to {target.name}"
    site.require(arrived == payloads, flood, f"all {len(payloads)} messages", f"{len(arrived)} had arrived")
    site.require_open_links()
    site.require_bounded_buffers(site.held_bytes)


def publish_past_frozen_subscriber(site: FlowSite) -> Steps[None]:
    """Freeze a subscriber of a stream's subject, or its server. The acks stay prompt, apart from one at the limit."""
    rng = site.rng
    frozen = pick_one(rng, (*site.followers, site.leaf, None))
    awake = [each for each in site.hub if each is not frozen]
    subscriber, publisher = site.connect(frozen or pick_one(rng, awake)), site.connect(pick_one(rng, awake))
    subscriber.subscribe("HUB.a")
    yield site.world.timeout(_PROMPT)
    subscriber.bytes_per_second = 0
    if frozen is not None:
        frozen.host.pause()
    size, delays = pick_one(rng, _SIZES[1:]), 0
    for sent in range(0, 3 * site.held_bytes, size):
        # A route to a follower carries each message twice: for the subscriber, and as a log entry.
        began, may_wait = site.world.now, frozen is not None and 5 * sent > 2 * site.held_bytes and not delays
        yield from site.publish(publisher, "HUB.a", bytes(size), _PROMPT + (_LINK_GRACE if may_wait else 0))
        delays += site.world.now - began > _PROMPT
    site.require_bounded_buffers(2 * site.held_bytes)


def send_burst_of_reads(site: FlowSite) -> Steps[None]:
    """Send many reads in one write. Each gets one reply, which is an error only if it has to cross a link."""
    rng = site.rng
    client, size = site.connect(site.leader), pick_one(rng, _SIZES[1:])
    yield from site.publish(client, "HUB.a", bytes(size), _PROMPT)
    server = pick_one(rng, (site.leader, site.leader, *site.followers, site.leaf))
    subject, body = pick_one(
        rng, (("DIRECT.GET.HUB", b'{"seq":1}'), ("STREAM.MSG.GET.HUB", b'{"seq":1}'), ("STREAM.INFO.HUB", b""))
    )
    reader, count = site.connect(server), rng.between(200, 500)
    reader.bytes_per_second = pick_one(rng, (-1, 100_000, 500_000))
    inboxes = reader.send_requests(f"$JS.hub.API.{subject}", [body] * count)
    reading = SECOND * count * size // reader.bytes_per_second if reader.bytes_per_second > 0 else 0
    yield from site.wait_until(lambda: len(reader.replies) == count or reader.is_closed, reading + _TRANSFER_MAX)
    site.require_open_links()
    if server is site.leader and not subject.startswith("DIRECT"):  # Any replica can answer a direct get.
        errors = [each for each in inboxes if "error" in reader.read_reply(each)]
        site.require(not errors and not reader.is_closed, subject, "no error", f"{len(errors)} reads had failed")
        site.require_bounded_buffers(site.backlog_bytes)
    answered = sum(len(reader.replies.get(each, [])) == 1 for each in inboxes)
    # The replies of other servers can exceed ``max_pending``, which makes the client a slow consumer.
    site.require(answered == count or reader.is_closed, subject, f"{count} replies", f"there were {answered}")
    site.require_bounded_buffers(2 * site.held_bytes)


def fill_atomic_batches(site: FlowSite) -> Steps[None]:
    """Add to open atomic batches until a message is refused. A batch of ordinary size can be committed afterwards."""
    client, batches = site.connect(pick_one(site.rng, site.hub)), site.rng.between(1, 5)
    size, number, reply = pick_one(site.rng, _SIZES[1:]), 0, dict[str, Any]()
    while "error" not in reply:
        held = number * size
        site.require(held <= site.held_bytes, "atomic batches", f"at most {site.held_bytes} bytes", f"{held} were open")
        pairs = [
            (b"Nats-Batch-Id", b"%d" % (number % batches)),
            (b"Nats-Batch-Sequence", b"%d" % (number // batches + 1)),
        ]
        reply = yield from site.request(client, "HUB.a", bytes(size), _PROMPT, headers.build(b"", pairs))
        number += 1
    error = _TOO_LARGE if batches == 1 else _TOO_MANY_BATCHES
    site.require(reply["error"]["err_code"] == error, "atomic batches", f"error {error}", f"the reply was {reply}")
    pairs = [(b"Nats-Batch-Id", b"small"), (b"Nats-Batch-Sequence", b"1"), (b"Nats-Batch-Commit", b"1")]
    reply = yield from site.request(client, "HUB.a", b"x", _PROMPT, headers.build(b"", pairs))
    site.require(reply.get("seq") == 1, "commit of a small batch", "the sequence 1", f"the reply was {reply}")


def abandon_large_pull(site: FlowSite) -> Steps[None]:
    """Let one of two workers disconnect with unread deliveries. The other gets none of its messages twice."""
    rng, admin = site.rng, site.connect(site.leader)
    config: dict[str, object] = {"durable_name": "C", "ack_policy": "none"}
    if rng.below(2):
        config |= {"ack_policy": "explicit", "max_deliver": 1}
    request = {"stream_name": "HUB", "config": config}
    yield from site.request(admin, "$JS.API.CONSUMER.CREATE.HUB.C", json.dumps(request).encode(), SECOND)
    for _ in range(60):
        yield from site.publish(admin, "HUB.a", bytes(_SIZES[-1]), _PROMPT)
    stuck, worker = site.connect(pick_one(rng, site.hub)), site.connect(pick_one(rng, site.hub))
    stuck.bytes_per_second = 0
    stuck.send_requests("$JS.API.CONSUMER.MSG.NEXT.HUB.C", [b"30"])
    yield site.world.timeout(rng.between(_PROMPT, SECOND))
    worker.send_requests("$JS.API.CONSUMER.MSG.NEXT.HUB.C", [b"1000"])
    yield site.world.timeout(SECOND)
    stuck.disconnect()
    yield site.world.timeout(3 * SECOND)
    _require_no_repeats(site, worker, 60)


def request_large_reply_over_leaf(site: FlowSite) -> Steps[None]:
    """Ask across the leaf node connection for a reply above ``max_payload``. It gets an answer, and the link stays."""
    near, far, name = pick_one(site.rng, ((site.leaf, site.leader, "HUB"), (site.leaf_hub, site.leaf, "LEAF")))
    client = site.connect(far)
    for number in range(MAX_PAYLOAD // 100):
        yield from site.publish(client, f"{name}.{number:0200d}", b"", _PROMPT)
    subject = f"$JS.{name.lower()}.API.STREAM.INFO.{name}"
    reply = yield from site.request(site.connect(near), subject, b'{"subjects_filter":">"}', SECOND)
    site.require("state" in reply or "error" in reply, subject, "the info or an error", f"the reply was {reply}")
    site.require_open_links()


def flood_stream_without_quorum(site: FlowSite) -> Steps[None]:
    """Freeze a stream's followers under a flood. Others are served, and only a leaf node's clients are refused."""
    rng = site.rng
    server = site.leaf if site.leaf_hub is site.leader and rng.below(2) else site.leader
    publisher, neighbour, listener = site.connect(server), site.connect(server), site.connect(site.leader)
    listener.subscribe("news")
    yield site.world.timeout(_PROMPT)
    for follower in site.followers:
        follower.host.pause()
    size = pick_one(rng, _SIZES[1:])
    inboxes = publisher.send_requests("HUB.a", [bytes(size)] * (3 * site.held_bytes // size))
    yield site.world.timeout(1_500 * MILLISECOND)  # After 2 s, a frozen route may be closed, which causes an election.
    neighbour.send(wire.pub(b"news", b""))
    is_prompt = yield from site.wait_until(lambda: bool(listener.messages), _PROMPT)
    site.require(is_prompt, f"message of a neighbour on {server.name}", "a prompt delivery", "it had not arrived")
    assert site.leader.node is not None
    held = max(each.work.backlog_bytes for each in site.leader.node.groups())
    limit = (2 * site.held_bytes if server is site.leaf else site.backlog_bytes) + site.network.socket_bytes + 2 * size
    site.require(held <= limit + size, "backlog of HUB", f"at most {limit + size} bytes", f"it had {held}")
    for follower in site.followers:
        follower.host.resume()
    yield from site.wait_until(lambda: len(publisher.replies) == len(inboxes), _TRANSFER_MAX)
    codes = {publisher.read_reply(each).get("error", {}).get("code") for each in inboxes}
    is_right = len(publisher.replies) == len(inboxes) and codes <= {None, _TOO_MANY if server is site.leaf else None}
    site.require(is_right, "flood of HUB", f"{len(inboxes)} acks", f"{len(publisher.replies)} had the codes {codes}")
    site.require_open_links()


def abandon_queue_group(site: FlowSite) -> Steps[None]:
    """Let one of two members of a deliver group disconnect with unread deliveries. The other gets no repeat."""
    rng, admin = site.rng, site.connect(site.leader)
    config = {"durable_name": "C", "ack_policy": "none", "deliver_subject": "out", "deliver_group": "q"}
    request = json.dumps({"stream_name": "HUB", "config": config}).encode()
    yield from site.request(admin, "$JS.API.CONSUMER.CREATE.HUB.C", request, SECOND)
    # A receipt does not tell apart two members that share another server.
    near = pick_one(rng, site.hub)
    far = pick_one(rng, [each for each in site.hub if each is not near or near is site.leader])
    stuck, worker = site.connect(near), site.connect(far)
    for member in (stuck, worker):
        member.send(wire.sub(b"out", b"1", b"q"))
    yield site.world.timeout(_PROMPT)
    stuck.bytes_per_second = 0
    for _ in range(40):
        yield from site.publish(admin, "HUB.a", bytes(_SIZES[-1]), _PROMPT)
    stuck.disconnect()
    yield site.world.timeout(3 * SECOND)
    _require_no_repeats(site, worker, 40)


def _require_no_repeats(site: FlowSite, worker: FlowClient, published: int) -> None:
    """Require that ``worker`` has each message once, apart from those in the kernels of the client that has left."""
    seqs = [each.reply.split(b".")[-4] for each in worker.messages]
    repeats = len(seqs) - len(set(seqs))
    site.require(not repeats, "deliveries to the second worker", "no repeat", f"it had {repeats}")
    least = published - 2 * site.network.socket_bytes // _SIZES[-1] - 1
    site.require(len(seqs) >= least, "deliveries to the second worker", f"at least {least}", f"it had {len(seqs)}")


SITUATIONS: Final[tuple[Callable[[FlowSite], Steps[None]], ...]] = (
    cross_slow_link,
    publish_past_frozen_subscriber,
    send_burst_of_reads,
    fill_atomic_batches,
    abandon_large_pull,
    abandon_queue_group,
    request_large_reply_over_leaf,
    flood_stream_without_quorum,
)
