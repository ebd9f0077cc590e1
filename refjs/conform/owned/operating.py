"""Performs the steps that operate a cluster. Each call blocks until the cluster has settled, so it runs in a thread."""

import json
import secrets
import signal
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple, final

from refjs.conform.connections.link import SocketLink, TargetError
from refjs.conform.language.matching import Json
from refjs.conform.owned.replica_states import JSZ_OPTIONS, list_differing_fields
from refjs.conform.owned.server_group import ServerGroup
from refjs.conform.traces.replication import BRINGS_BACK
from refjs.conform.traces.setup import PASSWORD
from refjs.conform.traces.trace import SERVERS, Operate
from refjs.core.types.units import SECOND
from refjs.core.wire import client
from refjs.core.wire.client import ClientParser, MsgReceived, PingReceived, ProtocolError

type _Object = Mapping[str, Json]

_SYSTEM: Final = {"user": "system", "pass": PASSWORD}
_SETTINGS: Final[_Object] = {
    "accounts": {"$SYS": {"users": [{"user": _SYSTEM["user"], "password": PASSWORD}]}},
    "lame_duck_grace_period": "1s",
}
_JSZ: Final = "$SYS.REQ.SERVER.PING.JSZ"
_SETTLE_SECONDS: Final = 30
"""The time for several elections, one after another."""
_POLL_SECONDS: Final = 0.02
_POLL_SECONDS_MAX: Final = 0.4
_READ_SECONDS: Final = 1
"""A group without a leader may not respond at all, so a request that only reads is soon repeated."""
_STEP_DOWN_SECONDS: Final = 3
_CHANGE_SECONDS: Final = 10
_CONVERGE_SECONDS: Final = 3
"""The time in which the replicas of an idle stream apply everything, even on a busy machine."""
_NOT_FOUND: Final = (10014, 10059)


class UnsettledError(TargetError):
    """The cluster has refused an operator's request, or has not completed it.

    The message is the same in every play, so that the plays of a difference can be counted.
    """


class _Group(NamedTuple):
    """What the info of a stream or a consumer says about its servers. ``peers`` includes the leader."""

    leader: str
    peers: Sequence[str]
    config: _Object


