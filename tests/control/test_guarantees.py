"""A test server has the guarantees of refjs only on request. Each is reported when it was used, and can be off."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest
from nats.errors import NoRespondersError
from nats.js.errors import APIError, NoStreamResponseError, NotFoundError

from refjs.control import AsyncControl, Control, ControlError, LocalHub
from refjs.core.types.guarantee import Guarantee
from tests.control.helpers import PATIENCE, Shop, coroutine

NEXT = "$JS.API.CONSUMER.MSG.NEXT.ORDERS.c"


async def open_shop(server: AsyncControl, **config: object) -> Shop:
    """Create the stream, with a leader to which the client is not connected."""
    shop = await Shop.open(server, **config)
    await server.advance("2s")
    await server.hand_over("ORDERS", to="n2")
    return shop


async def restart_all(server: AsyncControl, fault: str) -> Shop:
    await getattr(server, fault)("all", duration="1s")
    await server.advance("20s")
    return await Shop.at(server.url)


async def reads_own_writes(server: AsyncControl) -> bool:
    shop = await open_shop(server, allow_direct=True)
    try:
        for _ in range(300):
            await shop.js.get_msg("ORDERS", await shop.order(), direct=True)
    except NotFoundError:
        return False
    return True


async def gets_exact_conflict(server: AsyncControl) -> bool:
    shop, expected = await open_shop(server), {"Nats-Expected-Last-Subject-Sequence": "0"}
    writes = [shop.js.publish("orders.key", headers=expected) for _ in range(2)]
    first, second = await asyncio.gather(*writes, return_exceptions=True)
    assert (first.seq, type(second).__mro__.count(APIError)) == (1, 1)
    return {10071: True, 10164: False}[second.err_code]


async def keeps_pull_in_step_down(server: AsyncControl) -> bool:
    shop = await open_shop(server)
    await shop.js.add_consumer("ORDERS", durable_name="c")
    inbox = await shop.nc.subscribe("inbox")
    await shop.nc.publish(NEXT, b"1", reply="inbox")
    await server.advance("1s")
    await server.hand_over("ORDERS", to="n3")
    await shop.order()
    return (await inbox.next_msg(PATIENCE)).data == b"order"


async def fails_over_within_a_second(server: AsyncControl) -> bool:
    shop = await open_shop(server)
    await server.kill("n2")
    await server.advance("1s")
    try:
        return await shop.order() == 1
    except NoStreamResponseError:
        return False


async def keeps_consumer_of_killed_server(server: AsyncControl) -> bool:
    shop = await open_shop(server)
    await shop.js.add_consumer("ORDERS", durable_name="c", num_replicas=1)
    await shop.order()
    await server.advance("3s")
    await server.kill("n2", duration="30s")
    await server.advance("20s")
    try:
        return (await shop.nc.request(NEXT, b"1", PATIENCE, old_style=True)).data == b"order"
    except NoRespondersError:
        await server.advance("20s")
        assert (await shop.nc.request(NEXT, b"1", PATIENCE, old_style=True)).data == b"order"
        return False


async def remembers_removed_id(server: AsyncControl) -> bool:
    shop, identity = await open_shop(server), {"Nats-Msg-Id": "1"}
    await shop.js.publish("orders.new", headers=identity)
    await shop.js.purge_stream("ORDERS")
    await server.advance("2s")
    shop = await restart_all(server, "kill")
    first, second = [await shop.js.publish("orders.new", headers=identity) for _ in range(2)]
    assert (second.duplicate, second.seq) == (True, first.seq)
    return bool(first.duplicate)


async def keeps_memory_stream(server: AsyncControl) -> bool:
    await (await open_shop(server, storage="memory")).order()
    return await (await restart_all(server, "kill")).count() == 1


async def keeps_acknowledged_message(server: AsyncControl) -> bool:
    shop = await open_shop(server)
    await server.advance("3m")
    await shop.count()
    await shop.order()
    return await (await restart_all(server, "power_failure")).count() == 1


PROBES: dict[Guarantee, Callable[[AsyncControl], Awaitable[bool]]] = {
    Guarantee.FRESH_READS: reads_own_writes,
    Guarantee.EXACT_CONFLICTS: gets_exact_conflict,
    Guarantee.SEAMLESS_STEP_DOWN: keeps_pull_in_step_down,
    Guarantee.FAST_FAILOVER: fails_over_within_a_second,
    Guarantee.REPLICATED_CONSUMERS: keeps_consumer_of_killed_server,
    Guarantee.DURABLE_DEDUPLICATION: remembers_removed_id,
    Guarantee.DURABLE_MEMORY: keeps_memory_stream,
    Guarantee.SYNCED_ACKS: keeps_acknowledged_message,
}


@pytest.mark.parametrize("switch", ["refjs", "without", "default"])
@pytest.mark.parametrize("guarantee", Guarantee)
@coroutine
async def test_guarantee_holds_unless_it_is_switched_off(refjs_hub: Control, guarantee: Guarantee, switch: str) -> None:
    """``status`` names a guarantee only if it has held."""
    fields = {"refjs": {"release": "refjs"}, "without": {"without": guarantee}, "default": {}}[switch]
    async with await refjs_hub.aio.create(size=3, frozen=True, seed=1, **fields) as server:
        assert await PROBES[guarantee](server) == (switch == "refjs")
        assert (guarantee in (await server.status())["used_guarantees"]) == (switch == "refjs")


@coroutine
async def test_old_release_has_its_own_api_and_names_its_bugs(refjs_hub: Control) -> None:
    """2.10 ignores a setting that it does not know. A bug is still named after its stream has been deleted."""
    async with await refjs_hub.aio.create(release="2.10.29") as server:
        shop = await Shop.open(server, allow_msg_ttl=True, retention="interest")
        assert not (await shop.js.stream_info("ORDERS")).config.allow_msg_ttl
        await shop.js.delete_stream("ORDERS")
        status = await server.status()

    assert (status["release"], shop.nc.connected_server_version.patch) == ("2.10.29", 29)
    assert any("STR-RET-005/3" in each for each in status["known_bugs"])


def test_release_of_the_hub_is_the_default_of_its_servers() -> None:
    """A request can choose another one, also with the field name of 0.5.0."""
    with LocalHub(release="2.12") as hub:
        requests = [{}, {"release": "refjs"}, {"profile": "nats-2.15"}, {"without": "fresh-reads"}]
        assert [hub.call("create", **each)["release"] for each in requests] == ["2.12.8", "refjs", "2.15.4", "refjs"]
        with pytest.raises(ControlError, match="release must be a string with a nats-server release"):
            hub.create(release=2.1)


@pytest.mark.long
@coroutine
async def test_crash_after_write_keeps_the_message_although_followers_lag(refjs_hub: Control) -> None:
    """With some of these seeds, the followers lag behind the publish that the rule selects."""
    for seed in range(12):
        async with await refjs_hub.aio.create(size=3, frozen=True, seed=seed) as server:
            shop = await open_shop(server)
            await server.fault("crash_after_write", nth=1, duration="1s")
            await shop.nc.publish("orders.new", reply="nobody")
            await server.advance("20s")
            assert await (await Shop.at(server.url)).count() == 1, seed
