"""The facts that a running server's API gives to an ordinary login. Each is requested when a rule first needs it."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from typing import Final, final

from refjs.core.types.config import ConsumerConfig, StreamConfig
from refjs.core.types.units import SECOND, Nanos, Seq
from refjs.explain.live import server_rules
from refjs.explain.live.fields import Fields
from refjs.explain.live.monitoring import Monitoring
from refjs.explain.live.reader import CLIENT_NAME, NoRespondersError, NoResponseError, Read, RequestError
from refjs.explain.rules.facts import (
    ConsumerFacts,
    Contents,
    Facts,
    MessageFacts,
    Origin,
    Replicas,
    StreamFacts,
    Subscription,
    UnseenError,
)
from refjs.explain.rules.phrases import backtick, printable
from refjs.explain.rules.record import Decision, Record
from refjs.explain.rules.servers import explain_lost_quorum

_MESSAGES_MAX: Final = 2_000
_BYTES_MAX: Final = 64 << 20
"""One examination reads at most this many messages, and this many bytes of them."""
_SUBJECTS_MAX: Final = 10_000
"""Listing more subjects than this would be too much work for a production server."""
_FAILURES_MAX: Final = 20
"""An API endpoint is no longer used after this many consecutive failures. A timeout counts as five failures."""
_TIMEOUT_WEIGHT: Final = 5
_NOT_FOUND: Final = (10014, 10037, 10059)
_UNAVAILABLE: Final = (10008, 10118, 10194)
_NOT_ENABLED: Final = (10039, 10076)
_FIRST_ELECTION: Final = 10 * SECOND


@final
class LiveFacts(Facts):
    """One examination of the account of a login. ``record`` holds what a listener has heard.

    ``consumer`` is read by name, if the login may not list consumers.
    """

    is_recorded = False

    def __init__(self, monitoring: Monitoring, record: Record | None = None, consumer: str = "") -> None:
        self.record, self.consumer = record or Record(), consumer
        self.reader, self._monitoring = monitoring.own, monitoring
        self.max_payload = self.reader.info.get_integer("max_payload")
        self.account = monitoring.read_account_name()
        self.unseen: dict[str, bool] = {}
        """A sentence for each thing that could not be seen, and whether the verdict depends on it."""
        self._streams: dict[str, StreamFacts | None] = {}
        self._is_listed, self._bytes = False, 0
        self._sent, self._failures = Counter[Read](), Counter[Read]()
        self._clock_offset = time.time_ns() - self.reader.link.now()

    def record_unavailable_fact(self, what: str, why: object, *, is_essential: bool = False) -> UnseenError:
        """Remember that something could not be seen, and return the error for the rule that needs it."""
        self.unseen[f"Could not see {what}: {why}."] = is_essential
        return UnseenError()

    def fetch_api_response(self, what: str, kind: Read, *names: str, **body: object) -> Fields:
        """Return a response, which is empty if the thing does not exist. Raise ``UnseenError`` on any other error."""
        is_essential = kind is not Read.MESSAGE and "subjects_filter" not in body
        self._sent[kind] += 1
        if kind is Read.MESSAGE and (self._sent[kind] > _MESSAGES_MAX or self._bytes > _BYTES_MAX):
            raise self.record_unavailable_fact("further messages", "one examination reads only a limited amount")
        if self._failures[kind] >= _FAILURES_MAX:
            raise UnseenError
        try:
            response = self.reader.request(kind, *names, **body)
        except RequestError as error:
            self._failures[kind] += _TIMEOUT_WEIGHT if isinstance(error, NoResponseError) else 1
            raise self.record_unavailable_fact(what, error, is_essential=is_essential) from None
        self._failures[kind], err_code = 0, response["error"].get_integer("err_code")
        self._bytes += len(response["message"].get_string("data"))
        if err_code in _NOT_FOUND:
            return Fields()
        if (response["error"] or not response) and not (
            kind is Read.STREAM and is_essential and err_code in _UNAVAILABLE
        ):
            why = printable(response["error"].get_string("description")) or "the response is not valid"
            raise self.record_unavailable_fact(what, why, is_essential=is_essential)
        return response

    def iter_paged_list_items(self, field: str, kind: Read, *names: str) -> Iterator[tuple[str, Fields]]:
        """Yield the name and the info of each item of a list. The info is empty if the item's server did not answer."""
        offset, seen = 0, set[str]()
        while True:
            page = self.fetch_api_response(f"the {field}", kind, *names, offset=offset)
            items = dict.fromkeys([*page.get_strings("missing"), *map(printable, page["offline"].raw)], Fields())
            items |= {
                each.get_string("name") or each["config"].get_string("name"): each
                for each in page.get_object_array(field)
            }
            fresh = [(name, info) for name, info in items.items() if name not in seen]
            yield from fresh
            seen.update(items)
            offset += min(len(items), page.get_integer("limit") or len(items))
            if not fresh or offset >= page.get_integer("total"):
                return

    def now(self) -> Nanos:
        return self.reader.link.now() + self._clock_offset

    def jetstream_accounts(self) -> list[str]:
        return [self.account]

    def list_streams(self, account: str) -> list[StreamFacts]:
        if not self._is_listed and not self.has_lost_jetstream():
            for name, info in self.iter_paged_list_items("streams", Read.STREAMS):
                with suppress(UnseenError):
                    self._streams[name] = self._streams.get(name) or self._build_stream_facts_and_sync_clock(name, info)
            self._is_listed = True
        return [each for name in sorted(self._streams) if (each := self._streams[name]) is not None]

    def stream(self, account: str, name: str) -> StreamFacts | None:
        if name not in self._streams:
            info = self.fetch_api_response("a stream", Read.STREAM, name)
            self._streams[name] = (
                self._build_stream_facts_and_sync_clock(name, Fields() if info["error"] else info) if info else None
            )
        return self._streams[name]

    def _build_stream_facts_and_sync_clock(self, name: str, info: Fields) -> StreamFacts:
        if info.get_timestamp("ts"):  # Ages must come from the server's clock, which may differ from ours.
            self._clock_offset = info.get_timestamp("ts") - self.reader.link.now()
        config = info["config"].as_stream_config() if info else StreamConfig(name=name)
        if config is None:
            raise self.record_unavailable_fact(
                f"stream {backtick(name)}", "its configuration has an unknown value", is_essential=True
            )
        return _LiveStream(self, config, info)

    @cached_property
    def servers(self) -> list[Fields]:
        """The ``varz`` report of each server, if a source for it was given."""
        try:
            return self._monitoring.read_varz_reports()
        except RequestError as error:
            self.record_unavailable_fact("the servers", error, is_essential=True)
            return []

    @cached_property
    def connections(self) -> list[Fields]:
        """The ``connz`` entries of the account's other open connections."""
        return self._read_connections(closed=False)

    def _read_connections(self, *, closed: bool) -> list[Fields]:
        try:
            reports = self._monitoring.read_connz_reports(self.account, closed=closed)
        except RequestError as error:
            self.record_unavailable_fact("the connections", error)
            return []
        if not closed and any(each.get_integer("total") > each.get_integer("limit") > 0 for each in reports):
            self.record_unavailable_fact("all connections", "only the first page of each server is read")
        return [
            each
            for report in reports
            for each in report.get_object_array("connections")
            if each.get_string("name") != CLIENT_NAME
        ]

    @cached_property
    def _subscriptions(self) -> list[Subscription]:
        return [
            Subscription(
                self.account,
                server_rules.label_client(client),
                each.get_string("subject").encode(),
                each.get_string("qgroup").encode(),
            )
            for client in self.connections
            for each in client.get_object_array("subscriptions_list_detail")
        ]

    def list_subscriptions(self) -> list[Subscription]:
        return self._subscriptions

    @cached_property
    def _find_account_problems(self) -> list[Decision]:
        try:
            info = self.reader.request(Read.ACCOUNT)
        except NoRespondersError as error:
            # An account that imports only part of another account's API has no responders here either.
            return (
                [server_rules.explain_missing_jetstream(str(error))]
                if self.reader.settings.api.startswith("$JS.")
                else []
            )
        except RequestError as error:
            self.record_unavailable_fact("the account's limits", error)
            return []
        if info["error"].get_integer("err_code") in _NOT_ENABLED:
            return [server_rules.explain_missing_jetstream(printable(info["error"].get_string("description")))]
        return server_rules.find_account_problems(info)

    @cached_property
    def _find_server_problems(self) -> list[Decision]:
        found = [each for server in self.servers for each in server_rules.find_varz_problems(server)]
        return found + server_rules.explain_closed_connections(self._read_connections(closed=True), self.now())

    def server_conditions(self) -> list[Decision]:
        return self._find_account_problems + self._find_server_problems

    def has_lost_jetstream(self) -> bool:
        return any(each.cause == "no_jetstream" for each in self._find_account_problems)


