"""What test suites outside Python need: a clock that waits for handlers, fixed ports, accounts and expiry."""

import asyncio
import re
import subprocess
import sys
from urllib.parse import urlsplit

import nats
import pytest
from nats.aio.msg import Msg

from refjs.control import AsyncControl, Control, ControlError, awaited_clients, connect
from tests.control.helpers import PATIENCE, Shop, coroutine
from tests.support.waiting import until_async

ACCOUNTS = "secret: hunter2\naccounts { A { jetstream: true, users: [{user: a, password: $secret}] } }\nport: 1"


@pytest.mark.parametrize("listener", ["advisory", "watcher"])
@coroutine
async def test_advance_waits_for_a_handler_that_sends_no_ack(refjs_async: AsyncControl, listener: str) -> None:
    """The handler has finished when ``advance`` returns."""
    shop, finished = await Shop.open(refjs_async), []

    async def handle(message: Msg) -> None:
        await asyncio.sleep(0.05)
        finished.append(message)

    if listener == "advisory":
        await shop.nc.subscribe("$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.>", cb=handle)
        await shop.consume(Msg.term)
    else:
        await shop.js.subscribe("orders.*", cb=handle, ordered_consumer=True)
    await shop.order()
    await refjs_async.advance("1m")
    assert len(finished) == 1


@coroutine
async def test_handler_that_holds_the_clock_is_not_overtaken(refjs_async: AsyncControl) -> None:
    """The handler takes four times as long as ``wait``."""
    shop = await Shop.open(refjs_async)

    async def handle(message: Msg) -> None:
        hold = await refjs_async.hold("billing")
        await asyncio.sleep(0.4)
        await refjs_async.release(hold["id"])
        await message.ack()

    await shop.consume(handle)
    await shop.order()
    assert (await refjs_async.advance("1h"))["fired"] == []


@coroutine
async def test_forgotten_hold_is_named_in_the_timeout(refjs_async: AsyncControl) -> None:
    """The clock has not moved."""
    before = (await refjs_async.freeze())["now"]
    await refjs_async.hold("billing")
    with pytest.raises(ControlError, match=r'still held by "billing" \(hold 1\) after 100ms'):
        await refjs_async.advance("1h", timeout="100ms")
    assert (await refjs_async.status())["now"] == before


@coroutine
async def test_advance_waits_for_a_subscriber_to_reconnect(
    refjs_async: AsyncControl, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A subscriber that never returns is reported."""
    nc = await nats.connect(refjs_async.url, reconnect_time_wait=0.3)
    await nc.subscribe("news")
    await refjs_async.advance("1s")
    await refjs_async.kill(duration="1m")
    assert (await refjs_async.advance("2m"))["silent"] == []
    assert nc.stats["reconnects"] == 1
    await nc.close()

    monkeypatch.setattr(awaited_clients, "RECONNECT_SECONDS", 0.3)
    await (await Shop.open(refjs_async)).consume()
    await refjs_async.advance("1s")
    await refjs_async.kill(duration="1m")
    assert "  Client shop did not reconnect." in (await refjs_async.advance("2m"))["text"]


@pytest.mark.parametrize("size", [1, 3])
@coroutine
async def test_created_server_has_the_accounts_of_its_configuration(refjs_hub: Control, size: int) -> None:
    """A login is required, and the configuration's port is ignored."""
    async with await refjs_hub.aio.create(config=ACCOUNTS, size=size) as server:
        shop = await Shop.at(server.url.replace("//", "//a:hunter2@"))
        await shop.js.add_stream(name="ORDERS", num_replicas=size)
        assert (await server.overview())["streams"][0]["account"] == "A"


@pytest.mark.parametrize(
    ("config", "sentence"),
    [
        ("accounts { include 'other.conf' }", "cannot include files"),
        ("authorization { token: $PATH }", "variable reference for 'PATH'"),
        ("operator: 'operator.jwt'", 'cannot set "operator"'),
        (f"{ACCOUNTS}\nno_auth_user: nobody", "config is not valid"),
        ({"password": "hunter2"}, "config must be the text"),
    ],
)
def test_bad_configuration_is_refused_without_its_secrets(refjs_hub: Control, config: object, sentence: str) -> None:
    """A request can read neither the files nor the environment of the server."""
    with pytest.raises(ControlError, match=sentence) as refusal:
        refjs_hub.create(config=config)
    assert "hunter2" not in str(refusal.value)


@coroutine
async def test_server_expires_only_after_its_last_client_has_left(refjs_hub: Control) -> None:
    """The timeout is in real time."""
    server = await refjs_hub.aio.create(idle_timeout="500ms")
    shop = await Shop.open(server)
    await asyncio.sleep(0.8)
    assert await shop.order() == 1
    await shop.nc.close()
    await until_async(lambda: all(each["server"] != server.id for each in refjs_hub.servers()["servers"]))


@pytest.mark.long
def test_child_server_uses_its_port_range_and_ends_with_its_input() -> None:
    """A full range gives an error that names the flag."""
    flags = ["--testing", "--testing_child", "--testing_ports", "19310-19314", "-p", "-1"]
    command = [sys.executable, "-m", "refjs", "serve", *flags]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        hub = connect(next(found[1] for line in process.stderr if (found := re.search("API .* (http://[^/]+)", line))))
        server = hub.create()
        assert all(19310 <= urlsplit(each).port <= 19314 for each in (server.url, server.http_url))
        with pytest.raises(ControlError, match="--testing_ports"):
            hub.create(size=3)
        assert hub.create().url != server.url
        process.stdin.close()
        assert process.wait(PATIENCE) == 0
