"""What only the leader of a stream knows, as it is told to the server that answers for all streams of an account."""

from __future__ import annotations

from typing import Final, final

from refjs.api_json import answers
from refjs.consumer.config import exceeds
from refjs.engine.cluster_view import ReplyCallback
from refjs.engine.engine import Engine
from refjs.jetstream.api.account_streams import AccountStreams
from refjs.jetstream.streams.stream_host import StreamHost
from refjs.storage.codec import Reader, Writer
from refjs.types.config import ConsumerLimits

ITEM: Final = "item"
"""The stream as a list shows it (STR-INF-011)."""

MOVED: Final = "stream_update_response"
MOVED_BACK: Final = "stream_cancel_move_response"
"""The answer of that kind, for a stream that an operator has moved, or back again (CLU-CHG-009)."""

USAGE: Final = "usage"
"""What it stores and how many consumers it has (STR-API-020)."""

_BEYOND: Final = "beyond"
"""Which of its consumers ask for more than limits allow, which follow (STR-CFG-028)."""


def beyond(limits: ConsumerLimits) -> str:
    """Return what to ask for the names of the consumers that ask for more than ``limits``."""
    return f"{_BEYOND} {limits.max_ack_pending} {limits.inactive_threshold}"


@final
class AccountUsage:
    """What a stream takes: stored bytes, and consumers, those that copy it among them (STR-API-020)."""

    __slots__ = ("consumers", "size")

    def __init__(self, size: int, consumers: int) -> None:
        self.size = size
        self.consumers = consumers


def of(host: StreamHost, about: str) -> bytes:
    """Return what ``host`` knows about a matter; nothing of one that is new to this release."""
    if about == ITEM:
        return answers.stream_list_item(host.info(), host.engine.profile)
    if about in (MOVED, MOVED_BACK):
        engine = host.engine
        return answers.stream_update(host.info(), engine.profile, domain=engine.options.domain, kind=about)
    if about.startswith(_BEYOND):
        most, longest = map(int, about.split()[1:])
        limits = ConsumerLimits(inactive_threshold=longest, max_ack_pending=most)
        consumers = host.replica.consumers.items()
        return ", ".join([name for name, consumer in consumers if exceeds(consumer.config, limits)]).encode()
    if about != USAGE:
        return b""
    writer = Writer()
    writer.u64(host.replica.stream.store.bytes)
    writer.u64(len(host.replica.consumers))
    return writer.done()


def read_usage(text: bytes) -> AccountUsage:
    """Return what ``of`` told about the usage."""
    reader = Reader(text)
    return AccountUsage(reader.u64(), reader.u64())


def gather(engine: Engine, streams: AccountStreams, about: str, names: list[str], reported: ReplyCallback) -> None:
    """Call ``reported`` with what the leaders of the streams ``names`` know; a lone server knows it all at once.

    Streams whose servers are all gone are not waited for.
    """
    cluster_view = engine.cluster_view
    if cluster_view.is_standalone:  # and tells also of streams that it cannot lead
        reported({name: of(streams.hosts[name], about) for name in names if name in streams.hosts})
        return
    there = [name for name in names if not cluster_view.all_offline(streams.assignments[name])]
    cluster_view.ask(streams.account.name, about, there, reported)