@final
class Operator:
    """Operates the cluster of ``SERVERS`` through connections of its own. Setting ``is_over`` ends every wait."""

    def __init__(self, group: ServerGroup, is_over: threading.Event) -> None:
        self._group = group
        self._is_over = is_over
        self._link: SocketLink | None = None
        self._parsers: dict[str, ClientParser] = {}

    def close(self) -> None:
        """Close the connections."""
        if self._link is not None:
            self._link.close_all()

    # -- servers --------------------------------------------------------------------------------------------------

    def form_cluster(self) -> None:
        """Start all servers with empty stores, and wait until the cluster accepts a replicated stream."""
        self._group.start_stopped_servers(_SETTINGS)
        self._await_meta_leader()

    def disrupt(self, fault: str, name: str) -> None:
        """Cause the fault of a ``Disrupt`` step, unless it does not suit the server's state."""
        if self._group.server(name).running == (fault in BRINGS_BACK):
            return
        if fault == "lead":
            self._request("META.LEADER.STEPDOWN", seconds=_STEP_DOWN_SECONDS, account="system")
            self._await_meta_leader()
            self._request("META.LEADER.STEPDOWN", {"placement": {"preferred": name}}, _STEP_DOWN_SECONDS, "system")
        elif fault == "pause":
            self._group.pause(name, self._is_over)
        else:
            try:
                self._start_or_stop_server(fault, name)
            except TargetError as error:
                raise UnsettledError(f"The server did not {'start' if fault in BRINGS_BACK else 'stop'}.") from error
        self._await_meta_leader()

    def _start_or_stop_server(self, fault: str, name: str) -> None:
        server = self._group.server(name)
        if fault == "start empty":
            server.forget(keeps_address=True)
        if fault in BRINGS_BACK:
            server.start(_SETTINGS)
        elif fault == "lame duck":
            server.send_signal(signal.SIGUSR2)
            self._group.stop_lame_duck(name)
        else:
            server.stop(kill=fault == "kill")

    def _list_running_servers(self) -> list[str]:
        return [name for name, server in self._group.servers.items() if server.running]

    def _await_meta_leader(self) -> None:
        """Wait for a meta leader. It must also have heard from a new server, or it places no replica there."""

        def can_place_stream() -> bool:
            name = f"probe{secrets.token_hex(4)}"
            config = {"name": name, "storage": "memory", "num_replicas": len(SERVERS)}
            is_created = "config" in self._request(f"STREAM.CREATE.{name}", config, _STEP_DOWN_SECONDS)
            self._request(f"STREAM.DELETE.{name}")
            return is_created

        self._wait("no meta leader", lambda: "total" in self._request("STREAM.NAMES", {"subject": "none"}))
        if len(self._list_running_servers()) == len(SERVERS):
            self._wait(f"no stream with {len(SERVERS)} replicas could be created", can_place_stream)

    # -- streams --------------------------------------------------------------------------------------------------

    def settle_stream(self, stream: str, consumers: Sequence[str], is_done: Callable[[_Group], bool] = bool) -> None:
        """Wait until a stream ``is_done``, and until it and its consumers have a leader and current replicas."""
        group = self._settle_group("STREAM", stream, is_done)
        for consumer in consumers if group else ():
            self._settle_group(
                "CONSUMER", f"{stream}.{consumer}", lambda each: group is None or each.peers == group.peers
            )

    def operate(self, step: Operate, stream: str, consumers: Sequence[str]) -> None:
        """Perform ``step`` on the stream with the name ``stream``, which may have the given consumers."""
        if step.action == "lead":
            kind, path = ("CONSUMER", f"{stream}.{step.consumer}") if step.consumer else ("STREAM", stream)
            self._change_leader(kind, path, step.server)
            # A server whose consumers share the Raft group of their stream has changed all those leaders.
            self.settle_stream(stream, consumers)
            return
        group = self._settle_group("STREAM", stream)
        if group is None:
            return
        if step.action == "scale":
            if not step.is_combined or group.config.get("num_replicas") != step.replicas:
                self._change(f"STREAM.UPDATE.{stream}", {**group.config, "num_replicas": step.replicas})
            self.settle_stream(stream, consumers, lambda each: len(each.peers) == step.replicas)
        elif len(group.peers) < len(self._list_running_servers()):
            followers = [each for each in group.peers if each != group.leader]
            left = followers[0] if followers and step.server == "follower" else group.leader
            if step.action == "move":
                self._change(f"ACCOUNT.STREAM.MOVE.$G.{stream}", {"server": left}, "system")
            else:
                self._change(f"STREAM.PEER.REMOVE.{stream}", {"peer": left})
            self.settle_stream(
                stream, consumers, lambda each: left not in each.peers and len(each.peers) == len(group.peers)
            )

    def compare_replicas(self, stream: str) -> str | None:
        """Return a sentence that says how the replicas of a stream and its consumers keep differing, if they do."""
        group, running = self._settle_group("STREAM", stream), self._list_running_servers()
        peers = [each for each in group.peers if each in running] if group else []
        until, gap, problem = time.monotonic() + _CONVERGE_SECONDS, _POLL_SECONDS, None
        while len(peers) > 1:
            is_last = time.monotonic() > until
            responses = [
                self._request(
                    _JSZ, {**JSZ_OPTIONS, "server_name": each, "exact_match": True}, _CHANGE_SECONDS, "system"
                )
                for each in peers
            ]
            if not all("data" in each for each in responses):
                return "A server did not answer JSZ."
            fields = list_differing_fields(responses, stream)
            problem = f"The replicas differ in {', '.join(fields)}." if fields else None
            if problem is None or is_last or self._is_over.wait(gap := min(3 * gap, _CONVERGE_SECONDS / 3)):
                break
        return problem

    def _change_leader(self, kind: str, path: str, wanted: str) -> None:
        leaders: list[str] = []

        def has_changed() -> bool:
            group = self._settle_group(kind, path)
            able = [each for each in self._list_running_servers() if group and each in group.peers]
            if group is None or len(able) <= 1:
                return True
            leaders.append(group.leader)
            if len(set(leaders)) > 1 and (group.leader == wanted or wanted not in able):
                return True
            successor = wanted if wanted in able and wanted != group.leader else min(set(able) - {group.leader})
            endpoint = f"{kind}.LEADER.STEPDOWN.{path}"
            if "error" in self._request(endpoint, {"placement": {"preferred": successor}}, _STEP_DOWN_SECONDS):
                self._request(endpoint, seconds=_STEP_DOWN_SECONDS)  # Not every server accepts a preference.
            return False

        self._wait(f"step-downs did not give the {kind.lower()} the preferred leader", has_changed)

    def _settle_group(self, kind: str, path: str, is_done: Callable[[_Group], bool] = bool) -> _Group | None:
        """Return a stream's or a consumer's group once it has settled, or None if there is no such group."""
        found: list[_Group] = []

        def is_settled() -> bool:
            info, running = self._request(f"{kind}.INFO.{path}"), self._list_running_servers()
            if _get_object(info, "error").get("err_code") in _NOT_FOUND:
                return True
            cluster = _get_object(info, "cluster")
            leader, listed = str(cluster.get("leader")), cluster.get("replicas")
            replicas = [each for each in listed if isinstance(each, dict)] if isinstance(listed, list) else []
            is_behind = any(each.get("name") in running and not each.get("current") for each in replicas)
            if leader not in running or is_behind or cluster.get("desired"):
                return False
            peers = sorted([leader, *(str(each.get("name")) for each in replicas)])
            found[:] = filter(is_done, [_Group(leader, peers, _get_object(info, "config"))])
            return bool(found)

        self._wait(f"the {kind.lower()} had no leader, or not the right replicas in a current state", is_settled)
        return found[0] if found else None

    # -- requests -------------------------------------------------------------------------------------------------

    def _wait(self, problem: str, is_done: Callable[[], bool]) -> None:
        until, gap = time.monotonic() + _SETTLE_SECONDS, _POLL_SECONDS
        while not is_done():
            if self._is_over.wait(gap) or time.monotonic() > until:
                raise UnsettledError(f"After {_SETTLE_SECONDS} s, {problem}.")
            gap = min(1.5 * gap, _POLL_SECONDS_MAX)

    def _change(self, endpoint: str, body: Json, account: str = "") -> None:
        """Send a request whose effect the caller waits for, so that only a refusal matters."""
        if error := _get_object(self._request(endpoint, body, _CHANGE_SECONDS, account), "error"):
            raise UnsettledError(f"The request was refused with error {error.get('err_code')}.")

    def _request(self, endpoint: str, body: Json = None, seconds: int = _READ_SECONDS, account: str = "") -> _Object:
        """Return the response to an API or system request, or an empty object if there is none."""
        link = self._link = self._link or SocketLink(self._group.server("").target)
        if account not in self._parsers:
            link.open(account)
            options = {"verbose": False, "headers": True, "no_responders": True, **(_SYSTEM if account else {})}
            link.send(account, client.connect(json.dumps(options).encode()))
            self._parsers[account] = ClientParser()
        sid = secrets.token_hex(8).encode()
        inbox, payload = b"_INBOX." + sid, b"" if body is None else json.dumps(body).encode()
        request = client.pub((endpoint if endpoint.startswith("$") else f"$JS.API.{endpoint}").encode(), payload, inbox)
        link.send(account, client.sub(inbox, sid) + client.unsub(sid, 1) + request)
        until = link.now() + seconds * SECOND
        while link.now() < until and not self._is_over.is_set():
            for conn, data in link.arrivals(min(until, link.now() + SECOND)):
                with suppress(ProtocolError, ValueError, RecursionError):
                    if data is None:
                        del self._parsers[conn]
                        return {}
                    for event in self._parsers[conn].feed(data):
                        if isinstance(event, PingReceived):
                            link.send(conn, client.PONG)
                        elif isinstance(event, MsgReceived) and event.sid == sid:
                            return _get_object({"": json.loads(event.payload or b"{}")}, "")
        return {}


def _get_object(parent: _Object, name: str) -> _Object:
    value = parent.get(name)
    return value if isinstance(value, dict) else {}
