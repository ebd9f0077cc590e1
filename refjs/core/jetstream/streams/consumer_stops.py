"""The jobs that stop all consumers of a stream, after the end of their ``Leadership`` has silenced them."""

from typing import Final

from refjs.core.jetstream.consumers.consumer_host import ConsumerHost
from refjs.core.jetstream.consumers.pull_requests import pull_subject
from refjs.core.jetstream.streams.rare_entries import ServedStream
from refjs.core.types.steps import Steps

_STOP_WORK: Final = 4


def stop_consumers(hosts: dict[str, ConsumerHost], reason: str) -> Steps[None]:
    """End the waiting pull requests of each consumer with the status text ``reason``."""
    for host in hosts.values():
        host.stop_serving(reason)
        yield _STOP_WORK


def stop_deleted_consumers(stream: ServedStream, hosts: dict[str, ConsumerHost]) -> Steps[None]:
    """Stop the consumers of a deleted stream, and announce their deletion (STR-DEL-001)."""
    for name in stream.replica.consumers | hosts:  # A half-applied deletion has left only the host.
        if name in hosts:  # A new leader may not have started all of them yet.
            hosts[name].stop_serving("Consumer Deleted")
        # An advisory that followed the creation of a consumer with the same name would seem to be about that one.
        is_recreated = stream.name in stream.quota.assigned.configs
        if not (is_recreated and stream.account.has_interest(pull_subject(stream.name, name))):
            stream.advisories.consumer_action(name, "delete")
        yield _STOP_WORK
