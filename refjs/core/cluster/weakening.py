"""Switches guarantees of one server off, and notices when an application benefits from one that is on.

The simulator, test servers and ``refjs serve --release`` use this module. It wraps the core from outside, so that the
core's rules have no test features. The owner of the server's disk is responsible for ``SYNCED_ACKS``, and deletes the
files that ``record_stop`` names.
"""

# ruff: noqa: SLF001 - see the module's docstring

from collections.abc import Callable, Iterator, Sequence
from enum import Enum, unique
from functools import partial
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Receiver, Subscription
from refjs.core.broker.broker import Broker
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.node import Node
from refjs.core.cluster.options import ClusterOptions
from refjs.core.cluster.recovery.lost_quorums import LeaderlessStreams
from refjs.core.cluster.routes.events import NodeEffect, NodeEvent, PeerLost, PeerReceived, PeersReceived, SendPeer
from refjs.core.cluster.routes.interest import HEARTBEAT_INTERVAL
from refjs.core.cluster.routes.messages import GroupMessage, InterestUpdate, ServerStatus
from refjs.core.cluster.routes.roster import SILENCE_MAX
from refjs.core.consumer.config import replica_count
from refjs.core.engine.events import DeadlineReached
from refjs.core.engine.timers import Timer
from refjs.core.errors import table
from refjs.core.jetstream.consumers.pull_requests import PullRequests, pull_subject
from refjs.core.jetstream.streams.direct_get import DirectGet, direct_get_subscriptions
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.replica.entries import CreateConsumer
from refjs.core.types.config import StorageKind
from refjs.core.types.guarantee import Guarantee
from refjs.core.types.message import Message
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, SECOND, Nanos, ServerId
from refjs.core.wire import headers

_MSG_ID: Final = b"Nats-Msg-Id"
_EXPECTED: Final = b"Nats-Expected-Last-Subject-Sequence"
_ORPHAN_AFTER: Final = 150 * SECOND
"""How long nats-server counts a server as online after it has become silent without a shutdown."""
_LAG: Final = 10 * MILLISECOND
_LAG_ONE_IN: Final = 6
"""One publish in this many makes a follower lag. On nats-server, 2 to 10 % of the reads right after a write are old."""


@unique
class ConsumerLeader(Enum):
    """How the leader that nats-server would give a consumer appears to the leader of its stream."""

    REACHABLE = "reachable"
    SILENT = "silent"
    """Its routes are still open, so pull requests are lost."""
    DEPOSED = "deposed"
    """It has stepped down, and has ended the waiting pull requests."""
    GONE = "gone"
    """Its routes are closed, so pull requests have no responders."""


