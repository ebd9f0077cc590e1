"""Judges what one flipped bit costs in the store of a standalone server that was stopped cleanly.

The promise is in docs/run-the-server/durability.md, and ``replay`` judges its second half. The control is a restart
from the same store without the damage.
"""

from collections.abc import Iterator
from contextlib import suppress
from random import Random
from typing import Final, NamedTuple

from refjs.conform.connections.inprocess import BrokerLink, new_broker
from refjs.conform.traces.play import play
from refjs.conform.traces.run import PREFIX
from refjs.conform.traces.trace import Restart, Trace
from refjs.control.core_state import list_stream_hosts
from refjs.core.consumer.snapshot import write_consumer
from refjs.core.engine.events import DeadlineReached, Stopping
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.storage.codec import Writer
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.config import StreamConfig
from refjs.core.types.log_line import LogLine
from refjs.core.types.units import SECOND, Nanos, Seq
from tests.search.judge import Judge, Verdict
from tests.search.replay import FIXED
from tests.search.stream_contents import Content, read_messages, read_unacked

FLIPS: Final = 20
"""The number of restarts for each trace."""
_REPAIR_TIME: Final = 40 * SECOND


class _Stream(NamedTuple):
    config: StreamConfig
    last_seq: Seq
    messages: dict[Seq, Content]
    consumers: dict[str, bytes]
    unacked: dict[str, set[Seq]]
    reported: set[Seq]
    """The sequences in ``state.lost``, once a client has asked for every message."""
    later: dict[Seq, Content]
    """The messages after a mirror or a source has had the time to fetch a damaged copy again (STR-SRC-016)."""


class _Start(NamedTuple):
    streams: dict[str, _Stream]
    log: str


def _restart_server(disk: MemoryDisk, now: Nanos) -> _Start:
    """Read the streams before the first turn, in which mirrors and timers continue their work."""
    broker = new_broker(now=now, disk=disk)
    hosts = {host.assignment.group: host for host in list_stream_hosts(broker)}
    streams = {group: _read_stream(host) for group, host in hosts.items()}
    effects = list(broker.step(DeadlineReached(), now))
    copies = [group for group, each in streams.items() if each.config.mirror is not None or each.config.sources]
    while copies and (due := broker.next_deadline()) is not None and due < now + _REPAIR_TIME:
        effects += broker.step(DeadlineReached(), max(due, now))
    for group in copies:
        replica = hosts[group].replica
        streams[group] = streams[group]._replace(reported=set(replica.stream.lost), later=read_messages(replica))
    return _Start(streams, "\n".join([each.text for each in effects if isinstance(each, LogLine)]))


def _read_stream(host: StreamHost) -> _Stream:
    replica, consumers = host.replica, dict[str, bytes]()
    for name, consumer in replica.consumers.items():
        count, consumer.num_pending = consumer.num_pending, 0  # A lost message changes the count.
        write_consumer(writer := Writer(), consumer)
        consumer.num_pending = count
        consumers[name] = writer.to_bytes()
    state = replica.stream.config, replica.stream.store.last_seq, read_messages(replica), consumers
    unacked = read_unacked(replica)
    for loss in [each.find_loss() for each in replica.stream.store.messages()]:
        if loss is not None:
            host.remove_unreadable_message(loss)
    return _Stream(*state, unacked, set(replica.stream.lost), state[2])


def _list_violations(control: _Start, damaged: _Start) -> Iterator[str]:
    if control.streams.keys() != damaged.streams.keys():
        yield "the streams differ"
        return
    count = 0
    for group, before in control.streams.items():
        after = damaged.streams[group]
        lost = before.messages.keys() - after.messages.keys()
        count += len(lost)
        restored = {seq for seq in lost - after.reported if after.later.get(seq) == before.later.get(seq)}
        unacked = [{name: seqs - lost for name, seqs in each.unacked.items()} for each in (before, after)]
        violations = {
            "the configuration has changed": before.config != after.config,
            "the last sequence has changed": before.last_seq != after.last_seq,
            "a message has returned": bool(after.messages.keys() - before.messages.keys()),
            "a message has changed": any(before.messages.get(seq, new) != new for seq, new in after.messages.items()),
            "a consumer has moved": unacked[0] != unacked[1] or (not lost and before.consumers != after.consumers),
            "state.lost is wrong": after.reported != lost - restored,
            "a loss is not logged": bool(lost - restored) and "lost" not in damaged.log,
        }
        yield from [what for what, is_broken in violations.items() if is_broken]
    if count > 1:
        yield "several messages are lost"


def _flip_bit(disk: MemoryDisk, random: Random) -> str:
    """Flip one bit. Small files would be hit too rarely if every byte were equally likely, so a file is drawn first."""
    file = random.choice([name for name in disk.list("") if disk.read(name)])
    data = disk.read(file)
    at, bit = random.randrange(len(data)), random.randrange(8)
    disk.overwrite(file, at, bytes([data[at] ^ 1 << bit]))
    return f"bit {bit} of byte {at} of {len(data)} in {file}"


class _StoppedError(Exception):
    """Ends the play before it deletes the streams of the trace."""


def _stop_after_trace(trace: Trace, disk: MemoryDisk, idle: Nanos) -> Nanos:
    broker = new_broker(disk=disk)
    link = BrokerLink(broker)

    def stop(_step: Restart) -> None:
        until = link.now() + idle
        while link.now() < until:
            link.arrivals(until)
        broker.step(Stopping(), link.now())
        raise _StoppedError

    with suppress(_StoppedError):
        play(link, [Trace(steps=[*trace.steps, Restart(at=trace.end)], end=trace.end)], [PREFIX], restart=stop)
    return link.now()


def decide(trace: Trace, seed: int) -> Verdict:
    """Play ``trace`` and stop the server, at once or after it has become idle. ``seed`` chooses the bits."""
    disk, random = MemoryDisk(), Random(seed)
    now = _stop_after_trace(trace, disk, random.choice([0, 10 * SECOND]))
    control = _restart_server(disk.fork(), now)
    if not control.streams:
        return Verdict(Trace(steps=[], end=0))
    for _ in range(FLIPS):
        place = _flip_bit(damaged := disk.fork(), random)
        for violation in _list_violations(control, _restart_server(damaged, now)):
            return Verdict(trace, f"{violation} after a flip of {place}", violation)
    return Verdict(trace, features=frozenset({"standalone", "damage", "restart"}))


JUDGE: Final = Judge("flips", FIXED, decide)
