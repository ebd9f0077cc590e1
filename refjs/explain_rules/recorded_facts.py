"""The facts of a test server, which come from its state and its complete record. The server does not change."""

from __future__ import annotations

import json
import shlex
from functools import cached_property
from typing import TYPE_CHECKING, final

from refjs.core.account.config import GLOBAL, SecurityConfig
from refjs.core.jetstream.consumers.push_delivery import PushDelivery
from refjs.core.stream.search import find_next_message, last_matching_message
from refjs.core.types.steps import finish
from refjs.explain_rules.facts import (
    ConsumerFacts,
    Contents,
    Facts,
    MessageFacts,
    Origin,
    Replicas,
    StreamFacts,
    Subscription,
    Unacked,
    UnseenError,
)
from refjs.explain_rules.servers import Servers, StreamView, list_reachable_peers

if TYPE_CHECKING:
    from refjs.core.consumer.consumer import Consumer
    from refjs.core.jetstream.streams.stream_host import StreamHost
    from refjs.core.types.message import StoredMessage
    from refjs.core.types.units import Nanos, Seq
    from refjs.explain_rules.record import ClientKey, Decision, Record
    from refjs.explain_rules.recorder import Recorder


@final
class RecordedFacts(Facts):
    """The facts of the servers that a recorder observes."""

    is_recorded = True

    def __init__(self, recorder: Recorder) -> None:
        self._list_urls = recorder.list_urls
        self.record = recorder.record
        self.servers = recorder.servers
        self.max_payload = min((each.options.max_payload for each in self.servers.running_brokers()), default=0)
        self._streams: dict[tuple[str, str], StreamFacts | None] = {}

    def now(self) -> Nanos:
        return self.servers.now()

    def format_command_start(self, account: str) -> str:
        urls, brokers = self._list_urls(), self.servers.running_brokers()
        login = _format_login_flags(brokers[0].options.security, account or GLOBAL) if brokers else None
        if not urls or login is None:
            return ""
        return " ".join(["nats --no-context", shlex.quote(f"--server={','.join(urls)}"), *login])

    def jetstream_accounts(self) -> list[str]:
        return self.servers.accounts()

    def list_streams(self, account: str) -> list[StreamFacts]:
        return [each for view in self.servers.streams(account) if (each := self.stream(account, view.config.name))]

    def stream(self, account: str, name: str) -> StreamFacts | None:
        if (account, name) not in self._streams:
            view = self.servers.stream(account, name)
            self._streams[account, name] = None if view is None else _RecordedStream(self.servers, self.record, view)
        return self._streams[account, name]

    def list_subscriptions(self) -> list[Subscription]:
        return [Subscription(*each) for each in self.servers.subscriptions()]

    def server_conditions(self) -> list[Decision]:
        return self.servers.explain_total_outage()

    def has_lost_jetstream(self) -> bool:
        return self.servers.has_lost_jetstream()

    def is_connection_closed(self, connection: ClientKey | None) -> bool:
        return connection is not None and connection not in self._connections

    @cached_property
    def _connections(self) -> set[ClientKey]:
        return set(self.servers.connections())


