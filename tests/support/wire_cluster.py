"""The interface of the reference's ``Cluster`` on servers that speak the protocol: cores, or real processes."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from typing import Any, Final, Protocol

import nats
from nats.errors import Error

from refjs.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.reference import ApiError, PubAck
from refjs.reference.cluster import ClusterInfo
from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RealServer
from refjs.types.units import SECOND
from tests.support.cluster_net import cluster

Tags = Mapping[str, Sequence[str]]
"""The tags of the servers n1, n2 and so on."""

_LOSS_SECONDS: Final = 25
"""The time in which a group notices that it has lost its quorum."""
_RETURN_SECONDS: Final = 15
_CHANGE_SECONDS: Final = 8
_ACCOUNTS: Final = """
accounts { A { jetstream: on, users: [{user: a, password: a}] }, SYS { users: [{user: s, password: s}] } }
system_account: SYS
"""


class Servers(Protocol):
    """Running servers with the user ``a`` of an application and the user ``s`` of the system account."""

    def request(self, user: str, subject: str, body: bytes) -> bytes:
        """Send a request through any server that is up. Return the response, or empty bytes if there is none."""

    def switch(self, server: str, *, is_up: bool) -> None:
        """Start or stop a server."""

    def wait(self, seconds: int) -> None:
        """Let time pass."""


class Cores:
    """A cluster of refjs cores in virtual time."""

    def __init__(self, tags: Tags, seed: int = 1) -> None:
        application = AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits())
        security = SecurityConfig(accounts=(application, AccountConfig("$SYS", users=(UserConfig("s", "s"),))))
        self.net = cluster(size=len(tags), seed=seed, security=security, tags={name: [*tags[name]] for name in tags})

    def request(self, user: str, subject: str, body: bytes) -> bytes:
        client = self.net.connect(next(iter(self.net.nodes)), user)
        response = client.request(subject, body)
        client.leave()
        return b"" if response is None else response.payload

    def switch(self, server: str, *, is_up: bool) -> None:
        (self.net.rejoin if is_up else self.net.stop)(server)

    def wait(self, seconds: int) -> None:
        self.net.run(seconds * SECOND)


class Processes:
    """A cluster of nats-server processes, which ``stack`` stops."""

    def __init__(self, tags: Tags, stack: ExitStack) -> None:
        def tagged(*flags: str, **options: Any) -> RealServer:  # noqa: ANN401 - those of RealServer
            return RealServer(*flags, **options | {"config": f"{_ACCOUNTS}server_tags: {json.dumps(tags[flags[1]])}"})

        self._servers = stack.enter_context(ClusterProcesses(tagged, len(tags))).servers
        self.wait(_RETURN_SECONDS)

    def request(self, user: str, subject: str, body: bytes) -> bytes:
        async def ask() -> bytes:
            url = next(each.url for each in self._servers.values() if each.running)
            async with await nats.connect(url, user=user, password=user) as client:
                try:
                    return (await client.request(subject, body, 6)).data
                except Error:
                    return b""

        return asyncio.run(ask())

    def switch(self, server: str, *, is_up: bool) -> None:
        (self._servers[server].start if is_up else self._servers[server].stop)()

    def wait(self, seconds: int) -> None:
        time.sleep(seconds)


NO_RESPONSE: Final = ApiError(0, "no response")


class WireCluster:
    """Sends the request for each method of the reference's ``Cluster``, and waits until the servers have settled."""

    def __init__(self, servers: Servers) -> None:
        self._servers = servers

    def _ask(self, endpoint: str, body: object = None, user: str = "a") -> Any:  # noqa: ANN401 - JSON or an ApiError
        data = self._servers.request(user, f"$JS.API.{endpoint}", b"" if body is None else json.dumps(body).encode())
        response = json.loads(data) if data else NO_RESPONSE
        error = response.get("error") if data else None
        return response if error is None else ApiError(error["err_code"], error["description"].partition(",")[0])

    def _change(self, endpoint: str, body: object = None, user: str = "a", seconds: int = _CHANGE_SECONDS) -> Any:  # noqa: ANN401
        response = self._ask(endpoint, body, user)
        if isinstance(response, ApiError):
            return response
        self._servers.wait(seconds)
        return None

    def stop(self, server: str) -> None:
        self._servers.switch(server, is_up=False)
        self._servers.wait(_LOSS_SECONDS)

    def start(self, server: str) -> None:
        self._servers.switch(server, is_up=True)
        self._servers.wait(_RETURN_SECONDS)

    def remove_server(self, server: str) -> ApiError | None:
        return self._change("SERVER.REMOVE", {"peer": server}, "s", _RETURN_SECONDS)

    def add_stream(self, name: str, num_replicas: int = 1, tags: Sequence[str] = ()) -> ApiError | None:
        return self._change(f"STREAM.CREATE.{name}", _config(name, num_replicas, tags), seconds=1)

    def update_stream(self, name: str, num_replicas: int = 1, tags: Sequence[str] = ()) -> ApiError | None:
        return self._change(f"STREAM.UPDATE.{name}", _config(name, num_replicas, tags))

    def remove_peer(self, name: str, server: str) -> ApiError | None:
        return self._change(f"STREAM.PEER.REMOVE.{name}", {"peer": server})

    def delete_stream(self, name: str) -> ApiError | None:
        return self._change(f"STREAM.DELETE.{name}", seconds=1)

    def purge(self, name: str) -> ApiError | None:
        return self._change(f"STREAM.PURGE.{name}", seconds=0)

    def stream_names(self) -> list[str] | ApiError:
        response = self._ask("STREAM.NAMES")
        return response if isinstance(response, ApiError) else response["streams"] or []

    def stream_info(self, name: str) -> ClusterInfo | ApiError:
        response = self._ask(f"STREAM.INFO.{name}")
        if isinstance(response, ApiError):
            return response
        group = response["cluster"]
        names = {group.get("leader"), *(each["name"] for each in group.get("replicas", []))} - {None}
        return ClusterInfo(sorted(names), "leader" in group)

    def publish(self, name: str) -> PubAck | None:
        ack = self._servers.request("a", name, b"x")
        return PubAck(json.loads(ack)["seq"]) if ack else None


def _config(name: str, num_replicas: int, tags: Sequence[str]) -> dict[str, object]:
    return {"name": name, "num_replicas": num_replicas} | ({"placement": {"tags": tags}} if tags else {})
