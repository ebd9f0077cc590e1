"""The server of one scenario, which is a test server or the user's server, and the suite's own requests to it."""

import asyncio
import base64
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, closing, suppress
from typing import Final, final
from urllib.parse import urlsplit

from refjs.conform.client.scenarios import Asset, SuiteError
from refjs.conform.connections.link import TargetError
from refjs.conform.owned.server import OwnedServer
from refjs.conform.owned.server_group import ServerGroup
from refjs.control.client import AsyncControl
from refjs.control.fields import Json
from refjs.core.types.units import SECOND
from refjs.core.wire import client

HOST: Final = "127.0.0.1"
SUBJECT: Final = "orders"
CONSUMER: Final = "worker"
BUCKET: Final = "B"
_BUCKET: Final = {"allow_rollup_hdrs": True, "allow_direct": True, "discard": "new"}
_KEY_VALUE: Final = {"name": "KV_B", "subjects": ["$KV.B.>"], "max_msgs_per_subject": 10, "deny_delete": True} | _BUCKET
_STREAMS: Final[dict[Asset, Json]] = {
    "bucket": _KEY_VALUE,
    "history": _KEY_VALUE,
    "objects": {"name": "OBJ_B", "subjects": ["$O.B.C.>", "$O.B.M.>"]} | _BUCKET,
}
_DURABLE: Final = {
    "durable_name": CONSUMER,
    "filter_subject": SUBJECT,
    "ack_policy": "explicit",
    "ack_wait": 4 * SECOND,
}
_PUSH: Final = {"deliver_subject": "deliveries", "flow_control": True, "idle_heartbeat": SECOND}
_PINNED: Final = {"priority_groups": ["A"], "priority_policy": "pinned_client", "priority_timeout": 6 * SECOND}
_CONSUMERS: Final[dict[Asset, Mapping[str, object]]] = {"pull": {}, "pinned": _PINNED, "push": _PUSH}
_TEMPORARY: Final = (10005, 10008, 10158)
_ATTEMPTS: Final = 60


@final
class Server:
    """A running server or cluster. The suite reaches its first server directly, and the library through the proxy."""

    def __init__(self, url: str, size: int, asset: Asset, restart: Callable[[float], Awaitable[None]]) -> None:
        self.port = urlsplit(url).port or 0
        self.restart = restart
        self._asset = asset
        config = _STREAMS.get(asset, {"name": "ORDERS", "subjects": [SUBJECT]})
        self._config = config | {"num_replicas": size}
        self.stream: str = config["name"]

    async def create_stream_and_consumer(self) -> None:
        """Create the stream, and the durable consumer if the workload has one."""
        await self.call_api("STREAM.CREATE.{}", self._config)
        if self._asset in _CONSUMERS:
            await self.update_consumer(_CONSUMERS[self._asset])

    async def update_consumer(self, settings: Mapping[str, object]) -> None:
        """Give the durable consumer its usual configuration and ``settings``."""
        request = {"stream_name": self.stream, "config": {**_DURABLE, **settings}}
        await self.call_api(f"CONSUMER.CREATE.{{}}.{CONSUMER}", request)

    async def list_consumers(self) -> list[Json]:
        """Return the info of each consumer."""
        return (await self.call_api("CONSUMER.LIST.{}")).get("consumers") or []

    async def delete_consumers(self) -> None:
        """Delete all consumers."""
        for each in await self.list_consumers():
            await self.call_api(f"CONSUMER.DELETE.{{}}.{each['name']}")

    async def unpin(self) -> None:
        """Take the priority group from its pinned client."""
        await self.call_api(f"CONSUMER.UNPIN.{{}}.{CONSUMER}", {"group": "A"})

    async def hand_over_consumers(self) -> None:
        """Make the leaders of the consumers step down."""
        for each in await self.list_consumers():
            await self.call_api(f"CONSUMER.LEADER.STEPDOWN.{{}}.{each['name']}")

    async def hand_over(self) -> None:
        """Make the leaders of the consumers and of the stream step down."""
        await self.hand_over_consumers()
        await self.call_api("STREAM.LEADER.STEPDOWN.{}")

    async def publish_test_values(self, values: Sequence[str], size: int) -> None:
        """Store values in order, each padded with spaces to ``size``. A value also names its key or its object."""
        for value in values:
            subject = {"bucket": f"$KV.B.{value}", "history": "$KV.B.key"}.get(self._asset, SUBJECT)
            block, body = f"NATS/1.0\r\nNats-Msg-Id: {value}\r\n\r\n".encode(), value.ljust(size)
            if self._asset == "objects":
                subject = f"$O.B.M.{base64.urlsafe_b64encode(value.encode()).decode()}"
                body = json.dumps({"name": value, "bucket": BUCKET, "nuid": value, "size": 0, "chunks": 0})
            await self._request_with_retries(client.hpub(subject.encode(), block, body.encode(), b"suite"))

    async def call_api(self, endpoint: str, request: Mapping[str, object] | None = None) -> Json:
        """Send an API request, and return the response. ``{}`` in ``endpoint`` stands for the stream."""
        subject, body = f"$JS.API.{endpoint.replace('{}', self.stream, 1)}", json.dumps(request) if request else ""
        return await self._request_with_retries(client.pub(subject.encode(), body.encode(), b"suite"))

    async def _request_with_retries(self, frame: bytes) -> Json:
        for _ in range(_ATTEMPTS):
            with suppress(OSError, ValueError):
                response: Json = json.loads(await asyncio.wait_for(self._request_on_new_connection(frame), 3))
                if response.get("error", {}).get("err_code") not in _TEMPORARY:
                    return response
            await asyncio.sleep(0.25)
        raise SuiteError("The server of a scenario does not answer; lower --jobs if the machine is overloaded.")

    async def _request_on_new_connection(self, frame: bytes) -> bytes:
        reader, writer = await asyncio.open_connection(HOST, self.port)
        with closing(writer):
            login, parser = b'{"verbose":false,"headers":true,"no_responders":true}', client.ClientParser()
            writer.write(client.connect(login) + client.sub(b"suite", b"1") + frame)
            while data := await reader.read(1 << 16):
                for event in parser.feed(data):
                    if isinstance(event, client.MsgReceived):
                        return event.payload
        raise ConnectionResetError


@asynccontextmanager
async def start_test_server(hub: AsyncControl, size: int, asset: Asset) -> AsyncIterator[Server]:
    """Start a test server that gives none of the guarantees that only refjs has."""
    async with await hub.create(size=size, seed=1, profile="nats-2.15") as control:

        async def restart(seconds: float) -> None:
            await control.kill("n1", duration=f"{seconds}s")
            await asyncio.sleep(seconds)

        yield Server(control.url, size, asset, restart)


@asynccontextmanager
async def start_server_processes(command: str, size: int, asset: Asset) -> AsyncIterator[Server]:
    """Start servers with the command of ``--start``."""

    async def restart(seconds: float) -> None:
        await asyncio.to_thread(first.stop, kill=True)
        await asyncio.sleep(seconds)
        await asyncio.to_thread(first.start)

    names = [f"n{number}" for number in range(1, size + 1)]
    try:
        group = ServerGroup.for_cluster(command, names) if size > 1 else ServerGroup({"n1": OwnedServer(command)})
        first = group.server("n1")
        try:
            await asyncio.to_thread(group.start_stopped_servers)
            yield Server(first.url, size, asset, restart)
        finally:
            await asyncio.to_thread(group.close)
    except TargetError as error:
        raise SuiteError(str(error)) from error
