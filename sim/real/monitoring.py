"""Samples the monitoring endpoints of real servers, and records leadership changes and stream counters."""

from collections.abc import Callable
from functools import partial
from typing import Final, final

import msgspec

from refjs.core.cluster.groups.logs import META
from refjs.core.types.peer_id import peer_id
from refjs.core.types.units import MILLISECOND, SECOND, Nanos, Seq
from refjs.testing.sockets import LOOPBACK, Connection
from sim.clients.info_responses import Peer, Placement, Sequences, StreamState
from sim.clients.real_time import Live
from sim.histories.history import History
from sim.histories.records import Mark, Sized
from sim.real.processes import RealHost
from sim.world.server import ProcessState

SAMPLE_NS: Final[Nanos] = 500 * MILLISECOND
_SAMPLES_PER_COUNT: Final = 4
"""The stream counters are read with every fourth sample, which is as often as in the simulator."""
_TIMEOUT_NS: Final[Nanos] = 10 * SECOND
JSZ: Final = "/jsz?accounts=1&streams=1&consumers=1&config=1"


@final
class _Start(msgspec.Struct, frozen=True):
    opt_start_seq: Seq = 0


@final
class ConsumerDetail(msgspec.Struct, frozen=True):
    """One server's copy of a consumer."""

    name: str
    config: _Start = _Start()
    delivered: Sequences = Sequences()
    ack_floor: Sequences = Sequences()
    num_pending: int = 0
    num_ack_pending: int = 0
    cluster: Placement = Placement()


@final
class _StreamConfig(msgspec.Struct, frozen=True):
    num_replicas: int = 1
    retention: str = "limits"


@final
class StreamDetail(msgspec.Struct, frozen=True):
    """One server's copy of a stream."""

    name: str
    state: StreamState = StreamState()
    cluster: Placement = Placement()
    stream_raft_group: str = ""
    consumer_detail: tuple[ConsumerDetail, ...] = ()
    config: _StreamConfig = _StreamConfig()

    def has_reliable_counters(self) -> bool:
        """Return whether a restarted server's counters are reliable. They are reliable after its group has a leader.

        Before nats-server starts a stream's Raft group, it reports itself as the leader of a group without peers.
        """
        return self.config.num_replicas <= 1 or bool(self.cluster.leader and self.cluster.replicas)


@final
class _Account(msgspec.Struct, frozen=True):
    stream_detail: tuple[StreamDetail, ...] = ()


@final
class Jsz(msgspec.Struct, frozen=True):
    """The fields that are read from a server's ``/jsz`` page."""

    meta_cluster: Placement = Placement()
    account_details: tuple[_Account, ...] = ()

    def streams_by_name(self) -> dict[str, StreamDetail]:
        """Return the streams of which the server has a replica, by name."""
        return {stream.name: stream for account in self.account_details for stream in account.stream_detail}


@final
class _Group(msgspec.Struct, frozen=True):
    """The fields that are read from one Raft group on a server's ``/raftz`` page."""

    state: str = ""
    term: int = 0
    peers: dict[str, Peer] | None = None


def fetch_monitoring_page[T](
    live: Live, host: RealHost, path: str, kind: type[T], done: Callable[[T | None], None]
) -> None:
    """Request a monitoring page, and call ``done`` once with its content, or with None if the request fails."""
    response, generation, waiting = bytearray(), host.generation, [done]

    def finish() -> None:
        connection.close()
        head, _, body = response.partition(b"\r\n\r\n")
        try:
            page = msgspec.json.decode(body, type=kind) if head[9:12] == b"200" else None
        except msgspec.DecodeError:
            page = None
        while waiting:
            waiting.pop()(page if host.generation == generation else None)

    def received(data: bytes) -> None:
        response.extend(data)
        if not data:
            live.run_at_current_real_time(finish)

    connection = Connection(live.poller, (LOOPBACK, host.ports.monitor), received)
    connection.send(b"GET %b HTTP/1.0\r\n\r\n" % path.encode())
    live.after(_TIMEOUT_NS, lambda: finish() if waiting else None)


