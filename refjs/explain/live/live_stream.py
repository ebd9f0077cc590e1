"""A stream of a running server, whose consumers and messages are requested when a rule first needs them."""

from collections.abc import Iterator
from functools import cached_property
from typing import Final, Protocol, final

from refjs.core.types.config import ConsumerConfig, StreamConfig
from refjs.core.types.units import Nanos, Seq
from refjs.explain.live.census import Census
from refjs.explain.live.fields import Fields
from refjs.explain.live.memory import Memory
from refjs.explain.live.reader import Read
from refjs.explain.live.second_look import Names, lacks_leader, read_origin
from refjs.explain_rules.causes import Severity
from refjs.explain_rules.facts import (
    FIRST_ELECTION,
    ConsumerFacts,
    Contents,
    MessageFacts,
    Replicas,
    StreamFacts,
    UnseenError,
)
from refjs.explain_rules.phrases import backtick, printable
from refjs.explain_rules.record import Decision
from refjs.explain_rules.servers import advise_for_stated_reason, explain_lost_quorum

_SUBJECTS_MAX: Final = 10_000
"""Listing more subjects than this would be too much work for a production server."""


class Examination(Protocol):
    """The part of ``LiveFacts`` through which a stream reads."""

    account: str
    consumer: str
    census: Census
    memory: Memory
    offline_reasons: dict[Names, str]

    def now(self) -> Nanos:
        """Return the time on the server's clock."""

    def record_unavailable_fact(self, what: str, why: object, *, is_essential: bool = False) -> UnseenError:
        """Remember that something could not be seen."""

    def fetch_api_response(self, what: str, kind: Read, *names: str, **body: object) -> Fields:
        """Return the response to a request."""

    def iter_paged_list_items(self, field: str, kind: Read, *names: str, total: int) -> Iterator[tuple[str, Fields]]:
        """Yield the name and the info of each item of a list."""

    def confirm_missing_leaders(self, infos: dict[Names, Fields]) -> dict[Names, Fields]:
        """Return newer infos for what lacks a leader."""


