"""The actions of a cluster trace that no hunt draws. The traces in tests/conform/cluster_differences have them."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Final, final

from refjs.conform.clusters.actions import ACCOUNT, OWNER, Action, Verb, Via
from refjs.conform.clusters.operator import API, NO_RESPONDERS, TIMEOUT, Operator, inbox_prefix
from refjs.conform.clusters.servers import Cores, Processes, Servers
from refjs.conform.language.matching import Json
from refjs.conform.owned.server_group import PAUSE_SECONDS
from refjs.conform.owned.setups import SYSTEM
from refjs.core.cluster.groups.logs import META
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire import client as wire
from refjs.core.wire.client import MsgReceived
from refjs.support.frames import decode_utf8_lossless
from tests.support.inspected_cluster import InspectedCluster

_LEAF: Final = "leaf"
"""The name of the leaf node."""
_IMPORTER: Final = "B"
_IMPORTED_API: Final = "owner.API."
"""The prefix under which the account ``_IMPORTER`` imports the owner's JetStream API."""
_ACCOUNTS: Final = {Via.SYSTEM: SYSTEM, Via.IMPORT: _IMPORTER, Via.DISABLED: _IMPORTER}
_POLL: Final[Nanos] = 200 * MILLISECOND


@final
class SteeredCores(Cores):
    """Cores whose placements and leaders a test chooses.

    A leaf node is transparent, so its clients use the first server.
    """

    cluster_class = InspectedCluster
    cluster: InspectedCluster

    def set_preferred_placements(self, placements: Mapping[str, Sequence[str]]) -> None:
        """Place each stream on the given servers from now on, as far as the rules of placement leave a choice."""
        self._spread.preferred = {stream: [*servers] for stream, servers in placements.items()}

    def transfer_leadership(self, leaders: Mapping[str, str]) -> None:
        """Transfer the leadership of each stream to the given server. The empty name stands for the meta group."""
        for stream, leader in leaders.items():
            self.cluster.transfer_leadership(f"{OWNER}/{stream}-" if stream else META, leader)

    def pause(self, name: str) -> None:
        """Suspend a server for longer than an election takes, and resume it."""
        self.cluster.freeze(name, PAUSE_SECONDS * SECOND)

    def reload(self, name: str) -> None:
        """Make a server apply a change to its ``tags``."""
        self.cluster.nodes[name].cluster.tags = [*self.tags[name]]

    def open(self, conn: str, server: str) -> None:
        super().open(conn, next(iter(self.cluster.nodes)) if server == _LEAF else server)


