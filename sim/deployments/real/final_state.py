"""Reads the final state of real servers: each replica's messages, the consumers' positions and the placements.

The routes are closed while the replicas are read, so that no server can answer in the place of another.
"""

from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from typing import Any, Final, final

import msgspec

from refjs.core.types.time_text import parse_time
from refjs.core.types.units import SECOND, Nanos
from refjs.core.wire.client import MsgReceived
from sim.clients.application import API_TIMEOUT_NS, Application
from sim.clients.info_responses import Placement, StreamState
from sim.clients.replica_reader import ReplicaReader
from sim.clients.session import Answer, Caller
from sim.deployments.real.fleet import Fleet
from sim.deployments.real.monitoring import StreamDetail, fetch_jsz_pages
from sim.histories.history import History
from sim.histories.records import Listed, Observed, Placed, Position, Record
from sim.world.scheduler import Line
from sim.world.server import ProcessState
from sim.world.world import NEVER

_ATTEMPTS: Final = 3
_SETTLE_NS: Final[Nanos] = 4 * SECOND
"""The pause before replicas that differ are read again. They may differ because a message has just expired."""


@final
class _Info(msgspec.Struct, frozen=True):
    """The fields that are read from a stream info response. ``config`` is None if the response is an error."""

    config: dict[str, object] | None = None
    state: StreamState = StreamState()
    cluster: Placement = Placement()