@final
class _LiveStream(StreamFacts):
    def __init__(self, facts: LiveFacts, config: StreamConfig, info: Fields) -> None:
        self._facts, self._state = facts, info["state"]
        self._messages: dict[str, MessageFacts | None] = {}
        state, replicas = self._state, _parse_replicas(info["cluster"])
        messages, size, first, last = map(state.get_integer, ("messages", "bytes", "first_seq", "last_seq"))
        contents = Contents(
            messages, size, first, last, state.get_timestamp("first_ts"), state.get_timestamp("last_ts")
        )
        reports = {each.get_string("name"): each for each in (info["mirror"], *info.get_object_array("sources"))}
        origins = [
            Origin(source, report["error"].get_string("description"), report.get_integer("active") < 0)
            for source in (config.mirror, *config.sources)
            if source is not None and (report := reports.get(source.name, Fields())) is not None
        ]
        # If all of a stream's servers are offline, the metadata leader answers with an empty state.
        is_readable = bool(info) and not 0 < config.num_replicas <= len(replicas.offline)
        outage = _explain_outage(config, replicas, is_readable=is_readable)
        super().__init__(
            facts.account, config, info.get_timestamp("created"), contents, origins, replicas, outage, is_readable
        )

    def list_consumers(self) -> list[ConsumerFacts]:
        facts, stream = self._facts, self.config.name
        if self.outage:  # Each request would only time out.
            raise UnseenError
        # In a cluster, an older server counts only the consumers that it holds itself.
        if not self._state.get_integer("consumer_count") and len(self.replicas.peers) <= 1:
            return []
        try:
            infos = dict(facts.iter_paged_list_items("consumers", Read.CONSUMERS, stream))
        except UnseenError:
            if not facts.consumer:
                raise
            info = facts.fetch_api_response("a consumer", Read.CONSUMER, stream, facts.consumer)
            infos = {facts.consumer: info} if info else {}
        found = []
        for name, info in infos.items():
            if (config := info["config"].as_consumer_config() if info else ConsumerConfig()) is None:
                facts.record_unavailable_fact(
                    f"consumer {backtick(name)}", "its configuration has an unknown value", is_essential=True
                )
            else:
                found.append(_build_consumer_facts(name, config, info, facts.now()))
        return found

    @cached_property
    def _subjects(self) -> dict[bytes, int]:
        if self._state.get_integer("num_subjects") > _SUBJECTS_MAX:
            raise self._facts.record_unavailable_fact("the subjects of a stream", f"it has more than {_SUBJECTS_MAX:,}")
        counts = self._facts.fetch_api_response("the subjects", Read.STREAM, self.config.name, subjects_filter=">")[
            "state"
        ]["subjects"]
        return {each.encode(errors="replace"): counts.get_integer(each) for each in counts.raw}

    def message_counts_by_subject(self) -> dict[bytes, int]:
        return self._subjects

    def get_message(self, seq: Seq) -> MessageFacts | None:
        return self._read_message(seq=seq) if self.contents.first_seq <= seq <= self.contents.last_seq else None

    def find_next_matching_message(self, filters: list[bytes], seq: Seq) -> MessageFacts | None:
        found = [self._read_message(seq=max(seq, 1), next_by_subj=each.decode()) for each in filters or [b">"]]
        return min(filter(None, found), default=None)

    def find_last_on_subject(self, subject: bytes) -> MessageFacts | None:
        return self._read_message(last_by_subj=subject.decode())

    def _read_message(self, **body: object) -> MessageFacts | None:
        if self.outage:
            raise UnseenError
        if (key := repr(body)) not in self._messages and self.contents.messages:
            each = self._facts.fetch_api_response("stored messages", Read.MESSAGE, self.config.name, **body)["message"]
            message = MessageFacts(
                each.get_integer("seq"),
                each.get_string("subject").encode(),
                each.get_timestamp("time"),
                each.get_base64_bytes("hdrs"),
                each.get_base64_bytes("data"),
            )
            self._messages[key] = message if each else None
        return self._messages.get(key)