@final
class Weakening:
    """The switches of one server, which outlast its restarts. The guarantees that took effect are added to ``used``."""

    def __init__(self, without: Sequence[Guarantee], used: set[Guarantee], rng: Rng) -> None:
        self.without = without
        self.is_paused: Callable[[str], bool] | None = None
        """Says whether a server is paused. If this is set, silent servers are treated as nats-server treats them.

        A pause then removes no subscriptions, and the streams of a silent server are not reported as offline.
        """
        self.find_consumer_leader: Callable[[StreamHost, str], ConsumerLeader] | None = None
        """If this is set, a replicated consumer is served only while a leader of its own is reachable."""
        self.note_stream: Callable[[StreamHost], None] | None = None
        """Is called with each stream of the server, after streams or consumers may have changed."""
        self._stepped_at: Nanos = 0
        self._used = used
        self._rng = rng
        self._homes: dict[tuple[str, str, Nanos], ServerId] = {}
        """The only server that nats-server would give each consumer with one replica."""
        self._assigned: dict[str, list[tuple[str, bytes]]] = {}
        """The names and configurations of each memory stream's consumers when the server last stopped."""
        self._forgotten_ids: dict[str, dict[bytes, int]] = {}
        """The IDs and sequences of the messages that each group had removed when the server last stopped."""
        self._lag_timer = Timer(self.end_follower_lag)
        self._reset_volatile_state()

    def _reset_volatile_state(self) -> None:
        self._followers = LeaderlessStreams()
        self._in_flight: dict[str, dict[tuple[bytes, bytes], int]] = {}
        """The log index of each group's recent publishes, by subject and by message ID."""
        self._lagging: set[tuple[str, ServerId]] = set()
        self._lag_ends: Nanos = 0
        self._meta_index = 0
        self._sinks: dict[tuple[str, str], tuple[Account, Subscription]] = {}
        """The subscriptions that discard the pull requests for silent leaders, by group and consumer."""
        self._scanned_at = -1, -1
        """The number of API requests and streams when a standalone server's streams were last looked at."""
        self._silent: dict[ServerId, tuple[Nanos, Nanos]] = {}
        """The real and the substituted time of the last status of each silent server that still counts as online."""
        self.delayed: list[NodeEffect] = []
        """The Raft messages for lagging followers."""

    def _record_use_and_check_disabled(self, guarantee: Guarantee) -> bool:
        """Return whether a guarantee that matters now is off. If it is on, record that it was used."""
        if guarantee not in self.without:
            self._used.add(guarantee)
        return guarantee in self.without

    def adjust_options(self, options: ClusterOptions) -> None:
        """Apply the switches that the core has itself."""
        options.pauses_for_handover = Guarantee.SEAMLESS_STEP_DOWN not in self.without
        options.fails_over_at_once = Guarantee.FAST_FAILOVER not in self.without
        options.confirms_reads = options.confirms_reads and Guarantee.FRESH_READS not in self.without
        options.prompt_commit = Guarantee.FRESH_READS in self.without

    def record_stop(self, broker: Broker) -> list[str]:
        """Note what a stopping server forgets, and return the prefixes of the files that it loses."""
        broker.engine.timers.set(self._lag_timer, None)
        self._lag_timer = Timer(self.end_follower_lag)
        self._reset_volatile_state()
        streams = {host.assignment.group: host.replica.stream for host in list_stream_hosts(broker)}
        self._forgotten_ids = {
            group: removed
            for group, stream in streams.items()
            if (removed := {each: seq for each, (_, seq) in stream.window._known.items() if seq not in stream.store})
        }
        self._remember_consumers_of_memory_streams(broker)
        in_memory = [f"{group}/" for group, stream in streams.items() if stream.config.storage is StorageKind.MEMORY]
        return in_memory if Guarantee.DURABLE_MEMORY in self.without else []

    def _remember_consumers_of_memory_streams(self, broker: Broker) -> None:
        for host in list_stream_hosts(broker) if Guarantee.DURABLE_MEMORY in self.without else ():
            consumers = [each for each in host.replica.consumers.values() if not each.config.direct]
            if consumers and host.replica.stream.config.storage is StorageKind.MEMORY:
                self._assigned[host.assignment.group] = [(each.name, each.encode_config()) for each in consumers]

    def _recreate_consumers(self, host: StreamHost) -> None:
        """Recreate the consumers of a stream that has lost its log. nats-server keeps them in the metadata.

        A server without a log wins an election only if all other replicas have lost theirs too.
        """
        for name, config in self._assigned.pop(host.assignment.group, []):
            if host.leading and name not in host.replica.consumers:
                host.propose(CreateConsumer(name, config, host.timestamp()))

    def schedule_rescan(self) -> None:
        """Look at all streams and consumers again after the next event."""
        self._meta_index = -1

    def prepare_standalone(self, broker: Broker) -> None:
        """Prepare a standalone server for its next event."""
        accounts = [] if broker.jetstream is None else broker.jetstream.streams.values()
        changes = sum([each.api_total for each in accounts]), sum([len(each.hosts) for each in accounts])
        if changes == self._scanned_at and not self._forgotten_ids:
            return
        self._scanned_at = changes
        for host in list_stream_hosts(broker):
            if self.note_stream is not None:
                self.note_stream(host)
            if self._forgotten_ids or (
                Guarantee.FRESH_READS in self.without and host.replica.stream.config.mirror_direct
            ):
                self._install_request_interceptors(None, host)

    def step(self, node: Node, event: NodeEvent, now: Nanos) -> list[NodeEffect]:
        """Pass an event to a clustered server, and return the effects."""
        if isinstance(event, PeerLost) and any(each.raft.leader == event.peer for each in node.groups()):
            self._record_use_and_check_disabled(Guarantee.FAST_FAILOVER)
        if self.is_paused is not None:
            has_resumed, self._stepped_at = now - self._stepped_at > HEARTBEAT_INTERVAL, now
            for name, peer in node._interest._peers.items():
                peer.heard = now if has_resumed or self.is_paused(name) else peer.heard
            self._keep_silent_servers_online(node, now)
        effects = self._step_node(node, event, now)
        if node._handovers._paused_until and (node._handovers.input._waiting or node._handovers.pulls.orphans):
            self._record_use_and_check_disabled(Guarantee.SEAMLESS_STEP_DOWN)
        meta_index, self._meta_index = self._meta_index, node.group(META).raft.state.applied
        if meta_index != self._meta_index or _may_need_stream_rescan(event, effects):
            self._weaken_stream_guarantees(node, now)
            if node._interest.has_changed:
                effects += node.step(DeadlineReached(), now)
        if node.broker.engine.now >= self._lag_ends:
            self._lagging.clear()
            effects, self.delayed = self.delayed + effects, []
        self.delayed += filter(self._is_raft_message_delayed, effects)
        return [each for each in effects if not self._is_raft_message_delayed(each)]

    def _step_node(self, node: Node, event: NodeEvent, now: Nanos) -> list[NodeEffect]:
        """Pass on an event. For nats-server, a closed route does not make a server offline: only its shutdown does."""
        if self.is_paused is None or not isinstance(event, PeerLost) or not node._roster.is_staying(event.peer, now):
            return node.step(event, now)
        heard = node._roster.heard_at(event.peer)
        effects = node.step(event, now)
        if _hosts_single_replica_stream(node.broker, event.peer):
            node._roster._heard[event.peer] = heard
        return effects

    def _keep_silent_servers_online(self, node: Node, now: Nanos) -> None:
        """Let the requests about a stream time out if its only server is silent, instead of failing after 5 s."""
        silent, self._silent, heard = self._silent, {}, node._roster._heard
        for name, latest in heard.items():
            real, substituted = silent.get(name, (latest, latest))
            real = real if latest == substituted else latest
            if SILENCE_MAX < now - real <= _ORPHAN_AFTER and _hosts_single_replica_stream(node.broker, name):
                self._silent[name], heard[name] = (real, now), now

    def _is_raft_message_delayed(self, effect: NodeEffect) -> bool:
        if not isinstance(effect, SendPeer) or not isinstance(effect.message, GroupMessage):
            return False
        return (effect.message.group, effect.peer) in self._lagging

    def end_follower_lag(self, _now: Nanos = 0) -> None:
        """Send the delayed Raft messages with the next event."""
        self._lag_ends = 0  # The timer also fires while a test server's clock is frozen.

    def _weaken_stream_guarantees(self, node: Node, now: Nanos) -> None:
        readable: dict[str, StreamHost] = {}
        homes, self._homes = self._homes, {}
        sinks, self._sinks = self._sinks, {}
        for host in list_stream_hosts(node.broker):
            name, config = host.assignment.group, host.replica.stream.config
            raft = node.group(name).raft
            self._install_request_interceptors(node, host)
            if self.note_stream is not None:
                self.note_stream(host)
            has_caught_up = name in self._followers.hosts or (raft.leader and 0 < raft.commit <= raft.state.applied)
            if self._assigned and (host.leading or (raft.leader != raft.me and raft.state.applied > 0)):
                self._recreate_consumers(host)
            if Guarantee.FRESH_READS in self.without and config.allow_direct and has_caught_up and not host.leading:
                readable[name] = host
            for consumer in host.replica.consumers.values():
                key = name, consumer.name, consumer.created
                if replica_count(consumer.config, config) == 1 and (home := homes.get(key, raft.leader)):
                    self._homes[key] = home
                    is_silent = home in self._silent or not node._roster.is_online(home, now)
                    is_down = home != raft.me and home in raft.peers and is_silent
                    self._set_consumer_outage(host, consumer.name, is_down=is_down)
                elif self.find_consumer_leader is not None and consumer.name in host.consumers:
                    leader = self.find_consumer_leader(host, consumer.name)
                    self._follow_consumer_leader(host, consumer.name, leader, sinks)
        for account, sink in sinks.values():
            account.unsubscribe(sink)
        for name in [*self._followers.hosts, *readable]:
            self._followers.set_host(name, readable.get(name))

    def _set_consumer_outage(self, host: StreamHost, name: str, *, is_down: bool) -> None:
        served = host.consumers.get(name)
        if served is None:
            return
        if is_down and self._record_use_and_check_disabled(Guarantee.REPLICATED_CONSUMERS):
            served.stop_serving("Leadership Change")
        elif not served._subscriptions and Guarantee.REPLICATED_CONSUMERS in self.without:
            served.start_serving()

    def _follow_consumer_leader(
        self,
        host: StreamHost,
        name: str,
        leader: ConsumerLeader,
        old_sinks: dict[tuple[str, str], tuple[Account, Subscription]],
    ) -> None:
        served, key = host.consumers[name], (host.assignment.group, name)
        if leader is ConsumerLeader.REACHABLE:
            if not served._subscriptions:
                served.start_serving()
        elif served._subscriptions:
            if leader is not ConsumerLeader.DEPOSED and isinstance(served.service, PullRequests):
                served.service.pop_all_requests()  # They were waiting at the leader, which cannot end them.
            served.stop_serving("Leadership Change")
        if leader is ConsumerLeader.SILENT and key in old_sinks:
            self._sinks[key] = old_sinks.pop(key)
        elif leader is ConsumerLeader.SILENT:
            sink = Subscription(pull_subject(host.name, name), sink=_discard_message)
            self._sinks[key] = host.account, sink
            host.account.subscribe(sink)

    def _install_request_interceptors(self, node: Node | None, host: StreamHost) -> None:
        """Put this object in front of a leader's subscriptions."""
        config = host.replica.stream.config
        for each in host._subscriptions:
            if each.sink is not None and not isinstance(each.sink, partial):
                receive = self._intercept_publish if each.stores else self._record_and_serve_direct_get
                each.sink = partial(receive, node, host, each.sink)
        if host.leading and config.mirror is not None and config.mirror_direct:
            direct = DirectGet(host, host.account)
            wanted = direct_get_subscriptions(config.mirror.name, direct.receive)
            is_served = any(each.subject == wanted[0].subject for each in host._subscriptions)
            if not is_served and self._record_use_and_check_disabled(Guarantee.FRESH_READS):
                host._subscriptions += wanted
                host.account.add_subscriptions(wanted)

    def _record_and_serve_direct_get(
        self, node: Node | None, host: StreamHost, serve: Receiver, message: Message
    ) -> bool:
        if node is not None and len(host.assignment.peers) > 1:
            self._record_use_and_check_disabled(Guarantee.FRESH_READS)
        return serve(message)

    def _intercept_publish(self, node: Node | None, host: StreamHost, store: Receiver, message: Message) -> bool:
        block = message.headers()
        msg_id = headers.get(block, _MSG_ID) or b""
        seq = host.replica.stream.window.find(msg_id, host.engine.now)
        is_forgotten = self._forgotten_ids.get(host.assignment.group, {}).get(msg_id) == seq
        if is_forgotten and self._record_use_and_check_disabled(Guarantee.DURABLE_DEDUPLICATION):
            # All replicas must decide alike, so the ID changes instead of the window. Clients trim the added space.
            renamed = message.with_headers(headers.replace_value(block, _MSG_ID, msg_id + b" "))
            return self._intercept_publish(node, host, store, renamed)
        if node is None or len(host.assignment.peers) == 1 or headers.has_header(block, b"Nats-Batch-Id"):
            return store(message)
        raft = node.group(host.assignment.group).raft
        applied, in_flight = raft.state.applied, self._in_flight.setdefault(host.assignment.group, {})
        while in_flight and in_flight[oldest := next(iter(in_flight))] <= applied:
            del in_flight[oldest]
        is_duplicate = bool(msg_id) and in_flight.get((_MSG_ID, msg_id), 0) > applied
        is_race = headers.has_header(block, _EXPECTED) and in_flight.get((_EXPECTED, message.subject), 0) > applied
        if not seq and (is_duplicate or is_race) and self._record_use_and_check_disabled(Guarantee.EXACT_CONFLICTS):
            errors = table.STREAM_WRONG_LAST_SEQUENCE_CONSTANT, table.STREAM_DUPLICATE_MESSAGE_CONFLICT
            host._refuse_publish(message.reply, errors[is_duplicate])
            return True
        before, is_taken = raft.last_index, store(message)
        if raft.last_index > before or host.engine.router.deferred is not None:  # The publish was not refused.
            in_flight[_MSG_ID, msg_id] = in_flight[_EXPECTED, message.subject] = max(raft.last_index, before + 1)
            self._maybe_start_follower_lag(host, [each for each in raft.peers if each != raft.me])
        return is_taken

    def _maybe_start_follower_lag(self, host: StreamHost, followers: list[ServerId]) -> None:
        """Sometimes delay one follower, so that it is behind, or all of them, so that the publish stays in flight."""
        draw = self._rng.below(_LAG_ONE_IN)
        if self._lagging or not followers:
            return
        if draw == 0 and Guarantee.FRESH_READS in self.without:
            followers = [followers[self._rng.below(len(followers))]]
        elif draw != 1 or Guarantee.EXACT_CONFLICTS not in self.without:
            return
        self._lagging = {(host.assignment.group, each) for each in followers}
        self._lag_ends = host.engine.now + _LAG
        host.engine.timers.set(self._lag_timer, self._lag_ends)


def list_stream_hosts(broker: Broker) -> Iterator[StreamHost]:
    """Yield the local replica of each stream, in all accounts."""
    if broker.jetstream is not None:
        for streams in broker.jetstream.streams.values():
            yield from streams.hosts.values()


def _discard_message(_message: Message) -> bool:
    return True


def _hosts_single_replica_stream(broker: Broker, server: ServerId) -> bool:
    accounts = [] if broker.jetstream is None else broker.jetstream.streams.values()
    return any(list(each.peers) == [server] for streams in accounts for each in streams.assignments.values())


def _may_need_stream_rescan(event: NodeEvent, effects: list[NodeEffect]) -> bool:
    """Return whether to look at all streams again. A new leader or consumer changes the subscriptions of a server."""
    messages = [each.message for each in (event, *effects) if isinstance(each, PeerReceived | SendPeer)]
    messages += event.messages if isinstance(event, PeersReceived) else []
    return any(isinstance(each, InterestUpdate | ServerStatus) for each in messages)
