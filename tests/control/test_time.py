"""The test clock. ``tests/interop/test_test_server.py`` compares thirty more cases with nats-server."""

import asyncio
import socket
from datetime import UTC, datetime, timedelta
from urllib.parse import urlsplit

import pytest
from nats.aio.msg import Msg

from refjs.configuration.options import Limits, ServerOptions
from refjs.control import AsyncControl, Control, ControlError, LocalHub, reactions
from refjs.core.types.units import MILLISECOND
from tests.control.helpers import PATIENCE, Shop, coroutine
from tests.support.waiting import until_async

pytestmark = pytest.mark.refjs(frozen=True, start="2030-01-01T00:00:00Z")
START = datetime(2030, 1, 1, tzinfo=UTC)


def mute_client(url: str) -> socket.socket:
    """Return a connection that has finished its handshake and will never answer a ping."""
    link = socket.create_connection(("127.0.0.1", urlsplit(url).port or 0), PATIENCE)
    link.sendall(b'CONNECT {"name":"mute","verbose":false}\r\nPING\r\n')
    received = b""
    while b"PONG\r\n" not in received:
        received += link.recv(4096)
    return link


@pytest.mark.parametrize("size", [1, 3])
@coroutine
async def test_advance_reports_fired_timers_and_unresponsive_clients(refjs_hub: Control, size: int) -> None:
    """Timers fire at their exact times, even in a cluster, and each unanswered delivery is reported."""
    async with await refjs_hub.aio.create(size=size, frozen=True, start=START) as server:
        shop = await Shop.open(server, max_age=3600)
        await shop.consume(None, backoff=[10, 60], max_deliver=3)
        await shop.order()
        reply = await server.advance("7d", wait="10ms")
        assert shop.seen == [1, 1, 1]
        assert (reply["now"], reply["advanced"]) == ("2030-01-08T00:00:00Z", "168h0m0s")
        assert [tuple(each.values()) for each in reply["fired"]] == [
            ("redelivery", "ORDERS", "billing", "2030-01-01T00:00:10Z", 3),
            ("expiry", "ORDERS", "", "2030-01-01T01:00:00Z", 1),
        ]
        assert [tuple(each.values()) for each in reply["silent"]] == [("shop", "delivery", "ORDERS", "billing", 3)]
        assert (await shop.order(), await shop.count()) == (2, 1)


@pytest.mark.parametrize("seed", range(8))
@coroutine
async def test_cluster_keeps_its_leaders_across_a_clock_jump(refjs_hub: Control, seed: int) -> None:
    """A long jump causes no election, and every server has the same time. With some seeds, the successor lags."""
    async with await refjs_hub.aio.create(size=3, frozen=True, start=START, seed=seed) as server:
        shop = await Shop.open(server)
        elections = await shop.nc.subscribe("$JS.EVENT.ADVISORY.STREAM.>")
        await server.advance("365d")
        assert elections.pending_msgs == 0
        for url in server.urls:
            await server.hand_over("ORDERS", to=f"n{server.urls.index(url) + 1}")
            stored = await shop.js.get_msg("ORDERS", await (await Shop.at(url)).order())
            assert stored.time == START + timedelta(days=365)


@coroutine
async def test_the_clock_waits_for_a_slow_handler(refjs_async: AsyncControl) -> None:
    """A handler that needs real time is not overtaken within ``wait``, and its ack ends the wait."""

    async def slowly(message: Msg) -> None:
        await message.in_progress()
        await asyncio.sleep(0.15)
        await message.ack()

    shop = await Shop.open(refjs_async)
    await shop.consume(slowly)
    await shop.order()
    async with asyncio.timeout(PATIENCE):
        reply = await refjs_async.advance("1h", wait="1h")
    assert (shop.seen, reply["fired"], reply["silent"]) == ([1], [], [])