@final
class _RecordedStream(StreamFacts):
    def __init__(self, servers: Servers, record: Record, view: StreamView) -> None:
        peers, outage = tuple(view.assignment.peers), servers.explain_stream_outage(view)
        account, replicas = view.assignment.account, Replicas(peers, peers)
        super().__init__(account, view.config, 0, Contents(), [], replicas, outage, view.host is not None)
        self._view, self._now, self._leader_since = view, servers.now(), 0
        if view.host is None:
            return
        info = view.host.info()
        state = info.state
        self.created, self.replicas = info.created, Replicas()
        first_at, last_at = max(state.first_ts, 0), max(state.last_ts, 0)
        self.contents = Contents(state.messages, state.bytes, state.first_seq, state.last_seq, first_at, last_at)
        self.origins = [
            Origin(each.source, json.loads(each.error)["description"] if each.error else "", each.active < 0)
            for each in (info.mirror, *info.sources)
            if each is not None
        ]
        if info.cluster is not None:
            offline = tuple(each for each in peers if each not in list_reachable_peers(view))
            self.replicas = Replicas(peers, offline, info.cluster.leader)
            if info.cluster.leader:
                self._leader_since = record.note_leader(view.assignment.group, info.cluster.leader, self._now)

    @property
    def _host(self) -> StreamHost:
        if self._view.host is None:
            raise UnseenError
        return self._view.host

    def list_consumers(self) -> list[ConsumerFacts]:
        return [self._build_consumer_facts(each) for each in self._host.replica.consumers.values()]

    def _build_consumer_facts(self, consumer: Consumer) -> ConsumerFacts:
        # The consumer's own info is not used, because counting the waiting requests drops the abandoned ones.
        served = self._host.consumers.get(consumer.name)
        service = None if served is None else served.service
        deadlines = {seq: each.deadline for seq, each in consumer.pending.items()}
        due, last_attempts = (
            set(consumer.pending.iter_redelivery_queue()),
            set(filter(consumer.is_exhausted, deadlines)),
        )
        exhausted = [*consumer.exhausted, *sorted(due & last_attempts)]
        return ConsumerFacts(
            consumer.name,
            consumer.config,
            consumer.created,
            self._now,
            position=consumer.next_seq - 1,
            deliveries=consumer.delivered.consumer_seq,
            delivered_at=consumer.delivered.last_active,
            acked_at=consumer.ack_floor.last_active,
            ack_floor=consumer.ack_floor.stream_seq,
            acked_deliveries=consumer.ack_floor.consumer_seq,
            num_pending=consumer.num_pending,
            num_ack_pending=len(deadlines),
            num_redelivered=len(consumer.deliveries) if consumer.config.max_deliver != 1 else 0,
            has_reader=None if service is None else service.active(),
            leader_changed_at=self._leader_since if self._leader_since > consumer.created else 0,
            is_stalled=isinstance(service, PushDelivery) and service.is_stalled_by_flow_control(),
            unacked=Unacked(deadlines, due, last_attempts, exhausted, consumer.awaits),
        )

    def message_counts_by_subject(self) -> dict[bytes, int]:
        return {subject: chain.count for subject, chain in self._host.replica.stream.store.subjects.values.items()}

    def get_message(self, seq: Seq) -> MessageFacts | None:
        return _build_message_facts(self._host.replica.stream.store.get(seq))

    def find_next_matching_message(self, filters: list[bytes], seq: Seq) -> MessageFacts | None:
        return _build_message_facts(finish(find_next_message(self._host.replica.stream.store, filters, seq)))

    def find_last_on_subject(self, subject: bytes) -> MessageFacts | None:
        return _build_message_facts(last_matching_message(self._host.replica.stream.store, subject))


def _build_message_facts(message: StoredMessage | None) -> MessageFacts | None:
    if message is None or message.find_loss() is not None:
        return None
    body, size = message.body, message.header_size
    return MessageFacts(message.seq, message.subject, message.ts, body[:size], body[size:])


def _format_login_flags(security: SecurityConfig, account: str) -> list[str] | None:
    """Return the flags that log in to ``account``, or None if no flag does. Another account may have the same names."""
    users = [user for each in security.accounts if each.name == account for user in each.users]
    users += security.users if account == GLOBAL else ()
    if security.trust is not None or security.callout is not None:
        return ['--creds="${NATS_CREDS:?}"'] if security.trust is not None else None
    if security.no_auth_user and any(user.name == security.no_auth_user for user in users):
        return []
    if name := next((user.name for user in users if user.name and user.name.isprintable()), ""):
        return [shlex.quote(f"--user={name}"), '--password="${NATS_PASSWORD:?}"']
    if account != GLOBAL or users or security.no_auth_user:
        return None
    return ['--token="${NATS_TOKEN:?}"'] if security.token else []
