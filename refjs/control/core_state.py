"""Reads and adjusts the parts of the core's state that only a test server needs.

The core has one clock and no notion of testing. This module is the only one in the package that uses private attributes
of the core, so that the core's rules stay free of test features.

A test server has two kinds of timers. Data timers, such as ack waits and message ages, follow the test clock. All other
timers stay on real time, because clients count many of them too: pull expiry, heartbeats, pings and login timeouts. The
core runs on the test clock, so ``shift_real_timers`` moves the other timers whenever the two clocks diverge.
"""

# ruff: noqa: SLF001 - see the module's docstring

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from refjs.core.cluster.weakening import list_stream_hosts
from refjs.core.engine.logs import LocalLogs
from refjs.core.jetstream.consumers.pull_requests import PullRequests
from refjs.core.jetstream.consumers.push_delivery import PushDelivery
from refjs.core.replica.metadata_entries import read_assignments, write_assignments
from refjs.core.replica.replica import Replica
from refjs.core.types.config import StorageKind
from refjs.core.types.units import Nanos

if TYPE_CHECKING:
    from refjs.core.broker.broker import Broker
    from refjs.core.jetstream.consumers.consumer_host import ConsumerHost
    from refjs.core.jetstream.streams.stream_host import StreamHost


class DataTimer(NamedTuple):
    """A timer that follows the test clock. Its stream and consumer are empty strings if it has none."""

    at: Nanos
    kind: str
    stream: str = ""
    consumer: str = ""
    account: str = ""


def stream_and_consumer_timers(host: StreamHost) -> Iterator[DataTimer]:
    """Yield the data timers that are set for a stream and its consumers. Only the stream's leader has any."""
    timers = (
        ("expiry", host.expiry.timer),
        ("schedule", host.scheduler._timer),
        ("batch", host._batches._timer),
        ("batch", host.fast_batches._timer),
    )
    for kind, timer in timers:
        if timer.deadline is not None:
            yield DataTimer(timer.deadline, kind, host.name, "", host.account.name)
    for consumer in host.consumers.values():
        for kind, at in _consumer_deadlines(consumer):
            if at is not None:
                yield DataTimer(at, kind, host.name, consumer.name, host.account.name)


def _consumer_deadlines(host: ConsumerHost) -> Iterator[tuple[str, Nanos | None]]:
    service = host.service
    yield "redelivery", host._next_advance_time_deadline()
    yield "pause", host._pause.deadline()
    if host._pace is not None:
        yield "replay", host._pace.next_at
    if host._idle.deadline() is not None and not service.active():
        yield "inactivity", host._idle.deadline()
    if isinstance(service, PushDelivery) and service._next_at > host.engine.now:
        yield "rate_limit", service._next_at
    if isinstance(service, PullRequests) and service.pin.name and not _will_renew_pin(service):
        yield "pin", service.pin.until


def _will_renew_pin(service: PullRequests) -> bool:
    """Return whether the pinned client is waiting for messages, and so will renew its pin in real time."""
    name = service.pin.name
    return bool(name) and any(request.priority_options.pin == name for request in service._queue.all())


def has_no_waiting_pulls(host: ConsumerHost) -> bool:
    """Return whether a consumer is a pull consumer for which no client is waiting."""
    return isinstance(host.service, PullRequests) and not host.service.active()


def shift_real_timers(broker: Broker, by: Nanos) -> None:
    """Move every timer that stays on real time, because the test clock has moved ``by`` relative to real time."""
    timers = broker.engine.timers
    unmoved = {broker._sync_timer}
    for host in list_stream_hosts(broker):
        unmoved.update((host.expiry.timer, host.scheduler._timer, host._batches._timer, host.fast_batches._timer))
        for consumer in host.consumers.values():
            unmoved.add(consumer._timer)
            _shift_consumer_timers(consumer, by)
    for timer in dict.fromkeys(timer for _, _, timer in timers._heap):
        if timer.deadline is not None and timer not in unmoved:
            timers.set(timer, timer.deadline + by)


def _shift_consumer_timers(host: ConsumerHost, by: Nanos) -> None:
    service = host.service
    if isinstance(service, PushDelivery):
        service._last_sent += by
    elif isinstance(service, PullRequests):
        queue = service._queue
        if not len(queue):
            return
        for request in queue.all():
            request.expires += by if request.expires else 0
            request.watched += by if request.watched else 0
            request.next_heartbeat += by
        queue._deadlines = [(at + by, order, request) for at, order, request in queue._deadlines]
        if _will_renew_pin(service):
            service.pin.until += by
    if by > 0 and service.active():
        # The client listens until the end of the jump, even if the inactivity check is not due before then.
        host._idle.since = max(host._idle.since, host.engine.now) + by
    host._set_timer()


def write_checkpoints(broker: Broker) -> None:
    """Write a checkpoint for each file stream of a standalone server, so that a restore has no log to replay."""
    logs = broker.engine.logs
    if isinstance(logs, LocalLogs) and broker.jetstream is not None and not broker.jetstream.ended:
        for log in logs._streams.values():
            log.checkpoint()
            log.write()


def save_memory_streams(broker: Broker) -> list[tuple[bytes, bytes]]:
    """Return the assignment and the state of each stream that a standalone server does not keep on its disk."""
    if not broker.engine.cluster_view.is_standalone:
        return []
    hosts = [host for host in list_stream_hosts(broker) if host.replica.stream.config.storage is StorageKind.MEMORY]
    return [(write_assignments([host.assignment]), host.replica.snapshot()) for host in hosts]


def load_memory_streams(broker: Broker, saved: list[tuple[bytes, bytes]]) -> None:
    """Recreate the streams that ``save_memory_streams`` returned."""
    jetstream = broker.jetstream
    assert jetstream is not None, "a test server always has JetStream"
    for encoded, state in saved:
        [assignment] = read_assignments(encoded)
        assignment.reply = b""
        jetstream._apply_metadata_entry(assignment)
        host = jetstream.local_replica_for_group(assignment.group)
        if host is not None:  # The stream's account exists on this server.
            host.stop_serving()
            host.replica = Replica.restore(state, broker.engine.profile, None, broker.options.sizes)
            host.process_log_changes()
    broker.engine.router.discard_server_messages()  # The streams are not new, so their advisories are discarded.