@coroutine
async def test_next_advances_to_the_first_timer_with_an_effect(refjs_async: AsyncControl) -> None:
    """``next`` moves to the first timer that has an effect, and stays in place if there is none."""
    shop = await Shop.open(refjs_async, max_age=100)
    await shop.order()
    await refjs_async.advance("10s")
    await shop.order()
    await shop.js.delete_msg("ORDERS", 1)
    assert [each["kind"] for each in (await refjs_async.timers())["timers"]] == ["expiry"]
    assert (await refjs_async.next(within="1m"))["advanced"] == "0s"
    assert (await refjs_async.next())["now"] == "2030-01-01T00:01:50Z"
    assert await shop.count() == 0
    assert (await refjs_async.next())["text"][-1] == "No event is due within 8760h0m0s."


@coroutine
async def test_frozen_clock_stops_ack_waits_but_not_pull_expiry_or_heartbeats(refjs_async: AsyncControl) -> None:
    """Pull requests expire and heartbeats arrive in real time, while ack waits stand still until ``unfreeze``."""
    shop = await Shop.open(refjs_async)
    await shop.consume(None, ack_wait=0.01, max_deliver=2)
    await shop.js.add_consumer("ORDERS", durable_name="idle", filter_subject="orders.none")
    await shop.order()
    statuses = await shop.nc.subscribe("statuses")
    await shop.js.add_consumer("ORDERS", deliver_subject="beats", filter_subject="orders.none", idle_heartbeat=0.1)
    beats = await shop.nc.subscribe("beats")
    await shop.nc.publish("$JS.API.CONSUMER.MSG.NEXT.ORDERS.idle", b'{"batch":1,"expires":100000000}', "statuses")
    assert ((await statuses.next_msg(PATIENCE)).headers or {})["Status"] == "408"
    assert ((await beats.next_msg(PATIENCE)).headers or {})["Status"] == "100"
    assert (await refjs_async.now(), shop.seen) == (START, [1])
    await refjs_async.unfreeze()
    await until_async(lambda: shop.seen == [1, 1], seconds=20)


@coroutine
async def test_a_pinned_client_that_waits_keeps_its_pin(refjs_async: AsyncControl) -> None:
    """A pin times out on the test clock only if its client has no pull request open."""
    shop = await Shop.open(refjs_async)
    config = '{"durable_name":"p","ack_policy":"explicit","priority_policy":"pinned_client","priority_groups":["g"]}'
    await shop.nc.request("$JS.API.CONSUMER.CREATE.ORDERS.p", f'{{"stream_name":"ORDERS","config":{config}}}'.encode())
    inbox, pull = await shop.nc.subscribe("inbox"), "$JS.API.CONSUMER.MSG.NEXT.ORDERS.p"
    await shop.order()
    await shop.nc.publish(pull, b'{"batch":1,"group":"g"}', "inbox")
    message = await inbox.next_msg(PATIENCE)
    await message.ack()
    pin = (message.headers or {})["Nats-Pin-Id"]
    await shop.nc.publish(pull, f'{{"batch":1,"group":"g","id":"{pin}"}}'.encode(), "inbox")
    assert (await refjs_async.advance("1h"))["fired"] == []
    await shop.order()
    message = await inbox.next_msg(PATIENCE)
    assert (message.headers or {})["Nats-Pin-Id"] == pin
    await message.ack()
    assert (await refjs_async.next(wait="0"))["fired"][0]["kind"] == "pin"


def test_a_client_that_never_answers_is_reported(refjs_sync: Control, monkeypatch: pytest.MonkeyPatch) -> None:
    """A mute client delays only the first jump, and no jump disconnects it."""
    monkeypatch.setattr(reactions, "_PONG_SECONDS", 0.05)
    with mute_client(refjs_sync.url):
        assert [(each["client"], each["missed"]) for each in refjs_sync.advance("1h")["silent"]] == [("mute", "ping")]
        monkeypatch.setattr(reactions, "_PONG_SECONDS", 3600)
        assert refjs_sync.advance("1h")["text"][1:] == ["  Client mute did not react to a ping."]
        assert [each["name"] for each in refjs_sync.overview()["connections"]] == ["mute"]