def _parse_replicas(cluster: Fields) -> Replicas:
    if not cluster.get_string("name"):
        return Replicas()
    followers, leader = cluster.get_object_array("replicas"), cluster.get_string("leader")
    peers = sorted({leader, *(each.get_string("name") for each in followers)} - {""})
    return Replicas(
        tuple(peers), tuple(each.get_string("name") for each in followers if each.get_integer("offline")), leader
    )


def _explain_outage(config: StreamConfig, replicas: Replicas, *, is_readable: bool) -> list[Decision]:
    name = backtick(config.name)
    if not is_readable:
        said = f"Stream {name} is unavailable: its servers are down, or it has no leader."
        change = "Restore the servers. A stream needs three replicas to survive the failure of a server."
        return [Decision("replicas_down", said, "CLU-RD-004", change)]
    if not replicas.peers:
        return []
    peers = list(replicas.peers)
    if len(peers) < config.num_replicas and not replicas.leader:
        peers.append("")  # A server that answers without a leader may omit itself from the replicas.
    lost = explain_lost_quorum(config.name, peers, [each for each in peers if each not in replicas.offline])
    if lost or replicas.leader:
        return lost
    return [
        Decision(
            "no_leader",
            f"Stream {name} has no leader.",
            "CLU-RD-002",
            "Check that most of its servers can reach each other.",
        )
    ]


