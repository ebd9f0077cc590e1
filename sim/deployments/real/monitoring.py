"""Samples the monitoring endpoints of real servers, and records leadership changes and stream counters."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, final
from urllib.parse import quote

import msgspec

from refjs.core.cluster.groups.logs import META
from refjs.core.types.peer_id import peer_id
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from sim.clients.info_responses import Peer, Placement, Sequences, StreamState
from sim.deployments.real.fleet import Fleet, Machine
from sim.histories.history import History
from sim.histories.records import Mark, Sized
from sim.world.scheduler import Line
from sim.world.server import ProcessState
from sim.world.world import NEVER

_COUNT_NS: Final[Nanos] = 2 * SECOND
"""The interval at which the stream counters are read, which is the same as for simulated servers."""
_SOON_NS: Final[Nanos] = 10 * MILLISECOND
_TIMEOUT_NS: Final[Nanos] = 10 * SECOND
JSZ: Final = "/jsz?accounts=1&streams=1&consumers=1&config=1"


@final
class ConsumerDetail(msgspec.Struct, frozen=True):
    """One server's copy of a consumer."""

    name: str
    config: dict[str, Any] = {}
    delivered: Sequences = Sequences()
    ack_floor: Sequences = Sequences()
    num_pending: int = 0
    num_ack_pending: int = 0
    num_waiting: int = 0
    paused: bool = False
    cluster: Placement = Placement()


@final
class StreamDetail(msgspec.Struct, frozen=True):
    """One server's copy of a stream."""

    name: str
    state: StreamState = StreamState()
    cluster: Placement = Placement()
    stream_raft_group: str = ""
    consumer_detail: tuple[ConsumerDetail, ...] = ()
    config: dict[str, Any] = {}

    @property
    def is_replicated(self) -> bool:
        """Whether the stream has a Raft group."""
        return self.config.get("num_replicas", 1) not in (0, 1)

    def has_reliable_counters(self) -> bool:
        """Return whether a restarted server's counters are reliable. They are reliable after its group has a leader.

        Before nats-server starts a stream's Raft group, it reports itself as the leader of a group without peers.
        """
        return not self.is_replicated or bool(self.cluster.leader and self.cluster.replicas)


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


@final
class _PageRequest[T]:
    """Requests a monitoring page, and calls ``done`` once with its content, or with None if the request fails."""

    name = "monitor"

    def __init__(
        self, fleet: Fleet[Any], host: Machine, path: str, kind: type[T], done: Callable[[T | None], None]
    ) -> None:
        self._host = host
        self._generation = host.generation
        self._kind = kind
        self._done: Callable[[T | None], None] | None = done
        self._response = bytearray()
        self._line = fleet.connect_directly(self, host.name, to_monitoring=True)
        self._line.send(b"GET %b HTTP/1.0\r\n\r\n" % path.encode())
        fleet.loop.after(_TIMEOUT_NS, self._finish)

    def on_connected(self, _connection: Line) -> None:
        """Do nothing, because the request is on its way."""

    def on_data_received(self, _connection: Line, data: bytes) -> None:
        self._response += data

    def on_disconnected(self, _connection: Line) -> None:
        self._finish()

    def _finish(self) -> None:
        done, self._done = self._done, None
        if done is None:
            return
        self._line.close_without_callback()
        head, _, body = self._response.partition(b"\r\n\r\n")
        try:
            page = msgspec.json.decode(body, type=self._kind) if head[9:12] == b"200" else None
        except msgspec.DecodeError:
            page = None
        done(page if self._host.generation == self._generation else None)


def request_health(fleet: Fleet[Any], host: Machine, heard: Callable[[bool], None]) -> None:
    """Ask a server for ``/healthz``, and tell ``heard`` whether it succeeded."""
    _PageRequest(fleet, host, "/healthz", dict[str, object], lambda page: heard(page is not None))


