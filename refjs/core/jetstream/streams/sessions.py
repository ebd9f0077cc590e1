"""The client state that only a stream's leader has, and that a handover passes to the next leader (CLU-CON-002).

The old leader encodes its pinned clients and open fast batches for the next leader. It forwards each waiting pull
request as a new request.
"""

from __future__ import annotations

from refjs.core.consumer.request_queue import PullRequest
from refjs.core.jetstream.consumers.priority_groups import Pin
from refjs.core.jetstream.consumers.pull_requests import PullRequests, pull_subject
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.storage.codec import Reader, Writer
from refjs.core.types.units import Subject


def take_pull_requests(host: StreamHost) -> list[tuple[Subject, PullRequest]]:
    """Remove the waiting pull requests of all consumers, and return each with the subject that it was sent to."""
    services = _pull_queues_by_consumer(host).items()
    return [
        (pull_subject(host.name, name), request) for name, service in services for request in service.pop_all_requests()
    ]


def encode_pins_and_fast_batches(host: StreamHost, writer: Writer) -> None:
    """Encode the pinned clients and the open fast batches of a stream that has applied all its entries."""
    pins = {name: service.pin for name, service in _pull_queues_by_consumer(host).items() if service.pin.name}
    writer.u64(len(pins))
    for name, pin in pins.items():
        writer.text(name)
        writer.text(pin.name)
        writer.text(pin.group)
        writer.i64(pin.since)
        writer.i64(pin.until - host.engine.now)  # The successor's clock may differ.
    host.fast_batches.encode_batches_for_handover(writer)


def adopt_pins_and_fast_batches(host: StreamHost, reader: Reader) -> None:
    """Continue the sessions from ``encode_pins_and_fast_batches``. Raise ``CorruptData`` if they are invalid."""
    services = _pull_queues_by_consumer(host)
    for _ in range(reader.count()):
        name, pin = reader.text(), Pin()
        pin.name, pin.group, pin.since = reader.text(), reader.text(), reader.i64()
        pin.until = host.engine.now + reader.i64()
        if name in services:
            services[name].adopt_previous_leader_pin(pin)
            host.consumers[name].wake()
    host.fast_batches.adopt_batches_from_handover(reader)


def _pull_queues_by_consumer(host: StreamHost) -> dict[str, PullRequests]:
    return {name: each.service for name, each in host.consumers.items() if isinstance(each.service, PullRequests)}
