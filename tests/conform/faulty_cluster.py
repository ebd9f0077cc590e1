"""Runs ``refjs`` with a fault that shows only in a cluster. The first argument names the fault."""

import os
import sys
from collections.abc import Callable
from typing import Final

from refjs.cli.main import main
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.replica.entries import GroupEntry


def forget_delivery_counts(host: StreamHost) -> None:
    for consumer in host.replica.consumers.values():
        consumer.deliveries.clear()


def crash_after_redelivery(host: StreamHost) -> None:
    if any(consumer.deliveries for consumer in host.replica.consumers.values()):
        os._exit(70)


FAULTS: Final = {each.__name__: each for each in (forget_delivery_counts, crash_after_redelivery)}
"""What a server does when it becomes the leader of a stream and its consumers."""


def plant(fault: Callable[[StreamHost], None]) -> None:
    start_serving = StreamHost._start_serving

    def start_serving_with_fault(host: StreamHost, *, may_pause: bool = False) -> None:
        fault(host)
        start_serving(host, may_pause=may_pause)

    setattr(StreamHost, start_serving.__name__, start_serving_with_fault)


def plant_in_followers() -> None:
    """Let a follower forget its delivery counts after each entry."""
    apply_entries = StreamHost._apply_entries

    def apply_entries_and_forget(host: StreamHost, committed: list[tuple[int, GroupEntry]]) -> None:
        apply_entries(host, committed)
        if not host.leading:
            forget_delivery_counts(host)

    setattr(StreamHost, apply_entries.__name__, apply_entries_and_forget)


if __name__ == "__main__":
    name = sys.argv.pop(1)
    plant_in_followers() if name == "forget_as_follower" else plant(FAULTS[name])
    sys.exit(main())
