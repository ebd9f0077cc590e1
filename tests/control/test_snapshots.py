"""Fresh test servers and their snapshots."""

import gc
import socket
import time
from pathlib import Path
from urllib.parse import urlsplit
from urllib.request import urlopen

import pytest

from refjs.control import AsyncControl, Control, ControlError, hub
from refjs.control.disk import VolatileDisk
from refjs.control.sandbox import Sandbox
from tests.control.helpers import PATIENCE, Shop, coroutine
from tests.support.waiting import until_async

pytestmark = pytest.mark.refjs(frozen=True)


@coroutine
async def test_servers_are_isolated(refjs_async: AsyncControl) -> None:
    """Data, clock and rules belong to one test server, and deleting it closes its ports."""
    before = await refjs_async.now()
    other = await refjs_async.create()
    shop, neighbour = await Shop.open(refjs_async, max_age=60), await Shop.open(other)
    await other.fault("drop")
    await shop.order()
    await other.advance("1h")
    assert (await shop.count(), await neighbour.count(), await refjs_async.now()) == (1, 0, before)
    assert (await neighbour.control("delete"))["server"] == other.id
    await until_async(lambda: neighbour.nc.is_closed, seconds=20)
    for url in (other.url, other.http_url):
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", urlsplit(url).port or 0))
    with pytest.raises(ControlError, match=f'there is no test server "{other.id}"'):
        await other.status()


@pytest.mark.parametrize("storage", ["file", "memory"])
@pytest.mark.parametrize("size", [1, 3])
@coroutine
async def test_snapshot_can_be_restored_repeatedly(refjs_hub: Control, tmp_path: Path, size: int, storage: str) -> None:
    """Each restore brings back the messages, the duplicate window, the pending acks and the clock."""
    async with await refjs_hub.aio.create(size=size, frozen=True) as server:
        shop = await Shop.open(server, storage=storage)
        consumer = await shop.js.pull_subscribe("orders.*", "billing")
        await shop.js.publish("orders.new", b"first", headers={"Nats-Msg-Id": "a"})
        await shop.order()
        _, second = await consumer.fetch(2)
        await server.advance("20s", wait="0")
        await second.ack()  # The snapshot must collect this ack from the client's buffer.
        then = (await server.snapshot("reusable"))["now"]
        await server.save("reusable", tmp_path / "file")
        await server.load("loaded", tmp_path / "file")
        async with await server.create(snapshot="loaded") as copy:
            for each, name in ((server, "reusable"), (server, "reusable"), (copy, "")):
                await server.fault("drop", subject="nothing")
                if name:
                    assert (await each.restore(name))["now"] == then
                assert (await each.faults())["faults"] == []
                shop = await Shop.at(each.url)
                assert (await shop.js.publish("orders.new", headers={"Nats-Msg-Id": "a"})).duplicate
                assert (await shop.js.consumer_info("ORDERS", "billing")).num_ack_pending == 1
                assert (await each.next(wait="0"))["advanced"] == "10s"
                [again] = await (await shop.js.pull_subscribe_bind("billing", "ORDERS")).fetch(1)
                assert (again.data, again.metadata.num_delivered, await shop.order()) == (b"first", 2, 3)


@coroutine
async def test_reset_empties_the_server(refjs_async: AsyncControl) -> None:
    """A reset answers its caller, disconnects it, and can set the clock back."""
    shop = await Shop.open(refjs_async)
    assert (await shop.control("reset", start="2001-01-01T00:00:00Z", frozen=True))["now"] == "2001-01-01T00:00:00Z"
    await until_async(lambda: shop.nc.is_closed, seconds=20)
    assert await (await Shop.at(refjs_async.url)).js.streams_info() == []
    with urlopen(f"{refjs_async.http_url}/varz") as page:  # noqa: ASYNC210
        assert b'"now": "2001-01-01T00:00:00Z"' in page.read()


