"""The facts that a running server's API gives to an ordinary login. Each is requested when a rule first needs it."""

import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from functools import cached_property
from itertools import count
from typing import Final, NamedTuple, final

from refjs.core.subject.grammar import matches
from refjs.core.types.config import StreamConfig, StreamSource
from refjs.core.types.units import SECOND, Nanos, Seq
from refjs.explain.live import server_rules
from refjs.explain.live.census import Census
from refjs.explain.live.fields import Fields
from refjs.explain.live.live_stream import LiveStream, read_message
from refjs.explain.live.memory import Memory
from refjs.explain.live.monitoring import Monitoring, Reports
from refjs.explain.live.origin_watch import watch_origins
from refjs.explain.live.reader import (
    API,
    CLIENT_NAME,
    Call,
    NoRespondersError,
    NoResponseError,
    OutOfTimeError,
    Read,
    RequestError,
)
from refjs.explain.live.second_look import NOT_FOUND, Names, await_leaders, lacks_leader
from refjs.explain_rules.about_blockers import has_stood_still
from refjs.explain_rules.about_origins import find_domain, list_origin_filters
from refjs.explain_rules.about_repeats import count_lifetime_repeats
from refjs.explain_rules.facts import (
    ClientCounts,
    ConsumerFacts,
    Facts,
    MessageFacts,
    OriginProbe,
    SlowClient,
    StreamFacts,
    Subscription,
    UnseenError,
)
from refjs.explain_rules.phrases import backtick, join_first_few, printable
from refjs.explain_rules.record import Decision, Record

_MESSAGES_MAX: Final = 2_000
_BYTES_MAX: Final = 64 << 20
"""One examination reads at most this many messages, and this many bytes of them."""
_FAILURES_MAX: Final = 20
"""An API endpoint is no longer used after this many consecutive failures. A timeout counts as five failures."""
_TIMEOUT_WEIGHT: Final = 5
_OFFLINE_WITH_REASON: Final = 10194
_UNAVAILABLE: Final = (10008, 10118, _OFFLINE_WITH_REASON)
_NOT_ENABLED: Final = (10039, 10076)
_SAMPLE_INTERVAL: Final = 2 * SECOND
_RECENT: Final = 60 * SECOND
_PAGE: Final = 256
_PAGES_AHEAD_MAX: Final = 16
"""The pages of a list that are requested at once, because a cluster delays each of them while a server is missing."""
_METADATA: Final = "."
"""The key of the metadata group among the Raft groups, which is not a valid name of a stream."""


class Observer(NamedTuple):
    """Receives news while an examination is under way."""

    on_progress: Callable[[int, int], object] = lambda _done, _total: None
    on_silent_servers: Callable[[Decision], object] = lambda _finding: None


