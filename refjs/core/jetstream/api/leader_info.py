"""Queries that the metadata leader sends to stream leaders to build account-wide API responses."""

from collections.abc import Callable, Iterable
from typing import Final, final

from refjs.core.api_json import answers
from refjs.core.consumer.config import exceeds_consumer_limits, replica_count
from refjs.core.consumer.sourcing import is_sourcing_consumer
from refjs.core.engine.cluster_view import ReplyCallback
from refjs.core.engine.engine import Engine
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.storage.codec import Reader, Writer
from refjs.core.types.config import ConsumerConfig, ConsumerLimits
from refjs.core.types.rule_set import RULES_11
from refjs.core.types.steps import Steps

ITEM: Final = "item"
"""The query for a stream's entry in a STREAM.LIST response (STR-INF-011)."""

MOVED: Final = "stream_update_response"
MOVED_BACK: Final = "stream_cancel_move_response"
"""The queries that ask a stream leader to build the API response after a stream move is started or cancelled
(CLU-CHG-009).
"""

USAGE: Final = "usage"
"""The query for a stream's stored bytes and consumer count (STR-API-020)."""

_BEYOND: Final = "beyond"
"""The prefix of the query that asks a stream leader which consumers exceed the given limits (STR-CFG-028)."""


def consumers_over_limits_query(limits: ConsumerLimits) -> str:
    """Build the query for the names of the consumers whose configuration exceeds ``limits``."""
    return f"{_BEYOND} {limits.max_ack_pending} {limits.inactive_threshold}"


def build_page_query(engine: Engine, names: list[str]) -> str:
    """Build the ``ITEM`` query for one page, which only the streams from its first name to its last one answer."""
    view = engine.cluster_view
    is_known = view.rules >= RULES_11  # An older server answers only the query for all streams.
    return f"{ITEM} {min(names)} {max(names)}" if names and is_known and not view.is_standalone else ITEM


@final
class AccountUsage:
    """A stream's stored bytes and consumer count. Only a standalone server counts direct consumers (STR-API-020)."""

    __slots__ = ("consumers", "size", "small_consumers")

    def __init__(self, size: int, consumers: int, small_consumers: list[int]) -> None:
        self.size = size
        self.consumers = consumers
        self.small_consumers = small_consumers
        """The replica count of each consumer that has fewer replicas than the stream."""


type Answers = list[tuple[str, bytes]]
"""The name of each stream that has answered a query, and its answer."""


def answer_meta_query(
    hosts: Iterable[StreamHost], is_ours: Callable[[StreamHost], bool], about: str, send: Callable[[Answers], None]
) -> Steps[None]:
    """Pass the answers of the ``hosts`` that are ours to ``send``, in at least one part."""
    first = last = ""
    if about.startswith(f"{ITEM} "):
        about, first, last = about.split(" ")
    known: Answers = []
    for host in hosts:
        if (not first or first <= host.name <= last) and is_ours(host):
            known += _answer_now_or_later(host, about, send)
        if len(known) >= host.engine.turn.limits.work:
            send(known)
            known = []
        yield 1
    send(known)


def _answer_now_or_later(host: StreamHost, about: str, send_later: Callable[[Answers], None]) -> Answers:
    """Return the answer of a stream, or nothing if it cannot answer yet.

    A paused stream passes its answer to ``send_later`` afterwards (STR-LIM-015). That list
    is empty if this server has stopped leading the stream.
    """
    if not host.waiting.must_wait or about.startswith(_BEYOND):
        return [(host.name, answer_meta_query_for_stream(host, about))]
    host.waiting.add(lambda: send_later(_answer_now_or_later(host, about, send_later) if host.leading else []))
    return []


def answer_meta_query_for_stream(host: StreamHost, about: str) -> bytes:
    """Answer the metadata leader's query ``about`` for one stream, or return empty bytes if the query is unknown."""
    if about == ITEM:
        return answers.stream_list_item_json(host.info(), host.engine.profile)
    if about in (MOVED, MOVED_BACK):
        engine = host.engine
        return answers.encode_stream_update_response(
            host.info(), engine.profile, domain=engine.options.domain, kind=about
        )
    if about.startswith(_BEYOND):
        most, longest = map(int, about.split()[1:])
        limits = ConsumerLimits(inactive_threshold=longest, max_ack_pending=most)

        def exceeds(config: ConsumerConfig) -> bool:
            is_exempt = host.engine.profile.corrects_faults and is_sourcing_consumer(config)
            return not is_exempt and exceeds_consumer_limits(config, limits)

        if not any(exceeds(config) for config, _ in host.replica.tally.list_kinds()):
            return b""
        consumers = host.replica.consumers.items()
        return ", ".join([name for name, consumer in consumers if exceeds(consumer.config)]).encode()
    if about != USAGE:
        return b""
    writer = Writer()
    writer.u64(host.replica.stream.store.bytes)
    alone, stream = host.engine.cluster_view.is_standalone, host.replica.stream.config
    writer.u64(len(host.replica.consumers) if alone else host.replica.tally.listed)
    small: list[int] = []
    # Only the limits of a tier depend on a consumer's replica count.
    for config, count in host.replica.tally.list_kinds() if host.account.config.jetstream_tiers else ():
        if (alone or not config.direct) and replica_count(config, stream) < stream.num_replicas:
            small += [replica_count(config, stream)] * count
    writer.u64s(small)
    return writer.to_bytes()


def decode_usage_reply(text: bytes) -> AccountUsage:
    """Decode a stream leader's reply to a usage query."""
    reader = Reader(text)
    return AccountUsage(reader.u64(), reader.u64(), reader.u64s())


def query_stream_leaders(
    engine: Engine, streams: AccountStreams, about: str, names: list[str], reported: ReplyCallback
) -> None:
    """Send a query to the leaders of the named streams, and call ``reported`` with the replies.

    In a cluster, the query skips any stream whose replicas are all offline.
    """
    if engine.cluster_view.is_standalone:
        engine.start_job(_query_local_streams(streams, about, names, reported))
    else:
        engine.start_job(_query_online_streams(engine, streams, about, names, reported))


def _query_online_streams(
    engine: Engine, streams: AccountStreams, about: str, names: list[str], reported: ReplyCallback
) -> Steps[None]:
    there: list[str] = []
    for name in names:
        if name in streams.assignments and not engine.cluster_view.all_offline(streams.assignments[name]):
            there.append(name)
        yield 1
    engine.cluster_view.ask(streams.account.name, about, there, reported)


def _query_local_streams(streams: AccountStreams, about: str, names: list[str], reported: ReplyCallback) -> Steps[None]:
    """Ask each stream in turn. A standalone server also reports on streams that it cannot serve."""
    known: dict[str, bytes] = {}
    awaited = 1

    def collect(more: Answers) -> None:
        nonlocal awaited
        known.update(more)
        awaited -= 1
        if not awaited:
            reported(known)

    for name in names:
        if name in streams.hosts:
            answer = _answer_now_or_later(streams.hosts[name], about, collect)
            known.update(answer)
            awaited += 0 if answer else 1
        yield 1
    collect([])
