"""The facts that a running server's API gives to an ordinary login. Each is requested when a rule first needs it."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from functools import cached_property
from itertools import count
from typing import Final, NamedTuple, final

from refjs.core.subject.grammar import matches
from refjs.core.types.config import ConsumerConfig, StreamConfig, StreamSource
from refjs.core.types.units import SECOND, Nanos, Seq
from refjs.diagnosis.about_origins import find_domain
from refjs.diagnosis.about_repeats import count_lifetime_repeats
from refjs.diagnosis.facts import (
    ClientCounts,
    ConsumerFacts,
    Contents,
    Facts,
    MessageFacts,
    Origin,
    OriginProbe,
    Replicas,
    StreamFacts,
    Subscription,
    UnseenError,
)
from refjs.diagnosis.phrases import backtick, join_first_few, printable
from refjs.diagnosis.record import Decision, Record
from refjs.diagnosis.servers import explain_lost_quorum
from refjs.explain.live import server_rules
from refjs.explain.live.census import Census
from refjs.explain.live.fields import Fields
from refjs.explain.live.monitoring import Monitoring, Reports
from refjs.explain.live.reader import API, CLIENT_NAME, NoRespondersError, NoResponseError, Read, RequestError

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
_SAMPLE_INTERVAL: Final = 2 * SECOND
_RECENT: Final = 60 * SECOND
_RETRIED_MAX: Final = 8
"""The number of unlisted streams that are requested again, to learn from a new leader which server is missing."""
_METADATA: Final = "."
"""The key of the metadata group among the Raft groups, which is not a valid name of a stream."""


class Observer(NamedTuple):
    """Receives news while an examination is under way."""

    on_progress: Callable[[int, int], object] = lambda _done, _total: None
    on_silent_servers: Callable[[Decision], object] = lambda _finding: None


@final
class LiveFacts(Facts):
    """One examination of the account of a login. ``record`` holds what a listener has heard.

    ``consumer`` is read by name, if the login may not list consumers. ``known_servers`` have answered before.
    """

    is_recorded = False

    def __init__(
        self,
        monitoring: Monitoring,
        record: Record | None = None,
        consumer: str = "",
        known_servers: Collection[str] = (),
    ) -> None:
        self.record, self.consumer = record or Record(), consumer
        self.reader, self.monitoring = monitoring.own, monitoring
        self.command_start, self.observer = monitoring.command_start, Observer()
        self.census = Census(self.reader, known_servers)
        self._reports = Reports(monitoring, lambda: self.census.answered)
        self.max_payload = self.reader.info.get_integer("max_payload")
        self._login = monitoring.read_login()
        self.account = self._login.get_string("account")
        api, own_domain = self.reader.settings.api, self.reader.info.get_string("domain")
        self.is_local = api in (API, f"$JS.{own_domain}.API")
        """Whether the JetStream API is that of the connection's own account and domain."""
        self.domain = own_domain if self.is_local else find_domain(api)
        self.earlier: LiveFacts | None = None
        """An earlier examination, whose consumers serve as the first sample."""
        self._prefetched: dict[tuple[Read, str], Fields | RequestError] = {}
        self._probes: dict[tuple[str, str], OriginProbe] = {}
        self._sampled, self._undecodable, self._metadata_peers = set[str](), set[str](), set[str]()
        self._is_leaderless, self._sees_all_connections = False, True
        self.unseen: dict[str, bool] = {}
        """A sentence for each thing that could not be seen, and whether the verdict depends on it."""
        self._streams: dict[str, _LiveStream | None] = {}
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
        response = self._prefetched.pop((kind, "".join(names)), None)
        if response is None and self._failures[kind] >= _FAILURES_MAX:
            raise UnseenError
        try:
            if isinstance(response, RequestError):
                raise response
            response = self.reader.request(kind, *names, api="", **body) if response is None else response
        except RequestError as error:
            self._failures[kind] += _TIMEOUT_WEIGHT if isinstance(error, NoResponseError) else 1
            raise self.record_unavailable_fact(what, error, is_essential=is_essential) from None
        self._failures[kind], err_code = 0, response["error"].get_integer("err_code")
        self._is_leaderless |= kind is Read.STREAMS and err_code == server_rules.NO_META_LEADER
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
            if self._lacks_meta_leader():
                self._add_streams({})
                raise self.record_unavailable_fact("the streams", "there is no metadata leader", is_essential=True)
            infos = dict(self.iter_paged_list_items("streams", Read.STREAMS))
            self._add_streams({name: info for name, info in infos.items() if not self._streams.get(name)})
            self._is_listed = True
        return [each for name in sorted(self._streams) if (each := self._streams[name]) is not None]

    def stream(self, account: str, name: str) -> StreamFacts | None:
        if name not in self._streams and not self._is_listed:
            unseen = dict(self.unseen)
            try:
                info = self.fetch_api_response("a stream", Read.STREAM, name)
            except UnseenError:
                if not self.reader.is_clustered:
                    raise
                # Nobody answers for a stream whose server is down, but the list names it as missing.
                self.list_streams(account)
                self.unseen = unseen
            else:
                self._streams[name] = None
                if info["error"]:
                    with suppress(UnseenError):  # Other streams may show which server is down.
                        self.list_streams(account)
                if info and not self._streams[name]:
                    self._add_streams({name: Fields() if info["error"] else info})
        if name in self._undecodable:
            raise UnseenError
        return self._streams.get(name)

    def _add_streams(self, infos: dict[str, Fields]) -> None:
        """Judge the servers of the streams, and then build the streams' facts, which depend on that verdict."""
        for info in list(infos.values())[-1:]:
            if info.get_timestamp("ts"):  # Ages must come from the server's clock, which may differ from ours.
                self._clock_offset = info.get_timestamp("ts") - self.reader.link.now()

        def read_again(names: Collection[str]) -> dict[str, Fields]:
            fresh = self.reader.request_each(Read.STREAM, list(names))
            found = {name: info for name, info in fresh.items() if isinstance(info, Fields) and info["config"]}
            infos.update(found)
            return found | (self._read_metadata_group(self._reports.read_varz()) if _METADATA in names else {})

        was_known = bool(self.census.silent)
        self.census.add_responders(each.get_string("server_name") for each in self.servers)
        self.census.judge(infos | self._read_metadata_group(self.servers), read_again)
        if (missing := [name for name, info in infos.items() if not info][:_RETRIED_MAX]) and not self.census.silent:
            self.census.judge(self._await_new_leaders(missing, read_again), read_again)
        if self.census.silent and not was_known and (finding := self.explain_silent_servers()):
            self.observer.on_silent_servers(finding)
        for name, info in infos.items():
            if (config := info["config"].as_stream_config() if info else StreamConfig(name=name)) is None:
                self._undecodable.add(name)
                why = "its configuration has an unknown value"
                self.record_unavailable_fact(f"stream {backtick(name)}", why, is_essential=True)
            else:
                self._streams[name] = _LiveStream(self, config, info)

    def _await_new_leaders(
        self, names: list[str], read_again: Callable[[Collection[str]], dict[str, Fields]]
    ) -> dict[str, Fields]:
        """Ask for streams until one of them answers, because their servers may be holding an election."""
        usual = self.reader.settings
        deadline, found = self.reader.link.now() + usual.timeout, dict[str, Fields]()
        self.reader.settings = usual._replace(timeout=min(usual.timeout, SECOND))
        try:
            while self.reader.is_clustered and not found and (began := self.reader.link.now()) < deadline:
                found = read_again(names)
                self.reader.receive_until(0 if found else began + SECOND - self.reader.link.now())
        finally:
            self.reader.settings = usual
        return found

    def _read_metadata_group(self, reports: list[Fields]) -> dict[str, Fields]:
        """Return the metadata group in the form of a stream's info. Only its leader knows the state of the others."""
        groups = {each.get_string("server_name"): each["jetstream"]["meta"] for each in reports}
        own = [group for name, group in groups.items() if group and group.get_string("leader") == name]
        leaders = {group.get_string("leader") for group in groups.values()} - {""}
        group = own[0].raw if own else {"replicas": [{"name": name} for name in sorted(leaders)]}
        self._metadata_peers |= {each.get_string("name") for each in Fields(group).get_object_array("replicas")}
        return {_METADATA: Fields({"cluster": group})} if leaders else {}

    def sample_consumers(self, streams: list[StreamFacts]) -> None:
        fresh = [
            stream
            for each in streams
            if each.config.name not in self._sampled and (stream := self._streams.get(each.config.name)) is not None
        ]
        self._sampled.update(each.config.name for each in fresh)
        self._prefetch_consumers([each for each in fresh if each.latest_consumers is None])
        repeating = []
        for stream in fresh:
            with suppress(UnseenError):
                before = self.earlier and self.earlier._streams.get(stream.config.name)  # noqa: SLF001 - of this class
                consumers = stream.consumers.values()
                _attach_earlier_samples(consumers, (before and before.latest_consumers) or [])
                repeating += [stream] if any(map(_needs_second_sample, consumers)) else []
        if repeating:
            self.reader.receive_until(_SAMPLE_INTERVAL)
            self._prefetch_consumers(repeating)
        for stream in repeating:
            with suppress(UnseenError):
                later = stream.list_consumers()
                _attach_earlier_samples(later, stream.consumers.values())
                stream.consumers = {each.name: each for each in later}

    def _prefetch_consumers(self, streams: list[_LiveStream]) -> None:
        names, sent = [each.config.name for each in streams if each.may_have_consumers], count(1)
        responses = self.reader.request_each(
            Read.CONSUMERS, names, lambda: self.observer.on_progress(next(sent), len(names)), offset=0
        )
        self._prefetched |= {(Read.CONSUMERS, name): each for name, each in responses.items()}

    def explain_silent_servers(self) -> Decision | None:
        has_missing_stream = any(not each.is_readable for each in self._streams.values() if each)
        return self.census.explain(is_something_missing=self.is_local and (has_missing_stream or self._is_leaderless))

    def has_outage(self) -> bool:
        """Return whether servers or streams have been found not to answer."""
        return bool(
            self.census.silent or self._is_leaderless or any(each and each.outage for each in self._streams.values())
        )

    def probe_origin(self, api: str, name: str) -> OriginProbe:
        if self.is_local and not self._probes.keys() & {(api, name), (api, "")}:
            try:
                error = self.reader.request(Read.STREAM, name, api=api)["error"].get_integer("err_code")
                self._probes[api, name] = OriginProbe.STREAM_MISSING if error in _NOT_FOUND else OriginProbe.UNKNOWN
            except NoResponseError, NoRespondersError:
                self._probes[api, ""] = OriginProbe.DOMAIN_UNREACHABLE
            except RequestError as error:
                self._probes[api, ""] = OriginProbe.UNKNOWN
                self.record_unavailable_fact("another domain", error)
        return self._probes.get((api, name)) or self._probes.get((api, ""), OriginProbe.UNKNOWN)

    def may_publish(self, subject: bytes) -> bool:
        rule = self._login["permissions"]["publish"]
        allowed, denied = ([each.encode() for each in rule.get_strings(name)] for name in ("allow", "deny"))
        is_allowed = not allowed or any(matches(each, subject) for each in allowed)
        return is_allowed and not any(matches(each, subject) for each in denied)

    @cached_property
    def servers(self) -> list[Fields]:
        """The ``varz`` report of each server, if a source for it was given."""
        reports = self._reports.read_varz()
        for error in self._reports.errors.values():
            self.record_unavailable_fact("a server" if reports else "the servers", error, is_essential=True)
        return reports

    @cached_property
    def connections(self) -> list[Fields]:
        """The ``connz`` entries of the account's other open connections."""
        return self._read_connections(closed=False)

    @cached_property
    def _closed_connections(self) -> list[Fields]:
        return self._read_connections(closed=True)

    def _read_connections(self, *, closed: bool) -> list[Fields]:
        try:
            found, is_complete = self._reports.read_connections(self.account, closed=closed)
        except RequestError as error:
            found, is_complete = [], False
            self.record_unavailable_fact("the connections", error)
        else:
            if not is_complete and not closed:
                self.record_unavailable_fact("all connections", "a server did not report all of them")
        self._sees_all_connections &= is_complete or closed
        return [each for each in found if each.get_string("name") != CLIENT_NAME]

    def can_see_all_subscriptions(self) -> bool:
        self.list_subscriptions()
        return self.is_local and self._sees_all_connections

    def count_clients_at(self, time: Nanos) -> ClientCounts | None:
        if not self.can_see_all_subscriptions():
            return None
        still_open = sum(
            each.get_timestamp("start") <= time and each.get_integer("subscriptions") > 0 for each in self.connections
        )
        closed = sum(
            each.get_timestamp("start") <= time <= each.get_timestamp("stop") for each in self._closed_connections
        )
        return ClientCounts(still_open, closed)

    @cached_property
    def _subscriptions(self) -> list[Subscription]:
        return [
            Subscription(
                self.account,
                server_rules.label_client(client),
                each.get_string("subject").encode(),
                each.get_string("qgroup").encode(),
                client.get_string("kind") == "Leafnode",
            )
            for client in self.connections
            for each in client.get_object_array("subscriptions_list_detail")
        ]

    def list_subscriptions(self) -> list[Subscription]:
        return self._subscriptions

    @cached_property
    def _find_account_problems(self) -> list[Decision]:
        try:
            info = self._read_account_info()
        except NoRespondersError as error:
            # An account that imports only part of another account's API has no responders here either.
            return (
                [server_rules.explain_missing_jetstream(str(error))]
                if self.reader.settings.api.startswith("$JS.")
                else []
            )
        except RequestError as error:
            self.record_unavailable_fact("the account's limits", error)
            self._is_leaderless = isinstance(error, NoResponseError) and self.is_local and self.census.is_alone()
            return (
                [server_rules.explain_missing_meta_leader().mark_as_inferred(f"{error}.")]
                if self._is_leaderless
                else []
            )
        self._is_leaderless = info["error"].get_integer("err_code") == server_rules.NO_META_LEADER
        if info["error"].get_integer("err_code") in _NOT_ENABLED:
            return [server_rules.explain_missing_jetstream(printable(info["error"].get_string("description")))]
        return server_rules.find_account_problems(info)

    def _read_account_info(self) -> Fields:
        """Return the account's info. Wait for the election of a metadata leader, unless no other server answers."""
        deadline = self.reader.link.now() + self.reader.settings.timeout * 3 // 2
        while True:
            try:
                info = self.reader.request(Read.ACCOUNT)
                if info["error"].get_integer("err_code") != server_rules.NO_META_LEADER or self._is_wait_over(deadline):
                    return info
                self.reader.receive_until(SECOND // 2)
            except NoResponseError:
                if self._is_wait_over(deadline):
                    raise

    def _is_wait_over(self, deadline: Nanos) -> bool:
        return not self.reader.is_clustered or self.reader.link.now() > deadline or self.census.is_alone()

    def _lacks_meta_leader(self) -> bool:
        return any(each.cause == "no_meta_leader" for each in self._find_account_problems)

    @cached_property
    def _find_server_problems(self) -> list[Decision]:
        found = [each for server in self.servers for each in server_rules.find_varz_problems(server)]
        return found + server_rules.explain_closed_connections(self._closed_connections, self.now())

    def server_conditions(self) -> list[Decision]:
        found = self._find_account_problems + self._find_server_problems
        if self._is_leaderless and not any(each.cause == "no_meta_leader" for each in found):
            found.append(server_rules.explain_missing_meta_leader())
        if absent := tuple(sorted(self._metadata_peers & (self.census.silent.keys() | self.census.offline))):
            said = f"The metadata group cannot reach {join_first_few(map(backtick, absent))}."
            change = "Restore the server before another one fails."
            found.append(Decision("replica_offline", said, "CLU-INF-001", change, servers=absent))
        return found

    def has_lost_jetstream(self) -> bool:
        return any(each.cause == "no_jetstream" for each in self._find_account_problems)


@final
class _LiveStream(StreamFacts):
    def __init__(self, facts: LiveFacts, config: StreamConfig, info: Fields) -> None:
        self._facts, self._state = facts, info["state"]
        self._messages: dict[str, MessageFacts | None] = {}
        self._is_unlistable = False
        self.latest_consumers: list[ConsumerFacts] | None = None
        state, replicas = self._state, facts.census.describe_replicas(config.name, info["cluster"])
        messages, size, first, last = map(state.get_integer, ("messages", "bytes", "first_seq", "last_seq"))
        contents = Contents(
            messages, size, first, last, state.get_timestamp("first_ts"), state.get_timestamp("last_ts")
        )
        reports = [info["mirror"], *info.get_object_array("sources")]
        origins = [_build_origin(source, reports) for source in (config.mirror, *config.sources) if source is not None]
        # If all of a stream's servers are offline, the metadata leader answers with an empty state.
        is_readable = bool(info) and not 0 < config.num_replicas <= len(replicas.offline)
        outage = _explain_outage(config, replicas, is_readable=is_readable)
        super().__init__(
            facts.account, config, info.get_timestamp("created"), contents, origins, replicas, outage, is_readable
        )

    @property
    def may_have_consumers(self) -> bool:
        # In a cluster, an older server counts only the consumers that it holds itself.
        return not self.outage and bool(self._state.get_integer("consumer_count") or len(self.replicas.peers) > 1)

    def list_consumers(self) -> list[ConsumerFacts]:
        facts, stream = self._facts, self.config.name
        if self.outage or self._is_unlistable:  # Each request would only fail.
            raise UnseenError
        if not self.may_have_consumers:
            return []
        try:
            infos = dict(facts.iter_paged_list_items("consumers", Read.CONSUMERS, stream))
        except UnseenError:
            if not facts.consumer:
                self._is_unlistable = True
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
        self.latest_consumers = found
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


def _build_origin(source: StreamSource, reports: list[Fields]) -> Origin:
    """Find the report of a source. Streams in several domains can have the same name."""
    api = source.external.api if source.external else ""
    own = [
        each for each in reports if (each.get_string("name"), each["external"].get_string("api")) == (source.name, api)
    ]
    exact = [each for each in own if each.get_string("filter_subject") == source.filter_subject]
    report = (exact or own or [Fields()])[0]
    active = report.get_integer("active")
    return Origin(source, report["error"].get_string("description"), active < 0, max(active, 0))


def _needs_second_sample(consumer: ConsumerFacts) -> bool:
    is_recent = consumer.seen_at - consumer.delivered_at < _RECENT
    return consumer.earlier is None and is_recent and bool(consumer.ack_wait and count_lifetime_repeats(consumer))


def _attach_earlier_samples(consumers: Iterable[ConsumerFacts], samples: Iterable[ConsumerFacts]) -> None:
    earlier = {(each.name, each.created, each.ack_wait): each for each in samples}
    for each in consumers:
        each.earlier = earlier.get((each.name, each.created, each.ack_wait))


def _explain_outage(config: StreamConfig, replicas: Replicas, *, is_readable: bool) -> list[Decision]:
    name = backtick(config.name)
    if not is_readable:
        said = f"Stream {name} is unavailable: its servers are down, or it has no leader."
        change = "Restore the servers. A stream needs three replicas to survive the failure of a server."
        return [Decision("replicas_down", said, "CLU-RD-004", change, servers=replicas.offline)]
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