@coroutine
async def test_corrupt_snapshot_file_is_rejected_and_changes_nothing(refjs_async: AsyncControl, tmp_path: Path) -> None:
    """A truncated or changed file is refused, and the snapshot of the same name stays as it was."""
    shop, path = await Shop.open(refjs_async), tmp_path / "file"
    await shop.order()
    await refjs_async.snapshot("kept")
    await refjs_async.save("kept", path)
    good = path.read_bytes()
    cuts = [good[:size] for size in range(0, len(good), 97)]
    flips = [good[:at] + bytes([good[at] ^ 1]) + good[at + 1 :] for at in (*range(18), *range(18, len(good), 97))]
    for data in (*cuts, *flips, good + b"x"):
        with pytest.raises(
            ControlError, match=r"^the (snapshot is damaged|file is not a|snapshot has a format)[^\n]*$"
        ):
            await refjs_async.call("load", name="kept", data=data)
    await refjs_async.save("kept", path)
    assert (path.read_bytes(), await shop.count()) == (good, 1)


@pytest.mark.parametrize(
    ("operation", "fields", "sentence"),
    [
        ("restore", {"name": "of three"}, "the snapshot has the size 3, and this test server has the size 1"),
        ("restore", {"name": "of tree"}, 'there is no snapshot "of tree"; did you mean "of three"'),
        ("create", {"snapshot": "missing"}, 'there is no snapshot "missing"'),
        ("create", {"snapshot": "of three", "size": 1}, "a snapshot determines the size and the clock"),
        ("create", {"size": 0}, "size must be a number from 1 to 7"),
        ("create", {"start": "1900-01-01T00:00:00Z"}, "the clock must stay between"),
        ("reset", {"start": "-99999d"}, "the clock must stay between"),
        ("load", {"name": "a", "data": "é"}, "data must be base64 text"),
        ("delete", {"server": "main"}, "the test server main ends with the process"),
        ("rewind", {}, 'there is no operation "rewind"; use one of advance'),
    ],
)
def test_invalid_request_is_rejected_and_changes_nothing(
    refjs_sync: Control, operation: str, fields: dict[str, object], sentence: str
) -> None:
    """An unknown name or an impossible value is rejected with a one-sentence error."""
    if "of three" not in [each["name"] for each in refjs_sync.servers()["snapshots"]]:
        with refjs_sync.create(size=3) as cluster:
            cluster.snapshot("of three")
    before = refjs_sync.servers()
    with pytest.raises(ControlError, match=sentence):
        refjs_sync.call(operation, **fields)
    assert refjs_sync.servers() == before


def test_a_deleted_server_is_freed(refjs_hub: Control) -> None:
    """Nothing keeps the data of a deleted test server in memory."""
    with refjs_hub.create(size=3) as server:
        server.advance("1h")
    deadline = time.monotonic() + PATIENCE
    while any(isinstance(each, Sandbox) and each.id == server.id and each.is_closed for each in gc.get_objects()):
        assert time.monotonic() < deadline
        refjs_hub.status()
        gc.collect()


def test_the_number_of_servers_is_limited(refjs_sync: Control, monkeypatch: pytest.MonkeyPatch) -> None:
    """A suite that never deletes its servers gets a clear error before it runs out of sockets."""
    monkeypatch.setattr(hub, "_SANDBOXES_MAX", 1)
    with pytest.raises(ControlError, match="there are already 1 test servers; delete each one"):
        refjs_sync.create()


def test_volatile_disk_loses_only_unsynced_appends() -> None:
    """A power failure restores the files of the last fsync, and no write changes the image that a disk started from."""
    image = {"a/old": b"12"}
    disk = VolatileDisk(image)
    disk.append("a/old", b"3")
    disk.sync()
    disk.append("a/old", b"4")
    disk.append("a/new", b"5")
    assert (disk.list("a/"), disk.list("a/o"), disk.list("b")) == (["a/new", "a/old"], ["a/old"], [])
    disk.discard_unsynced()
    assert (disk.file_contents(), disk.list(""), image) == ({"a/old": b"123"}, ["a/old"], {"a/old": b"12"})
