"""The client state that only a stream's leader has, and that a handover passes to the next leader (CLU-CON-002).

The old leader encodes its pinned clients and open fast batches for the next leader. It forwards each waiting pull
request as a new request.
"""

from collections.abc import Callable

from refjs.core.consumer.request_queue import PullRequest
from refjs.core.engine.jobs import walk_values
from refjs.core.jetstream.consumers.priority_groups import Pin
from refjs.core.jetstream.consumers.pull_requests import PullRequests, pull_subject
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.storage.codec import Reader, Writer
from refjs.core.types.steps import Steps
from refjs.core.types.units import Subject


def pack_sessions(host: StreamHost, writer: Writer, forward: Callable[[Subject, PullRequest], None]) -> Steps[None]:
    """Encode the pinned clients and the open fast batches of a stream that has applied all its entries.

    Each waiting pull request is removed, and passed to ``forward`` with the subject that it was sent to.
    """
    pins, count = Writer(), 0
    for consumer in walk_values(host.consumers):
        service = consumer.service
        if isinstance(service, PullRequests):
            for request in service.pop_all_requests():
                forward(pull_subject(host.name, consumer.name), request)
            if (pin := service.pin).name:
                count += 1
                pins.text(consumer.name)
                pins.text(pin.name)
                pins.text(pin.group)
                pins.i64(pin.since)
                pins.i64(pin.until - host.engine.now)  # The successor's clock may differ.
        yield 1
    writer.u64(count)
    writer.write_raw_bytes(pins.to_bytes())
    host.fast_batches.encode_batches_for_handover(writer)


def adopt_pins_and_fast_batches(host: StreamHost, reader: Reader) -> None:
    """Continue the sessions from ``pack_sessions``. Raise ``CorruptData`` if they are invalid."""
    for _ in range(reader.count()):
        name, pin = reader.text(), Pin()
        pin.name, pin.group, pin.since = reader.text(), reader.text(), reader.i64()
        pin.until = host.engine.now + reader.i64()
        consumer = host.consumers.get(name)
        if consumer is not None and isinstance(consumer.service, PullRequests):
            consumer.service.adopt_previous_leader_pin(pin)
            consumer.wake()
    host.fast_batches.adopt_batches_from_handover(reader)