@final
class LiveFacts(Facts):
    """One examination of the account of a login. ``record`` holds what a listener has heard.

    ``consumer`` is read by name, if the login may not list consumers.
    """

    is_recorded = False

    def __init__(self, monitoring: Monitoring, record: Record | None = None, consumer: str = "") -> None:
        self.record, self.consumer = record or Record(), consumer
        self.reader, self.monitoring = monitoring.own, monitoring
        self.observer = Observer()
        self.memory = monitoring.memory or Memory()
        self.census = Census(self.reader)
        self._reports = Reports(monitoring, lambda: self.census.answered)
        self.max_payload = self.reader.info.get_integer("max_payload")
        self._login = monitoring.read_login()
        self.account = self._login.get_string("account")
        api, own_domain = self.reader.settings.api, self.reader.info.get_string("domain")
        self.is_local = api in (API, f"$JS.{own_domain}.API")
        """Whether the JetStream API is that of the connection's own account and domain."""
        self.domain = own_domain if self.is_local else find_domain(api)
        self.api_level = self.reader.info.get_integer("api_lvl") if self.is_local else 0
        self.has_listened = False
        self.offline_reasons: dict[Names, str] = {}
        """The reasons that the server states for the streams and consumers that it has not started."""
        self._prefetched: dict[tuple[Read, str, object], Call | Fields | RequestError] = {}
        self._stream_count, self._has_judged_servers, self._has_metadata_report = 0, False, False
        self._unreadable_apis = set[str]()
        self._probes: dict[tuple[str, str], OriginProbe] = {}
        self._sampled, self._undecodable, self._metadata_peers = set[str](), set[str](), set[str]()
        self._is_leaderless, self._sees_all_connections = False, True
        self.unseen: dict[str, bool] = {}
        """A sentence for each thing that could not be seen, and whether the verdict depends on it."""
        self._streams: dict[str, LiveStream | None] = {}
        self._is_listed, self._bytes = False, 0
        self._sent, self._failures = Counter[Read](), Counter[Read]()
        self._clock_offset = time.time_ns() - self.reader.link.now()

    def record_unavailable_fact(self, what: str, why: object, *, is_essential: bool = False) -> UnseenError:
        """Remember that something could not be seen, and return the error for the rule that needs it."""
        key = f"Could not see {what}: {why}."
        self.unseen[key] = self.unseen.get(key, False) or is_essential or isinstance(why, OutOfTimeError)
        return UnseenError()

    def note_missing_evidence(self, what: str, why: str) -> None:
        self.record_unavailable_fact(what, why, is_essential=True)

    def fetch_api_response(self, what: str, kind: Read, *names: str, **body: object) -> Fields:
        """Return a response, which is empty if the thing does not exist. Raise ``UnseenError`` on any other error."""
        is_essential = kind is not Read.MESSAGE and "subjects_filter" not in body
        self._sent[kind] += 1
        if kind is Read.MESSAGE and (self._sent[kind] > _MESSAGES_MAX or self._bytes > _BYTES_MAX):
            raise self.record_unavailable_fact("further messages", "one examination reads only a limited amount")
        response = self._prefetched.pop((kind, "".join(names), body.get("offset")), None)
        if response is None and self._failures[kind] >= _FAILURES_MAX:
            raise UnseenError
        try:
            if isinstance(response, RequestError):
                raise response
            response = self.reader.finish_call(response) if isinstance(response, Call) else response
            response = self.reader.request(kind, *names, api="", **body) if response is None else response
        except RequestError as error:
            self._failures[kind] += _TIMEOUT_WEIGHT if isinstance(error, NoResponseError) else 1
            raise self.record_unavailable_fact(what, error, is_essential=is_essential) from None
        self._failures[kind], err_code = 0, response["error"].get_integer("err_code")
        self._is_leaderless |= kind is Read.STREAMS and err_code == server_rules.NO_META_LEADER
        self._bytes += len(response["message"].get_string("data"))
        if err_code in NOT_FOUND:
            return Fields()
        if kind is Read.STREAM and err_code == _OFFLINE_WITH_REASON:
            self.offline_reasons[names] = response["error"].get_string("description").partition(": ")[2]
        if (response["error"] or not response) and not (
            kind is Read.STREAM and is_essential and err_code in _UNAVAILABLE
        ):
            why = printable(response["error"].get_string("description")) or "the response is not valid"
            raise self.record_unavailable_fact(what, why, is_essential=is_essential)
        return response

    def iter_paged_list_items(self, field: str, kind: Read, *names: str, total: int) -> Iterator[tuple[str, Fields]]:
        """Yield the name and the info of each item of a list. The info is empty if the item's server did not answer."""
        offset, seen = 0, set[str]()
        with suppress(RequestError):
            for ahead in range(_PAGE, total if self.reader.is_clustered else 0, _PAGE)[:_PAGES_AHEAD_MAX]:
                self._prefetched[kind, "".join(names), ahead] = self.reader.start_call(
                    kind, *names, api="", offset=ahead
                )
        while True:
            page = self.fetch_api_response(f"the {field}", kind, *names, offset=offset)
            reasons = {printable(name): page["offline"].get_string(name) for name in page["offline"].raw}
            self.offline_reasons |= {(*names, name): reason for name, reason in reasons.items()}
            items = dict.fromkeys([*page.get_strings("missing"), *reasons], Fields())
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

    def close(self) -> None:
        """End the requests whose responses are still awaited, if the connection outlives the examination."""
        self.census.close()
        for each in self._prefetched.values():
            if isinstance(each, Call):
                self.reader.end_call(each)

    def now(self) -> Nanos:
        return self.reader.link.now() + self._clock_offset

    def format_command_start(self, account: str) -> str:
        return self.monitoring.command_start

    def jetstream_accounts(self) -> list[str]:
        return [self.account]

    def list_streams(self, account: str) -> list[StreamFacts]:
        if not self._is_listed and not self.has_lost_jetstream():
            if self._lacks_meta_leader():
                self._add_streams({})
                raise self.record_unavailable_fact("the streams", "there is no metadata leader", is_essential=True)
            infos = dict(self.iter_paged_list_items("streams", Read.STREAMS, total=self._stream_count))
            self._add_streams({name: info for name, info in infos.items() if not self._streams.get(name)})
            self.memory.note_all_streams(account, {*filter(self._streams.get, infos), *self._undecodable})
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
                if info["error"] and (name,) not in self.offline_reasons:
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

        census, was_known = self.census, bool(self.census.silent)
        census.add_responders(each.get_string("server_name") for each in self.servers)
        census.judge(infos | self._read_metadata_group(self.servers), read_again)
        self._call_expected_servers()
        settled = self.confirm_missing_leaders({(name,): info for name, info in infos.items()})
        for (name,), info in settled.items():
            if info:
                infos[name] = info
            else:
                del infos[name]
        census.judge({name: info for (name,), info in settled.items() if info}, read_again)
        for name in [name for name, info in infos.items() if not info and (name,) not in self.offline_reasons]:
            if len(holders := self.memory.list_holders(name)) == 1 and self.is_local:
                census.add_silent_holder(holders[0])
        if census.silent and not was_known and (finding := self.explain_silent_servers()):
            self.observer.on_silent_servers(finding)
        self.memory.note_starts(census.list_starts() if self.is_local else {})
        for name, info in infos.items():
            if (config := info["config"].as_stream_config() if info else StreamConfig(name=name)) is None:
                self._undecodable.add(name)
                why = "its configuration has an unknown value"
                self.record_unavailable_fact(f"stream {backtick(name)}", why, is_essential=True)
            else:
                self._streams[name] = stream = LiveStream(self, config, info)
                self.memory.note_stream(stream)

    def _call_expected_servers(self) -> None:
        """Judge the servers that no Raft group names, but that have answered before or that a report counts."""
        self._has_judged_servers = True
        leaders = {each["jetstream"]["meta"].get_string("leader") for each in self.servers}
        members = self._metadata_peers | leaders if self._has_metadata_report else ()
        self.census.update_known_servers(self.memory.servers, members)
        if not self.census.call_known_servers() and not members:
            sizes = [each["jetstream"]["meta"].get_integer("cluster_size") for each in self.servers]
            self.census.expect_servers(max(sizes, default=0))

    def confirm_missing_leaders(self, infos: dict[Names, Fields]) -> dict[Names, Fields]:
        """Return newer infos for what lacks a leader for no known reason. An empty info means that it was deleted."""
        doubtful = [names for names, info in infos.items() if lacks_leader(info) and names not in self.offline_reasons]
        if not doubtful or self.census.has_missing_server:
            return {}
        if self.reader.is_out_of_time:
            what = "whether streams or consumers without a leader are only being created or deleted"
            raise self.record_unavailable_fact(what, OutOfTimeError())
        return await_leaders(self.reader, doubtful, self.census.misses_follower)

    def _read_metadata_group(self, reports: list[Fields]) -> dict[str, Fields]:
        """Return the metadata group in the form of a stream's info. Only its leader knows the state of the others."""
        groups = {each.get_string("server_name"): each["jetstream"]["meta"] for each in reports}
        own = [group for name, group in groups.items() if group and group.get_string("leader") == name]
        leaders = {group.get_string("leader") for group in groups.values()} - {""}
        group = own[0].raw if own else {"replicas": [{"name": name} for name in sorted(leaders)]}
        self._has_metadata_report |= bool(own)
        self._metadata_peers |= {each.get_string("name") for each in Fields(group).get_object_array("replicas")}
        return {_METADATA: Fields({"cluster": group})} if leaders else {}

    def sample_progress(self, streams: list[StreamFacts]) -> None:
        fresh = [
            stream
            for each in streams
            if each.config.name not in self._sampled and (stream := self._streams.get(each.config.name)) is not None
        ]
        self._sampled.update(each.config.name for each in fresh)
        self._read_consumers(fresh)
        sampled_at, doubtful = self.reader.link.now(), []
        for stream in fresh:
            with suppress(UnseenError):
                doubtful += [stream] if any(map(_needs_second_sample, stream.consumers.values())) else []
        self._watch_origins(fresh)
        if doubtful:
            self.reader.receive_until(sampled_at + _SAMPLE_INTERVAL - self.reader.link.now())
            self._read_consumers(doubtful)

    def _watch_origins(self, streams: list[LiveStream]) -> None:
        changed, unproven = watch_origins(self, self.reader, streams)
        self._streams |= dict.fromkeys(changed)
        if created := {name: info for name, info in changed.items() if info}:
            self._add_streams(created)
        if unproven:
            what = f"whether the mirrors and sources of {join_first_few(map(backtick, unproven))} advance"
            why = OutOfTimeError() if self.reader.is_out_of_time else "their info could not be read again"
            self.record_unavailable_fact(what, why, is_essential=True)

    def _read_consumers(self, streams: list[LiveStream]) -> None:
        """Read the consumers of all streams at once, and then ask at once for those that lack a leader."""
        names, sent = [each.config.name for each in streams if each.may_have_consumers], count(1)
        responses = self.reader.request_each(
            Read.CONSUMERS, names, lambda: self.observer.on_progress(next(sent), len(names)), offset=0
        )
        self._prefetched |= {(Read.CONSUMERS, name, 0): each for name, each in responses.items()}
        listed: dict[LiveStream, dict[Names, Fields]] = {}
        for stream in streams:
            with suppress(UnseenError):
                listed[stream] = stream.read_consumer_infos()
        try:
            newer = self.confirm_missing_leaders({key: info for each in listed.values() for key, info in each.items()})
        except UnseenError:
            newer = {key: Fields() for each in listed.values() for key, info in each.items() if lacks_leader(info)}
        for stream, infos in listed.items():
            stream.consumers = {each.name: each for each in stream.build_consumers(infos, newer)}

    def explain_silent_servers(self) -> Decision | None:
        has_missing_stream = any(
            each.outage[0].cause == "replicas_down" for each in self._streams.values() if each and each.outage
        )
        return self.census.explain(is_something_missing=self.is_local and (has_missing_stream or self._is_leaderless))

    def has_outage(self) -> bool:
        """Return whether servers or streams have been found not to answer."""
        return bool(
            self.census.has_missing_server
            or self._is_leaderless
            or any(each and each.outage for each in self._streams.values())
        )

    def probe_origin(self, api: str, name: str) -> OriginProbe:
        if self.is_local and not self._probes.keys() & {(api, name), (api, "")}:
            try:
                error = self.reader.request(Read.STREAM, name, api=api)["error"].get_integer("err_code")
                self._probes[api, name] = OriginProbe.STREAM_MISSING if error in NOT_FOUND else OriginProbe.UNKNOWN
            except NoResponseError, NoRespondersError:
                self._probes[api, ""] = OriginProbe.DOMAIN_UNREACHABLE
            except RequestError as error:
                self._probes[api, ""] = OriginProbe.UNKNOWN
                self.record_unavailable_fact("another domain", error)
        return self._probes.get((api, name)) or self._probes.get((api, ""), OriginProbe.UNKNOWN)

    def find_next_in_external_origin(self, source: StreamSource, seq: Seq) -> MessageFacts | None:
        api, found = source.external.api if source.external else "", list[MessageFacts]()
        if not self.is_local or api in self._unreadable_apis or self._bytes > _BYTES_MAX:
            raise UnseenError
        for subject in list_origin_filters(source) or [b">"]:
            try:
                call = self.reader.start_call(
                    Read.MESSAGE, source.name, api=api, seq=seq, next_by_subj=subject.decode()
                )
                call.timeout = min(call.timeout, SECOND)
                response = self.reader.finish_call(call)
            except RequestError:  # Many accounts import only the part of an API that a mirror needs.
                self._unreadable_apis.add(api)
                raise UnseenError from None
            self._bytes += len(response["message"].get_string("data"))
            found += filter(None, [read_message(response["message"])])
        return min(found, default=None)

    def list_losses(self) -> list[Decision]:
        return self.memory.list_losses()

    @cached_property
    def _slow_clients(self) -> list[SlowClient]:
        limits = [each.get_integer("max_pending") for each in self.servers]
        return server_rules.list_slow_clients(self._closed_connections, min(filter(None, limits), default=0))

    def list_slow_clients(self) -> list[SlowClient]:
        return self._slow_clients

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
    def _find_account_problems(self) -> list[Decision | server_rules.FullStorage]:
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
            self.record_unavailable_fact("the account's limits", error, is_essential=True)
            self._is_leaderless = isinstance(error, NoResponseError) and self.is_local and self.census.is_alone()
            return (
                [server_rules.explain_missing_meta_leader().mark_as_inferred(f"{error}.")]
                if self._is_leaderless
                else []
            )
        self._is_leaderless = info["error"].get_integer("err_code") == server_rules.NO_META_LEADER
        if info["error"].get_integer("err_code") in _NOT_ENABLED:
            return [server_rules.explain_missing_jetstream(printable(info["error"].get_string("description")))]
        tiers = [info["tiers"][name] for name in info["tiers"].raw]
        self._stream_count = info.get_integer("streams") or sum(each.get_integer("streams") for each in tiers)
        return server_rules.find_account_problems(info)

    def _read_account_info(self) -> Fields:
        """Return the account's info. Wait for the election of a metadata leader, unless no other server answers."""
        settings, now = self.reader.settings, self.reader.link.now()
        deadline = now + settings.limit_wait(settings.timeout * 3 // 2, now)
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
        return not self.reader.is_clustered or self.reader.link.now() >= deadline or self.census.is_alone()

    def _lacks_meta_leader(self) -> bool:
        return self._has_account_problem("no_meta_leader")

    def _has_account_problem(self, cause: str) -> bool:
        return any(isinstance(each, Decision) and each.cause == cause for each in self._find_account_problems)

    @cached_property
    def _find_server_problems(self) -> list[Decision | server_rules.FullStorage]:
        found = [each for server in self.servers for each in server_rules.find_varz_problems(server)]
        return found + server_rules.explain_closed_connections(
            self._closed_connections, self.now(), self.reader.settings.inbox
        )

    def server_conditions(self) -> list[Decision]:
        if not self._has_judged_servers:
            self._add_streams({})
        streams = [each for each in self._streams.values() if each and not each.outage]
        found = [
            each.explain(streams) if isinstance(each, server_rules.FullStorage) else each
            for each in self._find_account_problems + self._find_server_problems
        ]
        if self.census.has_missing_server and (outage := self.explain_silent_servers()):
            found.append(outage)
        if self._is_leaderless and not any(each.cause == "no_meta_leader" for each in found):
            found.append(server_rules.explain_missing_meta_leader())
        if absent := tuple(sorted(self._metadata_peers & (self.census.silent.keys() | self.census.offline))):
            said = f"The metadata group cannot reach {join_first_few(map(backtick, absent))}."
            change = "Restore the server before another one fails."
            found.append(Decision("replica_offline", said, "CLU-INF-001", change, servers=absent))
        return found

    def has_lost_jetstream(self) -> bool:
        return self._has_account_problem("no_jetstream")


def _needs_second_sample(consumer: ConsumerFacts) -> bool:
    is_recent = consumer.seen_at - consumer.delivered_at < _RECENT
    is_repeating = is_recent and bool(consumer.ack_wait and count_lifetime_repeats(consumer))
    return consumer.earlier is None and (is_repeating or (bool(consumer.has_reader) and has_stood_still(consumer)))