def fetch_jsz_pages(fleet: Fleet[Any]) -> dict[str, Jsz | None]:
    """Wait for the ``/jsz`` page of each running server. The page is None for a server that does not serve one."""
    hosts = [host for host in fleet.remaining_hosts if host.life is ProcessState.RUNNING]
    pages: dict[str, Jsz | None] = {}
    for host in hosts:
        _PageRequest(fleet, host, JSZ, Jsz, partial(pages.__setitem__, host.name))
    fleet.loop.run_until(NEVER, unless=lambda: len(pages) == len(hosts))
    return {host.name: pages[host.name] for host in hosts}


@final
class Monitor:
    """Samples every server until ``is_stopped`` is set. A leadership that is shorter than a sample can be missed."""

    def __init__(self, fleet: Fleet[Any], history: History) -> None:
        self.is_stopped = False
        self.streams: dict[str, dict[str, StreamDetail]] = {}
        """The streams that each server last reported."""
        self.members: tuple[str, ...] = ()
        """The members of the metadata group, as its leader last reported them."""
        self._fleet = fleet
        self._history = history
        self._is_sample_due = False
        self._names = {"_meta_": META}
        """Maps the Raft group names of the monitoring pages to those of a history. Consumer groups are left out."""
        self._terms: dict[tuple[Machine, int], dict[str, int]] = {}
        """The groups that each process leads, with their terms."""

    def start_sampling(self, number: int = 0) -> None:
        """Sample the servers now and at regular intervals."""
        if not self.is_stopped:
            self._sample_servers(with_counters=number * self._fleet.sample_ns % _COUNT_NS == 0)
            self._fleet.loop.after(self._fleet.sample_ns, partial(self.start_sampling, number + 1))

    def sample_soon(self) -> None:
        """Take one more sample, because a leader may have changed."""

        def sample() -> None:
            self._is_sample_due = False
            self._sample_servers(with_counters=True)

        if not self._is_sample_due and not self.is_stopped:
            self._is_sample_due = True
            self._fleet.loop.after(_SOON_NS, sample)

    def _sample_servers(self, *, with_counters: bool) -> None:
        for host in (each for each in self._fleet.remaining_hosts if each.life is ProcessState.RUNNING):
            if with_counters or not self.streams.get(host.name):
                _PageRequest(self._fleet, host, JSZ, Jsz, partial(self._record_counters_and_ask_for_leaders, host))
            else:
                self._ask_for_leaders(host)

    def _ask_for_leaders(self, host: Machine) -> None:
        """Read the Raft groups. Only ``/jsz`` says which stream a new group belongs to, so that page comes first."""
        own = f"/raftz?acc={quote(self._fleet.configuration.account, safe='$')}"
        for path in ("/raftz", own) if self._fleet.is_cluster else ():
            note = partial(self._record_leader_changes, host, is_meta=path != own)
            _PageRequest(self._fleet, host, path, dict[str, dict[str, _Group]], note)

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
        claims = [name for name, copy in copies.items() if not copy.is_replicated or not self._terms]
        return next((name for name in claims if copies[name].cluster.leader == name), None)

    def _record_counters_and_ask_for_leaders(self, host: Machine, page: Jsz | None) -> None:
        if self.is_stopped or host.life is ProcessState.DOWN:
            return
        self._ask_for_leaders(host)
        if page is None:
            return
        self.streams[host.name] = page.streams_by_name()
        for name, stream in self.streams[host.name].items():
            group, state = stream.cluster.raft_group or stream.stream_raft_group, stream.state
            self._names[group] = f"$G/{name}-{group.rpartition('-')[2]}"
            counts = state.first_seq, state.last_seq, state.messages, state.bytes, state.num_deleted
            if stream.has_reliable_counters():
                self._history.add(Sized(self._history.now, host.name, name, *counts))

    def _record_leader_changes(
        self, host: Machine, page: dict[str, dict[str, _Group]] | None, *, is_meta: bool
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
            names = {peer_id(name): name for name in self._fleet.all}
            peers = (leading[META].peers or {}).items()
            self.members = (host.name, *(names.get(key, peer.name) for key, peer in peers))