@final
class LiveStream(StreamFacts):
    """The facts in a stream's ``info``, which is empty if the stream's servers did not answer."""

    def __init__(self, facts: Examination, config: StreamConfig, info: Fields) -> None:
        self._facts, self._state = facts, info["state"]
        self._messages: dict[str, MessageFacts | None] = {}
        self._is_unlistable = self._is_partly_listed = False
        state, replicas = self._state, facts.census.describe_replicas(config.name, info["cluster"])
        messages, size, first, last = map(state.get_integer, ("messages", "bytes", "first_seq", "last_seq"))
        contents = Contents(
            messages, size, first, last, state.get_timestamp("first_ts"), state.get_timestamp("last_ts")
        )
        origins = [read_origin(source, info) for source in (config.mirror, *config.sources) if source is not None]
        created = info.get_timestamp("created")
        # If all of a stream's servers are offline, the metadata leader answers with an empty state.
        is_readable = bool(info) and not 0 < config.num_replicas <= len(replicas.offline)
        if not info:
            holders = tuple(each for each in facts.memory.list_holders(config.name) if each in facts.census.silent)
            replicas = Replicas(holders, holders)
        if (reason := facts.offline_reasons.get((config.name,))) is not None:
            outage = [_explain_stated_outage(config.name, reason)]
        else:
            outage = _explain_outage(config, replicas, is_readable=is_readable)
        if outage and is_readable and facts.now() - created < FIRST_ELECTION and not replicas.offline:
            said = f"Stream {backtick(config.name)} is being created, and has no leader yet."
            outage = [Decision("no_leader", said, "CLU-RD-002", "Wait for the election.", level=Severity.NOTE)]
        super().__init__(facts.account, config, created, contents, origins, replicas, outage, is_readable)

    @property
    def may_have_consumers(self) -> bool:
        """Whether a request for the consumers is worth sending."""
        # In a cluster, an older server counts only the consumers that it holds itself.
        return not self.outage and bool(self._state.get_integer("consumer_count") or len(self.replicas.peers) > 1)

    def list_consumers(self) -> list[ConsumerFacts]:
        infos = self.read_consumer_infos()
        return self.build_consumers(infos, self._facts.confirm_missing_leaders(infos))

    def read_consumer_infos(self) -> dict[Names, Fields]:
        """Request the info of each consumer, which is empty if the consumer's servers did not answer."""
        facts, stream = self._facts, self.config.name
        if self.outage or self._is_unlistable:  # Each request would only fail.
            raise UnseenError
        if not self.may_have_consumers:
            return {}
        try:
            total = self._state.get_integer("consumer_count")
            infos = dict(facts.iter_paged_list_items("consumers", Read.CONSUMERS, stream, total=total))
        except UnseenError:
            if not facts.consumer:
                self._is_unlistable = True
                raise
            info = facts.fetch_api_response("a consumer", Read.CONSUMER, stream, facts.consumer)
            infos, self._is_partly_listed = {facts.consumer: info} if info else {}, True
        return {(stream, name): info for name, info in infos.items()}

    def build_consumers(self, infos: dict[Names, Fields], newer: dict[Names, Fields]) -> list[ConsumerFacts]:
        """Return the consumers, without those whose ``newer`` info is empty."""
        facts, found = self._facts, []
        for names, listed in infos.items():
            if not (info := newer.get(names, listed)) and names in newer:
                continue
            if (config := info["config"].as_consumer_config() if info else ConsumerConfig()) is None:
                why = "its configuration has an unknown value"
                facts.record_unavailable_fact(f"consumer {backtick(names[1])}", why, is_essential=True)
            else:
                found.append(_build_consumer_facts(names[1], config, info, facts.now()))
                found[-1].offline_reason = facts.offline_reasons.get(names, "")
        facts.memory.note_consumers(self, found, is_complete=not self._is_partly_listed)
        return found

    @cached_property
    def _subjects(self) -> dict[bytes, int]:
        if self._state.get_integer("num_subjects") > _SUBJECTS_MAX:
            raise self._facts.record_unavailable_fact("the subjects of a stream", f"it has more than {_SUBJECTS_MAX:,}")
        info = self._facts.fetch_api_response("the subjects", Read.STREAM, self.config.name, subjects_filter=">")
        counts = info["state"]["subjects"]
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
            response = self._facts.fetch_api_response("stored messages", Read.MESSAGE, self.config.name, **body)
            self._messages[key] = read_message(response["message"])
        return self._messages.get(key)


def read_message(stored: Fields) -> MessageFacts | None:
    """Return the message in a response to ``STREAM.MSG.GET``."""
    if not stored:
        return None
    seq, subject, at = stored.get_integer("seq"), stored.get_string("subject").encode(), stored.get_timestamp("time")
    return MessageFacts(seq, subject, at, stored.get_base64_bytes("hdrs"), stored.get_base64_bytes("data"))


def _explain_stated_outage(stream: str, reason: str) -> Decision:
    said = f"Stream {backtick(stream)} is offline. The server's reason is: {printable(reason).rstrip('.')}."
    return Decision("stream_offline", said, "CLU-RD-004", advise_for_stated_reason(reason))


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
    change = "Check that most of its servers can reach each other."
    return [Decision("no_leader", f"Stream {name} has no leader.", "CLU-RD-002", change)]


def _build_consumer_facts(name: str, config: ConsumerConfig, info: Fields, now: Nanos) -> ConsumerFacts:
    created, since = info.get_timestamp("created"), info["cluster"].get_timestamp("leader_since")
    has_reader = bool(info.get_integer("num_waiting") or info.get_integer("push_bound"))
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
        has_reader=None if lacks_leader(info) else has_reader,
        num_waiting=info.get_integer("num_waiting"),
        leader_changed_at=since if since > created + FIRST_ELECTION else 0,
    )
