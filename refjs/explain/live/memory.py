"""What the examinations of one page or one ``--watch`` have seen, so that nothing can disappear unnoticed.

A stream or a consumer disappears because a client deletes it, or because its servers lose it in a restart. It counts
as lost only if all of its servers have restarted, and no advisory has announced its deletion.
"""

from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, final
from urllib.parse import urlsplit

from refjs.conform.connections.access import Address
from refjs.core.types.config import StreamConfig
from refjs.core.types.units import Nanos, Seq
from refjs.core.wire.client import MsgReceived
from refjs.explain.live.fields import Fields
from refjs.explain.live.reader import Reader
from refjs.explain_rules import about_losses
from refjs.explain_rules.facts import ConsumerFacts, StreamFacts
from refjs.explain_rules.record import Decision

_ANNOUNCED_MAX: Final = 32

type _Starts = dict[str, str]
"""The ID of each server, which changes when the server restarts. A standalone server has the empty name."""


@final
@dataclass
class _SeenStream:
    config: StreamConfig
    created: Nanos
    last_seq: Seq
    holders: _Starts
    consumers: dict[str, ConsumerFacts] = field(default_factory=dict)
    consumer_holders: _Starts = field(default_factory=dict)
    """The stream's servers when its consumers were last listed."""


@final
class Memory:
    """The servers, streams and positions of one account, across connections."""

    def __init__(self) -> None:
        self.servers: set[str] = set()
        """The JetStream servers of the cluster that have answered."""
        self._readers: dict[str, Reader] = {}
        self._announced: dict[str, dict[Address, None]] = {}
        self._starts: _Starts = {}
        self._streams: dict[str, _SeenStream] = {}
        self._losses: dict[tuple[str, str], Decision] = {}
        """The findings for each stream and consumer. A stream's own has the empty name of a consumer."""
        self._lost_positions: dict[str, tuple[Nanos, Seq]] = {}

    def follow_connections(self, own: Reader, system: Reader | None = None) -> None:
        """Learn addresses from new connections, and listen to deletions."""
        for role, reader in (("own", own), ("system", system)):
            if reader is not None:
                self._readers[role] = reader
                self.list_announced(role)  # A later INFO omits a server that is down.
        for subject in ("STREAM.DELETED.*", "CONSUMER.DELETED.*.*"):
            own.subscribe(f"{own.settings.events}.ADVISORY.{subject}", self._forget_deleted)

    def list_announced(self, role: str = "own") -> list[Address]:
        """Return the addresses that the servers have announced to the ``own`` or the ``system`` connection."""
        known = self._announced.setdefault(role, {})
        for each in self._readers[role].info.get_strings("connect_urls") if role in self._readers else ():
            with suppress(ValueError):
                parts = urlsplit(f"//{each}")
                if parts.hostname and parts.port and each.isprintable() and not set(each) & set(" ,@/?#"):
                    known.pop((parts.hostname, parts.port), None)
                    known[parts.hostname, parts.port] = None
        return list(known)[::-1][:_ANNOUNCED_MAX]

    def _forget_deleted(self, message: MsgReceived) -> None:
        event = Fields.from_json(message.payload)
        stream, consumer = event.get_string("stream"), event.get_string("consumer")
        if not consumer:
            self._streams.pop(stream, None)
            self._forget_losses(stream)
        elif stream in self._streams:
            self._streams[stream].consumers.pop(consumer, None)
            self._losses.pop((stream, consumer), None)

    def _forget_losses(self, stream: str) -> None:
        self._losses = {key: each for key, each in self._losses.items() if key[0] != stream}
        self._lost_positions.pop(stream, None)

    def note_starts(self, starts: Mapping[str, str]) -> None:
        """Note the current ID of each server that has answered."""
        self._starts |= starts

    def list_holders(self, stream: str) -> list[str]:
        """Return the servers that held a stream when it last answered."""
        return sorted(filter(None, self._streams[stream].holders)) if stream in self._streams else []

    def _have_restarted(self, holders: _Starts) -> bool:
        return bool(holders) and all(start not in ("", self._starts.get(name)) for name, start in holders.items())

    def note_stream(self, stream: StreamFacts) -> None:
        """Compare a stream's position with the remembered one, and remember the new one."""
        name, last_seq = stream.config.name, stream.contents.last_seq
        if stream.outage:
            return
        holders = {each: self._starts.get(each, "") for each in stream.replicas.peers or [""]}
        seen = self._streams.setdefault(name, _SeenStream(stream.config, stream.created, last_seq, holders))
        if seen.created == stream.created and last_seq < seen.last_seq and self._have_restarted(seen.holders):
            self._lost_positions[name] = seen.created, seen.last_seq
            self._losses[name, ""] = about_losses.explain_lost_messages(stream, seen.last_seq)
        created, position = self._lost_positions.get(name, (stream.created, 0))
        if created != stream.created or last_seq >= position:
            self._lost_positions.pop(name, None)
            self._losses.pop((name, ""), None)
        seen.config, seen.created, seen.last_seq, seen.holders = stream.config, stream.created, last_seq, holders

    def note_all_streams(self, account: str, names: Collection[str]) -> None:
        """Judge the remembered streams that a complete list lacks."""
        for name in self._streams.keys() - names:
            seen = self._streams.pop(name)
            self._forget_losses(name)
            if self._have_restarted(seen.holders):
                self._losses[name, ""] = about_losses.explain_lost_stream(account, seen.config, seen.last_seq)

    def note_consumers(self, stream: StreamFacts, consumers: Iterable[ConsumerFacts], *, is_complete: bool) -> None:
        """Give each consumer its earlier sample, and judge the remembered consumers that a complete list lacks."""
        name = stream.config.name
        if (seen := self._streams.get(name)) is None:
            return
        before, seen.consumers = seen.consumers, {} if is_complete else dict(seen.consumers)
        for each in consumers:
            earlier = before.pop(each.name, None)
            self._losses.pop((name, each.name), None)
            if each.has_reader is None:
                seen.consumers |= {each.name: earlier} if earlier else {}
                continue
            if earlier is not None and (earlier.created, earlier.ack_wait) == (each.created, each.ack_wait):
                each.continue_from(earlier)
            seen.consumers[each.name] = each
        for each in before.values() if is_complete and self._have_restarted(seen.consumer_holders) else ():
            if each.config.durable_name and not each.config.inactive_threshold:
                self._losses[name, each.name] = about_losses.explain_lost_consumer(stream, each)
        if is_complete:
            seen.consumer_holders = seen.holders

    def list_losses(self) -> list[Decision]:
        """Return what restarts have lost, as far as it has not come back."""
        return list(self._losses.values())
