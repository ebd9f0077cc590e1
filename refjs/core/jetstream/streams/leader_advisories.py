"""Advisories for leader elections and lost quorums (EVT-ADV-012 to EVT-ADV-015).

A stream advisory is published in both the stream's account and the system account. The advisory in the system account
also names the stream's account. A stream with a single replica produces no leader advisories, because no other server
could become its leader.
"""

from collections.abc import Callable
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.api_json.cluster_json import replicas_json
from refjs.core.consumer.config import replica_count
from refjs.core.consumer.consumer import Consumer
from refjs.core.engine.engine import Engine
from refjs.core.engine.event_header import begin_event_json, begin_event_json_with_id, new_event_id
from refjs.core.engine.jobs import walk_values
from refjs.core.replica.replica import Replica
from refjs.core.types.log_line import Level
from refjs.core.types.peer_id import peer_id
from refjs.core.types.records import PeerInfo
from refjs.core.types.steps import Steps

_PREFIX: Final = "$JS.EVENT.ADVISORY."
_TYPE: Final = "io.nats.jetstream.advisory.v1."


def publish_metadata_leader(engine: Engine, leader: str, replicas: list[PeerInfo]) -> None:
    """Publish the advisory for the election of a new metadata leader (EVT-ADV-015)."""
    subject, system = f"{_PREFIX}DOMAIN.LEADER_ELECTED".encode(), engine.accounts.system
    if not system.has_interest(subject):
        return
    members = begin_event_json(_TYPE + "domain_leader_elected", engine.rng, engine.now)
    members.text("leader", peer_id(leader))
    members.add_raw_json("replicas", replicas_json(replicas))
    members.add_string_if_set("cluster", engine.options.cluster_name)
    members.add_string_if_set("domain", engine.options.domain)
    engine.router.post(system, subject, b"", 0, members.to_json().encode())


def publish_server_removed(engine: Engine, server: str, server_id: str) -> None:
    """Publish the advisory that a running server was removed from the cluster (EVT-ADV-016)."""
    subject, system = f"{_PREFIX}SERVER.REMOVED".encode(), engine.accounts.system
    if not system.has_interest(subject):
        return
    members = begin_event_json(_TYPE + "server_removed", engine.rng, engine.now)
    members.text("server", server)
    members.text("server_id", server_id)
    members.add_string_if_set("cluster", engine.options.cluster_name)
    members.add_string_if_set("domain", engine.options.domain)
    engine.router.post(system, subject, b"", 0, members.to_json().encode())


def publish_meta_rescue(engine: Engine, before: int, quorum: int) -> None:
    """Publish the advisory that this server has lowered the metadata quorum (EVT-ADV-016)."""
    subject, system, options = f"{_PREFIX}SERVER.META_RESCUE".encode(), engine.accounts.system, engine.options
    if not system.has_interest(subject):
        return
    members = begin_event_json(_TYPE + "meta_rescue", engine.rng, engine.now)
    members.text("server", options.server_name)
    members.text("server_id", options.server_id or options.server_name)
    members.number("prev_quorum", before)
    members.number("new_quorum", quorum)
    members.add_string_if_set("cluster", options.cluster_name)
    members.add_string_if_set("domain", options.domain)
    engine.router.post(system, subject, b"", 0, members.to_json().encode())


@final
class LeaderAdvisories:
    """Publishes the leader advisories for a stream and its consumers, which share the Raft group named ``group``."""

    def __init__(self, engine: Engine, account: Account, replica: Replica, group: str) -> None:
        self._engine = engine
        self._account = account
        self._replica = replica
        self._group = group

    def publish_leader_elected(self, still_leads: Callable[[], bool]) -> Steps[None]:
        """Announce that this server is now the leader of the stream and of all its consumers.

        The server logs a single line for the stream and its consumers, because they always have the same leader.
        """
        if self._replica.stream.config.num_replicas > 1:
            self._engine.log(Level.INFO, f"JetStream cluster new stream leader for {self._stream_label()}")
        self._publish_advisory("STREAM", "leader_elected", "", self._engine.options.server_name)
        for consumer in walk_values(self._replica.consumers):
            if not still_leads():
                return
            self.publish_consumer_leader(consumer)
            yield 1

    def publish_consumer_leader(self, consumer: Consumer) -> None:
        """Publish the advisory that this server is now the leader of a consumer (EVT-ADV-014)."""
        if self._is_consumer_replicated(consumer):
            self._publish_advisory("CONSUMER", "leader_elected", consumer.name, self._engine.options.server_name)

    def publish_quorum_lost(self, *, again: bool) -> Steps[None]:
        """Publish advisories that the stream and its consumers have lost their quorum (EVT-ADV-013, EVT-ADV-014).

        The advisories are published on every call, but the warning is logged only if ``again`` is false.
        """
        if not again:
            self._engine.log(Level.WARN, f"JetStream cluster stream {self._stream_label()} has NO quorum, stalled")
        self._publish_advisory("STREAM", "quorum_lost", "", "")
        for consumer in walk_values(self._replica.consumers):
            if self._is_consumer_replicated(consumer):
                self._publish_advisory("CONSUMER", "quorum_lost", consumer.name, "")
            yield 1

    def _stream_label(self) -> str:
        return f"'{self._account.name} > {self._replica.stream.config.name}'"

    def _is_consumer_replicated(self, consumer: Consumer) -> bool:
        """Return whether a consumer has more than one replica; only replicated consumers get leader advisories."""
        return replica_count(consumer.config, self._replica.stream.config) > 1

    def _publish_advisory(self, what: str, event: str, consumer: str, leader: str) -> None:
        engine, stream = self._engine, self._replica.stream.config.name
        subject = f"{_PREFIX}{what}.{event.upper()}.{stream}{'.' if consumer else ''}{consumer}".encode()
        listeners = [each for each in (self._account, engine.accounts.system) if each.has_interest(subject)]
        replicas = engine.cluster_view.members(self._group) if listeners else []
        if len(replicas) <= 1:
            return
        number = new_event_id(engine.rng)
        for listener in listeners:
            members = begin_event_json_with_id(f"{_TYPE}{what.lower()}_{event}", number, engine.now)
            members.add_string_if_set("account", "" if listener is self._account else self._account.name)
            members.text("stream", stream)
            members.add_string_if_set("consumer", consumer)
            members.add_string_if_set("leader", leader)
            members.add_raw_json("replicas", replicas_json(replicas))
            members.add_string_if_set("domain", engine.options.domain)
            engine.router.post(listener, subject, b"", 0, members.to_json().encode())
