"""Fault rules for messages, and faults of whole servers."""

import asyncio
from typing import Any

import pytest
from nats.js.errors import APIError, NoStreamResponseError, ServiceUnavailableError

from refjs.control import AsyncControl, Control, ControlError
from refjs.control.actions import EFFECTS, FRAME_KINDS, Action
from refjs.control.operations import ACTIONS, OPERATIONS
from refjs.control.traffic import classify_inbound
from tests.control.helpers import PATIENCE, Shop, coroutine
from tests.support.manual import sections
from tests.support.waiting import flush_commands, until_async

pytestmark = pytest.mark.refjs(frozen=True, seed=1)
cluster = pytest.mark.refjs(size=3)


async def is_pending(server: AsyncControl, task: asyncio.Task[int], duration: str = "0") -> bool:
    """Advance the clock, and return whether a publish still waits for its ack."""
    await server.advance(duration)
    return not task.done()


async def leader(shop: Shop) -> str:
    info = (await shop.js.stream_info("ORDERS")).cluster
    return str(info and info.leader)


def test_fault_names_match_the_operation_table_and_the_simulator() -> None:
    """The manual has every action and kind of frame, and a server fault has the name that the simulator gives it."""
    assert EFFECTS.keys() == set(Action)
    manual = sections("test-an-application/test-servers.md", "Fault rules")
    assert [name for name in (*ACTIONS, *FRAME_KINDS) if f"`{name}`" not in manual] == []
    handlers = [name for name, each in OPERATIONS.items() if "outages" in each.handler]
    plans = sections("lists/plans.md", "Faults")
    assert [name for name in handlers if f"| `{name}` |" not in plans] == ["faults", "heal"]


@pytest.mark.parametrize(
    ("subject", "expected"),
    [
        ("orders.new", ("publish", "", "", 0)),
        ("$JS.ACK.S.c.1.7.9.0.0", ("ack", "S", "c", 7)),
        ("$JS.ACK._.hash.S.c.1.7.9.0.0.extra", ("ack", "S", "c", 7)),
        ("$JS.ACK.short", ("ack", "", "", 0)),
        ("$JS.API.CONSUMER.MSG.NEXT.S.c", ("pull", "S", "c", 0)),
        ("$JS.hub.API.CONSUMER.DURABLE.CREATE.S.c", ("api", "S", "c", 0)),
        ("$JS.API.STREAM.MSG.GET.S", ("api", "S", "", 0)),
        ("$JS.API.DIRECT.GET.S.orders.new", ("api", "S", "", 0)),
        ("$JS.API", ("api", "", "", 0)),
    ],
)
def test_subject_is_parsed_into_kind_stream_and_consumer(subject: str, expected: tuple[str, str, str, int]) -> None:
    """Rules find the kind, the stream and the consumer in every form of subject."""
    seen = classify_inbound(subject.encode())
    assert (seen.kind, seen.stream, seen.consumer, seen.seq) == expected


@pytest.mark.parametrize(
    ("fields", "stored"),
    [
        ({"nth": 2}, "13456"),
        ({"every": 2}, "135"),
        ({"limit": 2}, "3456"),
        ({"every": 2, "limit": 1}, "13456"),
        ({"skip": 2, "limit": 2}, "1256"),
        ({"subject": "*.3"}, "12456"),
        ({"stream": "ORDERS", "client": "shop"}, ""),
        ({"stream": "OTHER"}, "123456"),
        ({"client": "other"}, "123456"),
    ],
)
@coroutine
async def test_drop_rule_hits_exactly_the_selected_messages(
    refjs_async: AsyncControl, fields: dict[str, Any], stored: str
) -> None:
    """A rule drops exactly the messages that its conditions select, and counts them."""
    shop = await Shop.open(refjs_async)
    await refjs_async.fault("drop", **fields)
    for number in "123456":
        await shop.nc.publish(f"orders.{number}")
    await flush_commands(shop.nc)
    subjects = (await shop.js.stream_info("ORDERS", subjects_filter=">")).state.subjects or {}
    assert "".join(sorted(each[-1] for each in subjects)) == stored
    assert (await refjs_async.faults())["faults"][0]["hits"] == 6 - len(stored)