@final
class FinalState:
    """Reads the running servers of a fleet. Every record gets the time ``at``, which is the end of the run."""

    def __init__(self, fleet: Fleet[Any], at: Nanos) -> None:
        self.notes: list[str] = []
        self._loop = fleet.loop
        self._fleet = fleet
        self._at = at
        self._hosts = [host for host in fleet.remaining_hosts if host.life is ProcessState.RUNNING]
        names = tuple(host.name for host in self._hosts)
        self._app = Application(fleet.loop, self, History(fleet.loop), names)
        self._session = self._app.create_session("final", lambda: None) if names else None
        self._infos: dict[str, _Info] = {}

    def dial(self, caller: Caller, server: str) -> Line:
        """Open a connection for one of the readers."""
        return self._fleet.connect_directly(caller, server)

    def collect_records(self, streams: Iterable[str]) -> list[Record]:
        """Return the records of the final state. ``streams`` names the streams that the plan created."""
        if self._session is None:
            return []
        self._session.domains = self._fleet.locations.domains
        self._session.connect_with_retries()
        self._loop.run_until(
            self._loop.now + API_TIMEOUT_NS,
            unless=lambda: bool(self._session and self._session.is_connected_and_subscribed),
        )
        names = {*streams, *(name for page in self._read_jsz_streams().values() for name in page or ())}
        for name in sorted(names):
            self._fetch_info_and_allow_direct(name)
        self._session.crash()
        with self._fleet.block_all_routes():
            held, copies = self._read_replicas()
        for attempt in range(_ATTEMPTS - 1):
            states = {(stream, (each.last_seq, each.digest)) for (_, stream), each in copies.items() if each}
            # A nats-server follower starts to answer direct gets a few seconds after it has caught up.
            if len(states) == len(dict(states)) and (attempt or all(copies.values())):
                break
            self._loop.run_until(self._loop.now + _SETTLE_NS)
            with self._fleet.block_all_routes():
                held, copies = self._read_replicas()
        if silent := _list_unread_streams(copies):  # Without a quorum, a replica of refjs answers no direct get.
            self.notes += [f"{name} was read with open routes, so a peer may have answered" for name in sorted(silent)]
            more = self._read_replicas()[1]
            copies |= {key: copy for key, copy in more.items() if key[1] in silent and key in copies}
        placed = [Placed(self._at, name, self._stream_replica_servers(name)) for name in self._infos]
        return [*self._build_content_records(held, copies), *self._build_consumer_position_records(held), *placed]

    def _request_with_failover(self, subject: str, body: bytes = b"") -> _Info:
        """Send a stream API request, and try other servers if it fails."""
        assert self._session is not None, "a server is running"
        for _ in range(_ATTEMPTS):
            answers: list[Answer] = []
            self._session.request(f"$JS.API.STREAM.{subject}".encode(), body, answers.append, timeout_ns=_SETTLE_NS)
            self._loop.run_until(NEVER, unless=partial(bool, answers))
            if isinstance(answers[0], MsgReceived) and answers[0].payload:
                return msgspec.json.decode(answers[0].payload, type=_Info)
            self._session.switch_to_next_server()
            self._loop.run_until(self._loop.now + SECOND)
        return _Info()

    def _fetch_info_and_allow_direct(self, stream: str) -> None:
        """Request a stream's info, and enable direct gets if the stream lacks them."""
        info = self._request_with_failover(f"INFO.{stream}")
        if info.config is not None:
            self._infos[stream] = info
            if not info.config.get("allow_direct"):
                self._request_with_failover(
                    f"UPDATE.{stream}", msgspec.json.encode(info.config | {"allow_direct": True})
                )
                self._loop.run_until(self._loop.now + _SETTLE_NS)

    def _stream_replica_servers(self, stream: str) -> tuple[str, ...]:
        if (domain := self._fleet.locations.domains.get(stream, "")) in self._fleet.setup.leaf_node_names:
            return (domain,)
        if self._fleet.is_cluster:
            return tuple(sorted(self._infos[stream].cluster.member_names(self._fleet.all)))
        return tuple(host.name for host in self._fleet.hub_hosts if host in self._hosts)

    def _read_jsz_streams(self) -> dict[str, dict[str, StreamDetail] | None]:
        """Return the streams on each server's ``/jsz`` page, or None for a server without that page."""
        return {name: page and page.streams_by_name() for name, page in fetch_jsz_pages(self._fleet).items()}

    def _read_replicas(self) -> tuple[dict[str, dict[str, StreamDetail]], dict[tuple[str, str], Observed | None]]:
        """Return the streams that each server holds, and each copy by server and stream, or None if it is unreadable.

        A server without a ``/jsz`` page is assumed to hold the streams that are placed on it.
        """
        pages = self._read_jsz_streams()
        held = {
            server: self._infer_details_from_info(server) if page is None else page for server, page in pages.items()
        }
        readers = [
            ReplicaReader(
                replace(self._app, servers=(server,)),
                name,
                _sequence_range(detail.state),
                detail.state.bytes // (detail.state.messages or 1),
            )
            for server, streams in held.items()
            for name, detail in streams.items()
        ]
        self._loop.run_until(NEVER, unless=lambda: all(reader.has_finished for reader in readers))
        copies: dict[tuple[str, str], Observed | None] = {}
        for reader in readers:
            state = held[reader.server][reader.stream].state
            copy = reader.close_and_return_replica(self._at, None if pages[reader.server] is None else state.last_seq)
            is_busy = (
                bool(state.messages) and parse_time(state.last_ts) > self._fleet.epoch_ns + self._loop.now - SECOND
            )
            copies[reader.server, reader.stream] = copy and msgspec.structs.replace(copy, busy=is_busy)
        return held, copies

    def _infer_details_from_info(self, server: str) -> dict[str, StreamDetail]:
        return {
            name: StreamDetail(name, info.state)
            for name, info in self._infos.items()
            if server in self._stream_replica_servers(name)
        }

    def _build_content_records(
        self, held: dict[str, dict[str, StreamDetail]], copies: dict[tuple[str, str], Observed | None]
    ) -> list[Record]:
        """Return the replicas' messages and the servers' stream lists.

        An unreadable replica counts as lagging. If no replica of some stream is readable, nothing is returned, because
        the checkers would report that stream's messages as lost.
        """
        unread = [key for key, copy in copies.items() if copy is None]
        self.notes += [f"{server} did not answer direct gets for its replica of {stream}" for server, stream in unread]
        if _list_unread_streams(copies):
            return []
        records: list[Record] = [copy for copy in copies.values() if copy]
        records += [Observed(self._at, server, stream, 0, "", ()) for server, stream in unread]
        details = [detail for streams in held.values() for detail in streams.values()]
        consumers = {f"{each.name}/{consumer.name}" for each in details for consumer in each.consumer_detail}
        for server, streams in (
            held.items() if any(page is not None for page in self._read_jsz_streams().values()) else ()
        ):
            # A server reports only its own replicas, so it is assumed to know the streams that belong elsewhere.
            known = {each.name for each in details} | self._infos.keys()
            elsewhere = {
                name for name in known if name not in self._infos or server not in self._stream_replica_servers(name)
            }
            domain, names = self._fleet.setup.find_domain(server), sorted({*streams, *elsewhere, *consumers})
            listed = [
                name for name in names if self._fleet.locations.domains.get(name.partition("/")[0], domain) == domain
            ]
            records.append(Listed(self._at, server, tuple(listed)))
        return records

    def _build_consumer_position_records(self, held: dict[str, dict[str, StreamDetail]]) -> list[Record]:
        return [
            Position(
                self._at,
                server,
                f"{name}/{consumer.name}",
                consumer.delivered.stream_seq,
                consumer.ack_floor.stream_seq,
                stream.state.last_seq,
                consumer.config.get("opt_start_seq", 0),
                consumer.delivered.consumer_seq,
            )
            for server, streams in held.items()
            for name, stream in streams.items()
            for consumer in stream.consumer_detail
        ]


def _list_unread_streams(copies: dict[tuple[str, str], Observed | None]) -> set[str]:
    return {stream for _, stream in copies} - {stream for (_, stream), copy in copies.items() if copy}


def _sequence_range(state: StreamState) -> range:
    return range(max(1, state.first_seq), state.last_seq + 1)