@final
class FullOperator(Operator):
    """Performs every action of a trace. Only ``SteeredCores`` can be paused and reloaded, and have a leaf node."""

    def __init__(self, servers: Servers) -> None:
        self.advisories: set[str] = set()
        """The subjects of the owner's advisories since the last action began."""
        super().__init__(servers)

    def perform_action(self, action: Action, server: str) -> Json:
        self.receive_until(0)
        self.advisories.clear()
        match action.do:
            case Verb.FETCH:
                return self._fetch_and_ack(*self._route_request(action), action.count)
            case Verb.PUBLISH:
                return self._publish(self._route_request(action)[0], action)
            case Verb.RESTORE:
                return self._back_up_and_restore(*self._route_request(action))
            case Verb.LAME_DUCK:
                return self._stop_with_lame_duck(server)
            case Verb.PAUSE | Verb.RELOAD:
                self._pause_or_reload(action, server)
                return {}
            case _:
                return super().perform_action(action, server)

    def _pause_or_reload(self, action: Action, server: str) -> None:
        assert isinstance(self.servers, SteeredCores)
        if action.do is Verb.PAUSE:
            self.servers.pause(server)
        else:
            self.servers.tags[server] = action.tags
            self.servers.reload(server)

    def _route_request(self, action: Action) -> tuple[str, str]:
        entry = _LEAF if action.via is Via.LEAF else self.up[action.entry % len(self.up)]
        conn = self.ensure_connection(entry, _ACCOUNTS.get(action.via, OWNER))
        if action.via in (Via.LEAF, Via.IMPORT):
            self._wait_until_api_reachable(conn, action.via)
        return conn, self._apply_api_prefix(action.subject, action.via)

    def _apply_api_prefix(self, subject: str, via: Via) -> str:
        domain = self.servers.layout.domain
        prefix = _IMPORTED_API if via is Via.IMPORT else API
        if domain and via in (Via.DOMAIN, Via.LEAF):
            prefix = f"$JS.{domain}.API."
        return subject.replace(API, prefix).replace(ACCOUNT, self.servers.account_id(OWNER))

    def _stop_with_lame_duck(self, server: str) -> Json:
        self.servers.enter_lame_duck(server)
        self.receive_until(TIMEOUT, lambda: "ldm" in self.cluster_fields_of_info(server))
        info = self.cluster_fields_of_info(server)
        self.stop_server(server)
        return info

    def _wait_until_api_reachable(self, conn: str, via: Via) -> None:
        """Send STREAM.NAMES requests until the API can be reached.

        A leaf node loses its route if its hub server stops. The response to the first request through an import can be
        lost, because the other servers do not know the import's reply subscription yet.
        """
        end, probe = self.servers.now() + TIMEOUT, [(self._apply_api_prefix(f"{API}STREAM.NAMES", via), b"")]
        while (
            self.request_all(conn, probe, SECOND) == [{"error": {"code": NO_RESPONDERS}}] and self.servers.now() < end
        ):
            self.receive_until(_POLL)

    def _publish(self, conn: str, action: Action) -> Json:
        """Publish messages, and return the response to the last one."""
        for number in range(1, action.count + 1):
            headers = dict(action.headers)
            if "Nats-Batch-Id" in headers:
                headers["Nats-Batch-Sequence"] = str(number)
                headers |= {"Nats-Batch-Commit": "1"} if number == action.count else {}
            inbox = self._send_request(conn, action.subject, b"message", headers)
            (response,) = self._await_responses([inbox], TIMEOUT)
            if response is None or number == action.count:
                return response
        return None

    def _back_up_and_restore(self, conn: str, stream: str) -> Json:
        """Back up a stream, delete it and restore it. Return the first response that is not a success, or the last."""
        target = f"{inbox_prefix(conn).decode()}.backup"
        self._deliveries.clear()
        body = json.dumps({"deliver_subject": target}).encode()
        (backup,) = self.request_all(conn, [(f"{API}STREAM.SNAPSHOT.{stream}", body)], TIMEOUT)
        if not isinstance(backup, dict) or "error" in backup:
            return backup
        if not self.receive_until(TIMEOUT, lambda: any(not each.payload for each in self._deliveries)):
            return None
        chunks = [each.payload for each in self._deliveries]
        self.request_all(conn, [(f"{API}STREAM.DELETE.{stream}", b"")], TIMEOUT)
        self.receive_until(SECOND)
        body = json.dumps({name: backup.get(name) for name in ("config", "state")}).encode()
        (response,) = self.request_all(conn, [(f"{API}STREAM.RESTORE.{stream}", body)], TIMEOUT)
        subject = response.get("deliver_subject") if isinstance(response, dict) else None
        self.receive_until(_POLL)  # The stream leader's subscription for the chunks must first reach this server.
        for chunk in chunks if subject else ():
            (response,) = self.request_all(conn, [(str(subject), chunk)], TIMEOUT)
        return response

    def _fetch_and_ack(self, conn: str, subject: str, batch: int) -> Json:
        """Pull messages and acknowledge them. Return their stream sequences, or the status if there are none."""
        self._deliveries.clear()
        inbox = self._send_request(conn, subject, json.dumps({"batch": batch, "expires": SECOND}).encode())
        self.receive_until(3 * SECOND, lambda: inbox in self._responses or len(self._deliveries) >= batch)
        replies = [decode_utf8_lossless(each.reply) for each in self._deliveries]
        if not replies:
            return self.pop_response(inbox)
        confirmed = self.request_all(conn, [(each, b"+ACK") for each in replies], TIMEOUT)
        tokens = [each.split(".") for each in replies]
        return {"delivered": [each[-4:-3] for each in tokens], "confirmed": [each is not None for each in confirmed]}

    def cluster_fields_of_info(self, server: str) -> dict[str, Json]:
        """Return the parts of a server's latest INFO message that describe the cluster."""
        info = self.read_info(f"{server} {OWNER}")
        fields = info if isinstance(info, dict) else {}
        urls = fields.get("connect_urls")
        names = sorted(self._server_name_for_address(str(each)) for each in urls) if isinstance(urls, list) else []
        return {"connect_urls": names} | {name: fields[name] for name in ("cluster", "domain", "ldm") if name in fields}

    def _server_name_for_address(self, address: str) -> str:
        processes = self.servers.group.servers if isinstance(self.servers, Processes) else {}
        return next((name for name, each in processes.items() if each.url == f"nats://{address}"), address)

    def _receive_advisory(self, conn: str, message: MsgReceived) -> None:
        self.advisories.add(decode_utf8_lossless(message.subject))
        super()._receive_advisory(conn, message)

    def _receive_reply(self, conn: str, message: MsgReceived) -> None:
        if not message.subject.endswith(b".backup"):
            super()._receive_reply(conn, message)
            return
        self._deliveries.append(message)
        if message.reply:
            self.servers.send(conn, wire.pub(message.reply, b""))