@coroutine
async def test_same_seed_drops_the_same_messages(refjs_async: AsyncControl) -> None:
    """The same seed selects the same messages, and another seed selects others."""
    shop, runs = await Shop.at(refjs_async.url), []
    for seed in (1, 1, 2):
        await refjs_async.fault("drop", chance=0.25, seed=seed)
        subscription = await shop.nc.subscribe("n")
        for number in range(200):
            await shop.nc.publish("n", b"%d" % number)
        await refjs_async.advance("0")
        runs.append([(await subscription.next_msg()).data for _ in range(subscription.pending_msgs)])
        await refjs_async.heal()
    assert runs[0] == runs[1] != runs[2]
    assert 125 < len(runs[0]) < 175


@coroutine
async def test_a_rule_that_never_matched_shows_its_nearest_miss(refjs_async: AsyncControl) -> None:
    """The nearest miss is the message that differs least, with the condition that it failed."""
    shop = await Shop.open(refjs_async)
    await refjs_async.fault("drop", subject="order.new", client="shop")
    assert "no message has passed" in (await refjs_async.faults())["text"][0]
    await shop.nc.publish("billing.new")
    await shop.order()
    await shop.count()
    [rule] = (await refjs_async.faults())["faults"]
    assert rule["nearest_miss"] == "the publish message on orders.new: its subject is orders.new, not order.new"


@pytest.mark.parametrize(
    ("action", "on", "deliveries"),
    [
        ("drop", "ack", [1, 1]),
        ("drop", "delivery", [1]),
        ("duplicate", "delivery", [1, 1]),
        ("duplicate", "publish", [1, 2]),
    ],
)
@coroutine
async def test_dropped_ack_or_delivery_redelivers_and_duplicate_arrives_twice(
    refjs_async: AsyncControl, action: str, on: str, deliveries: list[int]
) -> None:
    """A lost ack or delivery causes one redelivery, and a duplicate arrives twice."""
    shop = await Shop.open(refjs_async)
    await shop.consume()
    await refjs_async.fault(action, on=on, stream="ORDERS", nth=1)
    await shop.order()
    fired = (await refjs_async.advance("1h"))["fired"]
    assert (shop.seen, len(fired)) == (deliveries, int(action == "drop"))
    assert "fault" in [each["cause"] for each in (await refjs_async.explain(stream="ORDERS"))["history"]]


@pytest.mark.parametrize(("on", "stored"), [("publish", 0), ("reply", 1)])
@coroutine
async def test_delayed_message_arrives_on_the_test_clock(refjs_async: AsyncControl, on: str, stored: int) -> None:
    """A delayed message arrives when the clock reaches the end of the delay."""
    shop = await Shop.open(refjs_async)
    await refjs_async.fault("delay", on=on, duration="1m", limit=1)
    order = await shop.start_order()
    assert await is_pending(refjs_async, order, "59s")
    assert await shop.count() == stored
    assert not await is_pending(refjs_async, order, "1s")
    assert await order == 1


@coroutine
async def test_lasting_rule_ends_that_long_after_its_first_hit(refjs_async: AsyncControl) -> None:
    """The time before the first hit does not count."""
    shop = await Shop.open(refjs_async)
    await refjs_async.fault("refuse", lasting="3s")
    for pause in ("1h", "2s"):
        await refjs_async.advance(pause)
        with pytest.raises(NoStreamResponseError):
            await shop.order()
    await refjs_async.advance("1s")
    assert await shop.order() == 1


@cluster
@pytest.mark.parametrize(("action", "fields"), [("hand_over", {}), ("pause_leader", {"duration": "1h"})])
@coroutine
async def test_rule_replaces_the_leader_of_its_messages_stream(
    refjs_async: AsyncControl, action: str, fields: dict[str, str]
) -> None:
    """The client's own server keeps running."""
    shop = await Shop.open(refjs_async)
    await refjs_async.hand_over("ORDERS", to="n2")
    await refjs_async.fault(action, nth=1, **fields)
    await shop.nc.publish("orders.new")
    await refjs_async.advance("10s")
    assert await leader(shop) in ("n1", "n3")


@coroutine
async def test_refuse_rule_returns_the_configured_error(refjs_async: AsyncControl) -> None:
    """A refused request gets the chosen API error, or no responders, and has no effect."""
    shop = await Shop.open(refjs_async)
    await refjs_async.fault("refuse", error=10077, nth=1)
    await refjs_async.fault("refuse", nth=2)
    await refjs_async.fault("refuse", on="api", stream="ORDERS", error=10008, nth=1)
    with pytest.raises(APIError, match=r"10077.*injected fault"):
        await shop.order()
    with pytest.raises(NoStreamResponseError):
        await shop.order()
    with pytest.raises(APIError, match="temporarily unavailable"):
        await shop.js.delete_stream("ORDERS")
    assert await shop.order() == 1


