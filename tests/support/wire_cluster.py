"""The interface of the reference's ``Cluster`` on servers that speak the protocol: cores, or real processes."""

import shlex
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing
from typing import Any, Final

from refjs.conform.clusters.actions import Action, Layout, Verb, Via
from refjs.conform.clusters.operator import API, Operator
from refjs.conform.clusters.servers import Cores, Processes, Servers
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import SECOND
from refjs.reference import ApiError, PubAck
from refjs.reference.cluster import ClusterInfo
from refjs.testing.peer import find_nats_server

Tags = Mapping[str, Sequence[str]]
"""The tags of the servers n1, n2 and so on."""

_LOSS_SECONDS: Final = 25
"""The time in which a group notices that it has lost its quorum."""
_RETURN_SECONDS: Final = 15
_CHANGE_SECONDS: Final = 8
NO_RESPONSE: Final = ApiError(0, "no response")


def on_cores(tags: Tags, seed: int = 1) -> WireCluster:
    """Return a cluster of refjs cores in virtual time."""
    return WireCluster(Cores(_layout(tags), DEFAULT, seed))


def on_nats_server(tags: Tags, stack: ExitStack) -> WireCluster:
    """Return a cluster of nats-server processes, which ``stack`` stops."""
    command = f"{shlex.quote(str(find_nats_server()))} -c {{config}}"
    servers = stack.enter_context(closing(Processes(_layout(tags), command)))
    servers.start_all_servers()
    return WireCluster(servers)


def _layout(tags: Tags) -> Layout:
    return Layout(servers={name: tuple(each) for name, each in tags.items()})


class WireCluster:
    """Sends the request for each method of the reference's ``Cluster``, and waits until the servers have settled."""

    def __init__(self, servers: Servers) -> None:
        self._operator = Operator(servers)
        self._operator.receive_until(_RETURN_SECONDS * SECOND)

    def _ask(self, endpoint: str, body: object = None, via: Via = Via.OWNER) -> Any:  # noqa: ANN401 - JSON or an ApiError
        response: Any = self._operator.perform_action(
            Action(do=Verb.REQUEST, subject=API + endpoint, json=body, via=via), ""
        )
        error = (response or {}).get("error", {})
        if "err_code" in error:
            return ApiError(error["err_code"], error["description"].partition(",")[0])
        return NO_RESPONSE if error or not response else response

    def _change(self, endpoint: str, body: object = None, via: Via = Via.OWNER, seconds: int = _CHANGE_SECONDS) -> Any:  # noqa: ANN401
        response = self._ask(endpoint, body, via)
        if isinstance(response, ApiError):
            return response
        self._operator.receive_until(seconds * SECOND)
        return None

    def stop(self, server: str) -> None:
        self._operator.stop_server(server)
        self._operator.receive_until(_LOSS_SECONDS * SECOND)

    def start(self, server: str) -> None:
        self._operator.perform_action(Action(do=Verb.START), server)
        self._operator.receive_until(_RETURN_SECONDS * SECOND)

    def remove_server(self, server: str) -> ApiError | None:
        return self._change("SERVER.REMOVE", {"peer": server}, Via.SYSTEM, _RETURN_SECONDS)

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
        ack: Any = self._operator.perform_action(Action(do=Verb.PUBLISH, subject=name), "")
        return PubAck(ack["seq"]) if ack and "seq" in ack else None


def _config(name: str, num_replicas: int, tags: Sequence[str]) -> dict[str, object]:
    return {"name": name, "num_replicas": num_replicas} | ({"placement": {"tags": tags}} if tags else {})
