"""Reads messages, counters and metadata directly from the servers' state, and records them in the history."""

from collections.abc import Callable, Collection, Iterator, Mapping
from hashlib import sha256
from typing import Final

from refjs.core.broker.broker import Broker
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.replica.replica import Replica
from refjs.core.types.units import SECOND, Nanos, Seq
from sim.histories.history import History
from sim.histories.payloads import read_value
from sim.histories.records import Listed, Observed, Placed, Position, Sized
from sim.plans.actions import TRACE_PREFIX
from sim.world.world import EPOCH_NS

_MOMENT: Final = SECOND
"""An upper bound on the time that all replicas need to learn about a commit."""


def record_replica_counters(
    history: History, brokers: Mapping[str, Broker], writing: Collection[str] = ()
) -> list[Sized]:
    """Record and return the counters of every stream replica. The disks of the servers in ``writing`` are behind."""
    recorded: list[Sized] = []
    for server, stream, _, replica in _list_replicas(brokers):
        store = replica.stream.store
        counts = store.first_seq, store.last_seq, len(store), store.bytes, store.num_deleted
        recorded.append(Sized(history.now, server, stream, *counts, server in writing))
        history.add(recorded[-1])
    return recorded


def record_final_state(history: History, brokers: Mapping[str, Broker], applied: Callable[[str, str], int]) -> None:
    """Record each server's messages, consumer positions and metadata at the end of a run.

    ``applied`` takes a server and a group, and returns the server's applied index in that group's log.
    """
    for server, stream, group, replica in _list_replicas(brokers):
        history.add(_build_replica_contents_record(history.now, server, stream, replica, applied(server, group)))
        store = replica.stream.store
        for name, consumer in replica.consumers.items():
            position = (
                consumer.delivered.stream_seq,
                consumer.ack_floor.stream_seq,
                store.last_seq,
                consumer.config.opt_start_seq,
            )
            history.add(Position(history.now, server, f"{stream}/{name}", *position, consumer.delivered.consumer_seq))
    record_replica_counters(history, brokers)
    placed: dict[str, tuple[str, ...]] = {}
    for server, broker in brokers.items():
        names: list[str] = []
        for streams in _list_accounts(broker):
            for stream, assignment in streams.assignments.items():
                own = _stream_name_in_history(assignment)
                names.append(own)
                placed[own] = tuple(assignment.peers)
                host = streams.hosts.get(stream)
                names += [] if host is None else [f"{own}/{name}" for name in host.replica.consumers]
        history.add(Listed(history.now, server, tuple(names)))
    for stream, peers in placed.items():
        history.add(Placed(history.now, stream, peers))


def _build_replica_contents_record(now: Nanos, server: str, stream: str, replica: Replica, applied: int) -> Observed:
    """Return a record of the messages that a server can read from its replica of a stream.

    If a server finds at startup that its disk has lost messages, it fetches them from other replicas. A replica that is
    still missing messages is reported as ending just before its first missing message. The checkers then treat an
    incomplete replica as lagging (property L2). A message counts as lost only if no server can read it (property P3).
    """
    held, lost, state = list[tuple[Seq, str]](), list[Seq](), sha256(replica.encode_state_without_bodies())
    busy = (replica.stream.store.last_ts or 0) > EPOCH_NS + now - _MOMENT
    for message in replica.stream.store.messages():
        if message.find_loss() is None:
            held.append((message.seq, read_value(message.payload())))
            state.update(message.body)
        else:
            lost.append(message.seq)
    if lost:
        return Observed(now, server, stream, lost[0] - 1, "", tuple(held), applied, busy)
    digest = state.hexdigest()
    return Observed(now, server, stream, replica.stream.store.last_seq, digest, tuple(held), applied, busy)


def _list_replicas(brokers: Mapping[str, Broker]) -> Iterator[tuple[str, str, str, Replica]]:
    """Yield the server name, stream name, group name and replica object for every stream replica."""
    for server, broker in brokers.items():
        for streams in _list_accounts(broker):
            for host in streams.hosts.values():
                yield server, _stream_name_in_history(host.assignment), host.assignment.group, host.replica


def _stream_name_in_history(assignment: AssignStream) -> str:
    """Return a stream's name in the history. The accounts of a trace may have streams with the same name."""
    account, name = assignment.account, assignment.name
    return f"{name} of {account}" if account.startswith(TRACE_PREFIX) else name


def _list_accounts(broker: Broker) -> list[AccountStreams]:
    assert broker.jetstream is not None, "every simulated server must have JetStream enabled"
    return list(broker.jetstream.streams.values())