@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize(
    ("action", "stored"), [("disconnect", 0), ("lose_reply", 1), ("crash_before_write", 0), ("crash_after_write", 1)]
)
@coroutine
async def test_fault_without_a_pub_ack_stores_the_message_by_its_action(
    refjs_hub: Control, size: int, action: str, stored: int
) -> None:
    """The publisher gets no ack, and the action decides whether the message is stored."""
    async with await refjs_hub.aio.create(size=size, frozen=True) as server:
        shop = await Shop.open(server)
        if size > 1:
            await server.hand_over("ORDERS", to="n1")
        await server.fault(action, nth=1)
        order = await shop.start_order()
        assert await is_pending(server, order, "10s")
        order.cancel()
        if action != "lose_reply":
            await until_async(lambda: shop.nc.is_closed, seconds=20)
        assert await (await Shop.at(server.url)).order() == stored + 1


@pytest.mark.parametrize(
    ("fault", "settings", "kept"),
    [
        ("kill", {"without": ["synced-acks"]}, 2),
        ("power_failure", {"release": "refjs"}, 2),
        ("power_failure", {}, 1),
        ("power_failure", {"without": ["synced-acks"]}, 1),
        ("power_failure", {"without": ["synced-acks"], "sync_always": True}, 2),
    ],
)
@coroutine
async def test_only_a_power_failure_loses_unsynced_data(
    refjs_hub: Control, fault: str, settings: dict[str, Any], kept: int
) -> None:
    """Without ``synced-acks``, a power failure loses the messages since the last fsync on the test clock."""
    async with await refjs_hub.aio.create(frozen=True, **settings) as server:
        shop = await Shop.open(server)
        await shop.order()
        await server.advance("2m")
        await shop.order()
        assert (await shop.control(fault, duration="5s"))["id"] == 1  # The reply precedes the disconnect.
        await until_async(lambda: shop.nc.is_closed, seconds=20)
        assert (await server.advance("4s"), await server.status())[1]["members"][0]["state"] == "down"
        await server.advance("1s")
        assert await (await Shop.at(server.url)).count() == kept


@coroutine
async def test_a_paused_server_catches_up(refjs_async: AsyncControl) -> None:
    """A paused server handles its input in order after the pause, even from a client that has disconnected."""
    shop, other = await Shop.open(refjs_async), await Shop.at(refjs_async.url)
    await refjs_async.pause(duration="1m")
    await other.nc.publish("orders.last_words")
    await other.nc.close()
    order = await shop.start_order()
    assert await is_pending(refjs_async, order, "59s")
    await refjs_async.advance("1s")
    await order
    assert await shop.count() == 2


@coroutine
async def test_a_full_disk_stops_jetstream_until_it_is_healed(refjs_async: AsyncControl) -> None:
    """A write to a full disk is not acknowledged, and the earlier data survives."""
    shop = await Shop.open(refjs_async)
    await shop.order()
    await refjs_async.disk_full()
    order = await shop.start_order()
    assert await is_pending(refjs_async, order)
    order.cancel()
    await refjs_async.heal()
    assert await (await Shop.at(refjs_async.url)).order() == 2


@coroutine
async def test_disk_at_its_capacity_rejects_publishes_until_healed(refjs_async: AsyncControl) -> None:
    """The publisher gets an error, and keeps its connection because the server needs no restart."""
    shop = await Shop.open(refjs_async)
    await shop.order()
    await refjs_async.disk_full(capacity=100)
    with pytest.raises(ServiceUnavailableError, match="insufficient resources"):
        await shop.order()
    await refjs_async.heal()
    assert await shop.order() == 2


@pytest.mark.parametrize(
    ("options", "slowness"),
    [({}, {"write": "1s"}), ({"sync_always": True}, {"sync": "1s"}), ({"size": 3, "release": "refjs"}, {"sync": "1s"})],
)
@coroutine
async def test_a_slow_disk_delays_acks(refjs_hub: Control, options: dict[str, Any], slowness: dict[str, str]) -> None:
    """An ack waits for the slow write or fsync on which it depends."""
    async with await refjs_hub.aio.create(frozen=True, **options) as server:
        shop = await Shop.open(server)
        await server.slow_disk("all", **slowness)
        order = await shop.start_order()
        await until_async(lambda: not shop.nc.pending_data_size, seconds=20)
        assert await is_pending(server, order, "999ms")
        await server.advance("2s")
        assert await order == 1