def _build_consumer_facts(name: str, config: ConsumerConfig, info: Fields, now: Nanos) -> ConsumerFacts:
    created, cluster = info.get_timestamp("created"), info["cluster"]
    has_leader = bool(info) and bool(cluster.get_string("leader") or not cluster.get_object_array("replicas"))
    return ConsumerFacts(
        name,
        config,
        created,
        info.get_timestamp("ts") or now,
        position=info["delivered"].get_integer("stream_seq"),
        deliveries=info["delivered"].get_integer("consumer_seq"),
        delivered_at=info["delivered"].get_timestamp("last_active"),
        acked_at=info["ack_floor"].get_timestamp("last_active"),
        ack_floor=info["ack_floor"].get_integer("stream_seq"),
        acked_deliveries=info["ack_floor"].get_integer("consumer_seq"),
        num_pending=info.get_integer("num_pending"),
        num_ack_pending=info.get_integer("num_ack_pending"),
        num_redelivered=info.get_integer("num_redelivered"),
        has_reader=bool(info.get_integer("num_waiting") or info.get_integer("push_bound")) if has_leader else None,
        num_waiting=info.get_integer("num_waiting"),
        leader_changed_at=since if (since := cluster.get_timestamp("leader_since")) > created + _FIRST_ELECTION else 0,
    )