def test_pings_stay_on_real_time() -> None:
    """A server with a frozen clock drops a mute client after the configured pings, as nats-server does."""
    with LocalHub(ServerOptions(limits=Limits(ping_interval=50 * MILLISECOND))) as server:
        server.freeze()
        with mute_client(server.url) as link, link.makefile("rb") as rest:
            assert rest.read().endswith(b"-ERR 'Stale Connection'\r\n")


@coroutine
async def test_advance_over_a_recurring_schedule_stops_at_its_timeout(refjs_async: AsyncControl) -> None:
    """A jump that needs too many steps fails with the cause, and leaves a working server."""
    shop = await Shop.open(refjs_async, allow_msg_schedules=True)
    await shop.js.publish("orders.cron", headers={"Nats-Schedule": "@every 1s", "Nats-Schedule-Target": "orders.new"})
    with pytest.raises(ControlError, match=r"the clock moved only .* in 200ms of real time .*; advance less or"):
        await refjs_async.advance("3650d", timeout="200ms")
    assert await shop.count() == 1 + (await refjs_async.now() - START).total_seconds()


@coroutine
async def test_clients_that_never_become_quiet_are_reported(refjs_async: AsyncControl) -> None:
    """An endless exchange of messages delays each step only for a bounded number of round trips."""
    shop = await Shop.at(refjs_async.url)
    assert (await refjs_async.advance("1s"))["quiet"]

    async def echo(_message: Msg) -> None:
        await shop.nc.publish("echo")

    await shop.nc.subscribe("echo", cb=echo)
    for _ in range(3):
        await shop.nc.publish("echo")
    reply = await refjs_async.advance("1s")
    assert (reply["quiet"], reply["now"]) == (False, "2030-01-01T00:00:02Z")


@pytest.mark.parametrize(
    ("fields", "sentence"),
    [
        ({}, "advance needs either a duration"),
        ({"duration": "1s", "to": "1s"}, "advance needs either a duration"),
        ({"duration": "-1s"}, 'duration must be a length of time that has a unit and is not negative.*not "-1s"'),
        ({"duration": 30}, "duration must be a length of time .* not 30"),
        ({"duration": "soon"}, "duration must be a length of time"),
        ({"duration": "1d-1h"}, "duration must be a length of time"),
        ({"duration": "9" * 5000 + "h"}, "duration must be a length of time"),
        ({"duration": "999999d"}, "the clock must stay between 1971-01-01T00:00:00Z and 2100-01-01T00:00:00Z"),
        ({"to": "2029-12-31T23:59:59Z"}, "the clock is at 2030-01-01T00:00:00Z and cannot go back"),
        ({"to": "2030-02-30T00:00:00Z"}, "to must be a time such as"),
        ({"to": "9999-01-01T00:00:00Z"}, "the clock must stay between"),
    ],
)
def test_invalid_advance_is_rejected_and_keeps_the_clock(
    refjs_sync: Control, fields: dict[str, object], sentence: str
) -> None:
    """An impossible time is rejected with a short error."""
    with pytest.raises(ControlError, match=sentence) as refusal:
        refjs_sync.call("advance", **fields)
    assert len(str(refusal.value)) < 200
    assert refjs_sync.now() == START


@coroutine
async def test_a_blocking_advance_is_refused_in_a_coroutine(refjs_sync: Control) -> None:
    """A call that would block the clients' event loop fails, instead of giving a wrong result."""
    with pytest.raises(ControlError, match="use the fixture refjs_async"):
        refjs_sync.advance("1h")
    assert refjs_sync.now() == START


def test_advance_accepts_timedelta_and_datetime(refjs_sync: Control) -> None:
    """A ``timedelta`` is a duration, and a ``datetime`` is a time."""
    refjs_sync.advance(timedelta(days=1, microseconds=1))
    assert refjs_sync.now() == START + timedelta(days=1, microseconds=1)
    assert refjs_sync.advance(to=START + timedelta(days=2))["now"] == "2030-01-03T00:00:00Z"