@cluster
@pytest.mark.parametrize("fault", ["kill", "pause", "partition", "power_failure"])
@coroutine
async def test_a_cluster_survives_the_loss_of_its_leader(refjs_async: AsyncControl, fault: str) -> None:
    """Advancing the clock elects a new leader, and the old leader catches up after the fault."""
    shop = await Shop.open(refjs_async)
    assert (await refjs_async.hand_over("ORDERS", to="n2"))["leader"] == await leader(shop) == "n2"
    await shop.order()
    assert (await refjs_async.call(fault, stream="ORDERS"))["text"] == [f"Fault 1: {fault} of n2 until heal"]
    await refjs_async.advance("10s")
    assert (await shop.order(), await leader(shop) != "n2") == (2, True)
    await refjs_async.heal(1)
    await refjs_async.advance("10s")
    await refjs_async.hand_over("ORDERS", to="n2")
    assert (await shop.count(), await leader(shop)) == (2, "n2")


@cluster
@pytest.mark.refjs(release="refjs")
@coroutine
async def test_waiting_pull_moves_to_the_next_leader_after_a_kill(refjs_async: AsyncControl) -> None:
    """The cluster's time lags behind the test clock, which must not make the request wait too long for a leader."""
    shop = await Shop.open(refjs_async)
    await refjs_async.hand_over("ORDERS", to="n2")
    await shop.js.add_consumer("ORDERS", durable_name="billing")
    inbox = await shop.nc.subscribe("pulled")
    await shop.nc.publish("$JS.API.CONSUMER.MSG.NEXT.ORDERS.billing", b"1", reply="pulled")
    await refjs_async.advance("1s")

    await refjs_async.call("kill", stream="ORDERS")
    await refjs_async.advance("10s")
    await shop.order()

    assert (await inbox.next_msg(timeout=PATIENCE)).data == b"order"


@pytest.mark.parametrize(
    ("operation", "fields", "sentence"),
    [
        ("fault", {}, "the field action is missing"),
        ("fault", {"action": "explode"}, "action must be one of drop, delay"),
        ("fault", {"action": ["drop"]}, "action must be one of drop, delay"),
        ("fault", {"action": "delay"}, "delay needs a duration"),
        ("fault", {"action": "drop", "duration": "1s"}, "drop takes no duration"),
        ("fault", {"action": "drop", "consumer": "c"}, "a publish has no consumer"),
        ("fault", {"action": "drop", "subject": "a..b"}, "subject must be a subject"),
        ("fault", {"action": "drop", "chance": 1.5}, "chance must be a number above 0"),
        ("fault", {"action": "drop", "nth": True}, "nth must be a whole number"),
        ("fault", {"action": "drop", "nth": 1, "every": 2}, "nth and every exclude each other"),
        ("fault", {"action": "refuse", "error": 7}, "7 is not a JetStream error code"),
        ("fault", {"action": "refuse", "on": "delivery"}, "refuse applies to messages from clients"),
        ("fault", {"action": "hand_over"}, "hand_over needs a cluster"),
        ("fault", {"action": "drop", "on": "subscribe", "subject": "a"}, "can select only by client"),
        ("fault", {"action": "cut"}, "cut applies to frames from the server"),
        ("fault", {"action": "refuse", "text": "busy"}, "text must be a status"),
        ("fault", {"action": "disconnect", "text": "a\r\nPING"}, "text must be a status"),
        ("fault", {"action": "drop", "subjekt": "a"}, 'there is no fault field "subjekt"; did you mean "subject"'),
        ("heal", {"id": 9}, 'there is no fault "9"; none exists yet'),
        ("kill", {"target": "n9"}, 'there is no target "n9"; use one of all, follower, leader, n1'),
        ("kill", {"target": "follower"}, "the metadata group has no follower"),
        ("power_failure", {"targets": ["n1", "n9"]}, 'there is no target "n9"'),
        ("pause", {"stream": "NONE"}, 'there is no stream "NONE"'),
        ("partition", {}, "a partition needs a cluster"),
        ("hand_over", {}, "hand_over needs a cluster"),
    ],
)
def test_invalid_fault_is_rejected_and_changes_nothing(
    refjs_sync: Control, operation: str, fields: dict[str, object], sentence: str
) -> None:
    """An invalid fault is rejected with a one-sentence error."""
    with pytest.raises(ControlError, match=sentence):
        refjs_sync.call(operation, **fields)
    assert (refjs_sync.faults()["faults"], refjs_sync.status()["members"][0]["state"]) == ([], "up")