@final
class Monitor:
    """Samples every server until ``is_stopped`` is set. A leadership that is shorter than a sample can be missed."""

    def __init__(self, live: Live, history: History, *, is_cluster: bool) -> None:
        self.is_stopped = False
        self.streams: dict[str, dict[str, StreamDetail]] = {}
        """The streams that each server last reported."""
        self.members: tuple[str, ...] = ()
        """The members of the metadata group, as its leader last reported them."""
        self._live = live
        self._history = history
        self._is_cluster = is_cluster
        self._hosts: set[RealHost] = set()
        self._names = {"_meta_": META}
        """Maps the Raft group names of the monitoring pages to those of a history. Consumer groups are left out."""
        self._terms: dict[tuple[RealHost, int], dict[str, int]] = {}
        """The groups that each process leads, with their terms."""

    def start_sampling(self, host: RealHost, number: int = 0) -> None:
        """Sample a server now and at regular intervals."""
        if self.is_stopped:
            return
        self._hosts.add(host)
        if host.life is ProcessState.RUNNING:
            if number % _SAMPLES_PER_COUNT == 0 or not self.streams.get(host.name):
                fetch_monitoring_page(self._live, host, JSZ, Jsz, partial(self._record_stream_counters, host))
            for path in ("/raftz", "/raftz?acc=$G") if self._is_cluster else ():
                note = partial(self._record_leader_changes, host, is_meta=path == "/raftz")
                fetch_monitoring_page(self._live, host, path, dict[str, dict[str, _Group]], note)
        self._live.after(SAMPLE_NS, partial(self.start_sampling, host, number + 1))

    def current_leader(self, stream: str = "") -> str | None:
        """Return the running leader with the highest term of a stream, or by default of the metadata group."""
        leading = [
            (term, host.name)
            for (host, generation), terms in self._terms.items()
            for group, term in terms.items()
            if generation == host.generation and (f"/{stream}-" in group if stream else group == META)
        ]
        if leading or not stream:
            return max(leading)[1] if leading else None
        copies = {name: held[stream] for name, held in self.streams.items() if stream in held}
        # A stream with one replica has no Raft group, and some servers have no /raftz page.
        claims = [name for name, copy in copies.items() if copy.config.num_replicas <= 1 or not self._terms]
        return next((name for name in claims if copies[name].cluster.leader == name), None)

    def _record_stream_counters(self, host: RealHost, page: Jsz | None) -> None:
        if page is None or self.is_stopped:
            return
        self.streams[host.name] = page.streams_by_name()
        for name, stream in page.streams_by_name().items():
            group, state = stream.cluster.raft_group or stream.stream_raft_group, stream.state
            self._names[group] = f"$G/{name}-{group.rpartition('-')[2]}"
            counts = state.first_seq, state.last_seq, state.messages, state.bytes, state.num_deleted
            if stream.has_reliable_counters():
                self._history.add(Sized(self._live.now, host.name, name, *counts))

    def _record_leader_changes(
        self, host: RealHost, page: dict[str, dict[str, _Group]] | None, *, is_meta: bool
    ) -> None:
        if page is None or self.is_stopped:
            return
        groups = {
            self._names[name]: each for found in page.values() for name, each in found.items() if name in self._names
        }
        leading = {name: each for name, each in groups.items() if each.state == "LEADER" and (name == META) == is_meta}
        terms = self._terms.setdefault((host, host.generation), {})
        for name, term in list(terms.items()):
            if (name == META) == is_meta and (name not in leading or leading[name].term != term):
                self._history.mark(Mark.DEPOSED, host.name, group=name, term=terms.pop(name))
        for name, group in leading.items():
            if name not in terms:
                terms[name] = group.term
                self._history.mark(Mark.LED, host.name, group=name, term=group.term)
        if META in leading and self.current_leader() == host.name:
            names = {peer_id(each.name): each.name for each in self._hosts}
            peers = (leading[META].peers or {}).items()
            self.members = (host.name, *(names.get(key, peer.name) for key, peer in peers))
