"""The facts from which the rules find causes.

A test server supplies them from its own state (``recorded_facts``), and any other server through its API
(``refjs.explain.live``). Past events are ``Decision`` objects in a ``Record``, which a recorder or a listener writes.
"""

from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from functools import cached_property
from itertools import takewhile
from typing import Final, NamedTuple, final

from refjs.core.consumer.consumer import ack_wait_of, patterns_of
from refjs.core.subject.grammar import matches
from refjs.core.types.config import AckPolicy, ConsumerConfig, StreamConfig, StreamSource
from refjs.core.types.units import SECOND, Nanos, Seq
from refjs.explain_rules.record import ClientKey, Decision, Record, decisions_since_creation

RECENT_MAX: Final = 30
"""The number of a stream's newest sequences that the rules compare with each other."""
FIRST_ELECTION: Final = 10 * SECOND
"""A new stream or consumer has its first leader within this time."""


class UnseenError(Exception):
    """A fact is unavailable, for example because a permission is missing. The source has noted why."""


def collect_rule_findings(*rules: Callable[[], Iterable[Decision]]) -> list[Decision]:
    """Return the findings of all rules. A rule that needs an unavailable fact finds nothing."""
    found: list[Decision] = []
    for rule in rules:
        with suppress(UnseenError):
            found += rule()
    return found


class MessageFacts(NamedTuple):
    """A stored message. The rules compare payloads, but never quote them."""

    seq: Seq
    subject: bytes
    at: Nanos
    headers: bytes
    payload: bytes


class Contents(NamedTuple):
    """The counts and positions of a stream."""

    messages: int = 0
    size: int = 0
    first_seq: Seq = 0
    last_seq: Seq = 0
    first_at: Nanos = 0
    last_at: Nanos = 0


class Origin(NamedTuple):
    """A mirror or a source, with the description of its current error."""

    source: StreamSource
    error: str
    is_silent: bool
    """Whether the stream has never heard from this origin."""
    silent_for: Nanos = 0
    """The time since the last message or heartbeat from the origin."""
    lag: int = 0
    """The number of messages that the stream itself knows to be waiting at the origin."""
    position: Seq = 0
    """The origin's sequence of the last message that a source has stored, or 0 if the server does not report it."""
    still_for: Nanos = 0
    """The time for which the stream was watched without copying a waiting message."""


class OriginProbe(Enum):
    """The result of asking another domain for a stream."""

    UNKNOWN = auto()
    DOMAIN_UNREACHABLE = auto()
    STREAM_MISSING = auto()


class ClientCounts(NamedTuple):
    """What has become of the connections that were open at some time."""

    still_open: int
    closed: int


class SlowClient(NamedTuple):
    """A connection that the server closed, because its client did not read ``backlog`` bytes in time."""

    client: str
    closed_at: Nanos
    backlog: int
    subjects: tuple[str, ...]


class Replicas(NamedTuple):
    """The servers of a stream. All fields are empty on a standalone server."""

    peers: tuple[str, ...] = ()
    offline: tuple[str, ...] = ()
    leader: str = ""
    lagging: tuple[tuple[str, int], ...] = ()
    """The servers that answer but stayed behind between two samples, with the number of entries that they lack."""


class Subscription(NamedTuple):
    """A subscription of a client."""

    account: str
    client: str
    subject: bytes
    queue: bytes
    is_leaf_node: bool = False
    """Whether the subscription stands for a client or a stream behind a leaf node connection."""


class Unacked(NamedTuple):
    """The state of each message that a consumer has not finished. The API does not expose it."""

    deadlines: dict[Seq, Nanos]
    due: set[Seq]
    last_attempts: set[Seq]
    exhausted: list[Seq]
    awaits: Callable[[Seq], bool]


@final
@dataclass
class ConsumerFacts:
    """A consumer at the time ``seen_at``. A time of 0 means that the server reports none."""

    name: str
    config: ConsumerConfig
    created: Nanos
    seen_at: Nanos
    position: Seq
    """The highest stream sequence that the consumer has delivered or skipped."""
    deliveries: int
    delivered_at: Nanos
    acked_at: Nanos
    ack_floor: Seq
    acked_deliveries: int
    """The consumer sequence of the ack floor."""
    num_pending: int
    num_ack_pending: int
    num_redelivered: int
    has_reader: bool | None
    """Whether a pull request or a subscriber waits, or None if the consumer has no leader that could tell."""
    num_waiting: int = 0
    leader_changed_at: Nanos = 0
    is_stalled: bool | None = None
    """Whether a flow control request is unanswered, or None if the source cannot tell."""
    unacked: Unacked | None = None
    earlier: ConsumerFacts | None = None
    """An earlier sample of the same consumer, from which rates follow."""
    offline_reason: str = ""
    """The reason that the server states for not running the consumer."""
    waiting_since: Nanos = 0
    """The time of the first sample that had waiting messages, if the consumer has not advanced since."""
    _advanced_at: Nanos = 0

    def continue_from(self, earlier: ConsumerFacts) -> None:
        """Compare the consumer with an earlier sample, whose times outlast a restart or a new leader."""
        self.earlier, earlier.earlier = earlier, None
        has_advanced = (
            self.ack_floor > earlier.ack_floor
            or self.acked_at > earlier.acked_at
            or self.num_ack_pending < earlier.num_ack_pending
            or (self.position > earlier.position and not self.num_redelivered)
        )
        if has_advanced or not earlier.has_waiting_messages:
            self._advanced_at = max(self.advanced_at, earlier.seen_at)
        else:
            self._advanced_at, self.waiting_since = earlier.advanced_at, earlier.waiting_since or earlier.seen_at

    @property
    def advanced_at(self) -> Nanos:
        """The time of the last ack, first delivery or change of leader, or of the creation."""
        first_delivery = 0 if self.num_redelivered else self.delivered_at
        return self._advanced_at or max(self.created, self.acked_at, first_delivery, self.leader_changed_at)

    @property
    def longest_ack_wait(self) -> Nanos:
        """The ack wait of any delivery, including the ``backoff`` values."""
        return max([self.ack_wait, *self.config.backoff])

    @property
    def has_waiting_messages(self) -> bool:
        """Whether messages await a delivery or keep coming again, as opposed to being held by a client."""
        is_held = self.seen_at - self.delivered_at > self.longest_ack_wait + SECOND
        is_unfinished = not self.has_reader if is_held else bool(self.num_redelivered)
        return self.num_pending > 0 or (self.num_ack_pending > 0 and is_unfinished)

    @cached_property
    def filters(self) -> list[bytes]:
        """The filter subjects. An empty list matches all subjects."""
        return patterns_of(self.config)

    @property
    def ack_wait(self) -> Nanos:
        """The ack wait of a first delivery, or 0 if the consumer expects no acks."""
        return ack_wait_of(self.config, 1) if self.config.ack_policy in (AckPolicy.EXPLICIT, AckPolicy.ALL) else 0

    @property
    def idle_for(self) -> Nanos:
        """The time since the last delivery, ack or change of leader, or since the creation."""
        return self.seen_at - max(self.created, self.delivered_at, self.acked_at, self.leader_changed_at)

    def filter_matches_subject(self, subject: bytes) -> bool:
        """Return whether ``subject`` matches the consumer's filter."""
        return not self.filters or any(matches(each, subject) for each in self.filters)


@dataclass(eq=False)
class StreamFacts(ABC):
    """A stream. Its methods read more on demand, and may raise ``UnseenError``."""

    account: str
    config: StreamConfig
    created: Nanos
    contents: Contents
    origins: list[Origin]
    replicas: Replicas
    outage: list[Decision]
    is_readable: bool
    """Whether a server that holds the stream has answered. Otherwise, ``contents`` means nothing."""

    @cached_property
    def consumers(self) -> dict[str, ConsumerFacts]:
        """The consumers, by name."""
        return {each.name: each for each in self.list_consumers()}

    @cached_property
    def newest_messages(self) -> list[MessageFacts]:
        """The messages at the newest sequences, oldest first."""
        first, last = self.contents.first_seq, self.contents.last_seq
        seqs = range(max(first, last - RECENT_MAX + 1, 1), last + 1)
        return [message for seq in seqs if (message := self.get_message(seq)) is not None]

    @abstractmethod
    def list_consumers(self) -> list[ConsumerFacts]:
        """Read the consumers."""

    @abstractmethod
    def message_counts_by_subject(self) -> dict[bytes, int]:
        """Return the number of stored messages on each subject."""

    @abstractmethod
    def get_message(self, seq: Seq) -> MessageFacts | None:
        """Return the message at ``seq``."""

    @abstractmethod
    def find_next_matching_message(self, filters: list[bytes], seq: Seq) -> MessageFacts | None:
        """Return the first message at or after ``seq`` that matches a filter. No filter matches all subjects."""

    @abstractmethod
    def find_last_on_subject(self, subject: bytes) -> MessageFacts | None:
        """Return the newest message on ``subject``."""


class Facts(ABC):
    """What is known about a server or a cluster. Each instance serves one question, because it caches what it reads."""

    record: Record
    max_payload: int
    is_recorded: bool
    """Whether the record comes from the server itself. Only then does a missing entry show that nothing happened."""

    @abstractmethod
    def now(self) -> Nanos:
        """Return the time on the server's clock."""

    @abstractmethod
    def jetstream_accounts(self) -> list[str]:
        """Return the visible accounts that have JetStream."""

    @abstractmethod
    def list_streams(self, account: str) -> list[StreamFacts]:
        """Return the streams of an account, sorted by name."""

    @abstractmethod
    def stream(self, account: str, name: str) -> StreamFacts | None:
        """Return a stream, or None if it does not exist."""

    @abstractmethod
    def list_subscriptions(self) -> list[Subscription]:
        """Return the subscriptions of clients, as far as they are visible."""

    @abstractmethod
    def server_conditions(self) -> list[Decision]:
        """Return the conditions of the servers or of the account that affect every stream."""

    @abstractmethod
    def format_command_start(self, account: str) -> str:
        """Return the start of a ``nats`` command that reaches an account of this server, or an empty string."""

    def has_lost_jetstream(self) -> bool:
        """Return whether JetStream runs on no server."""
        return False

    domain = ""
    """The JetStream domain that is examined."""

    api_level = 0
    """The level of the JetStream API, which decides what a command can do, or 0 if it is unknown."""

    def sample_progress(self, _streams: list[StreamFacts]) -> None:
        """Read the consumers of several streams at once, and look again at whatever has not shown progress."""
        return

    def note_missing_evidence(self, _what: str, _why: str) -> None:
        """Note that a rule can show neither progress nor a problem, which makes the examination incomplete."""
        return

    def list_losses(self) -> list[Decision]:
        """Return the streams, messages and consumers that an earlier examination saw, and that a restart has lost."""
        return []

    def list_slow_clients(self) -> list[SlowClient]:
        """Return the connections that were closed as slow consumers."""
        return []

    def find_next_in_external_origin(self, _source: StreamSource, _seq: Seq) -> MessageFacts | None:
        """Return the first message at or after ``seq`` that a stream in another account or domain has for a source."""
        raise UnseenError

    def explain_silent_servers(self) -> Decision | None:
        """Return the finding that servers do not answer. A test server reports the injected fault instead."""
        return None

    def probe_origin(self, _api: str, _name: str) -> OriginProbe:
        """Ask the JetStream API with the prefix ``api`` for a stream."""
        return OriginProbe.UNKNOWN

    def count_clients_at(self, _time: Nanos) -> ClientCounts | None:
        """Count the subscribers that were connected at a time, or return None if they are not all visible."""
        return None

    def can_see_all_subscriptions(self) -> bool:
        """Return whether ``list_subscriptions`` is complete for the examined domain."""
        return True

    def may_publish(self, _subject: bytes) -> bool:
        """Return false if the login of the examination is known to lack the permission to publish on a subject."""
        return True

    def is_connection_closed(self, _connection: ClientKey | None) -> bool:
        """Return whether a connection is known to have closed."""
        return False

    def streams_for_subject(self, account: str, subject: bytes) -> list[StreamFacts]:
        """Return the streams that capture ``subject``."""
        streams = self.list_streams(account)
        return [each for each in streams if any(matches(own.encode(), subject) for own in each.config.subjects)]

    def find_subscriptions(self, account: str, subject: bytes) -> list[Subscription]:
        """Return the subscriptions that match ``subject``."""
        tokens = tuple(subject.split(b"."))
        near = [
            each for size in range(len(tokens), -1, -1) for each in self._subscriptions_by_prefix.get(tokens[:size], ())
        ]
        return [each for each in near if each.account == account and matches(each.subject, subject)]

    @cached_property
    def _subscriptions_by_prefix(self) -> dict[tuple[bytes, ...], list[Subscription]]:
        """The subscriptions, by the tokens before their first wildcard."""
        found = defaultdict(list)
        for each in self.list_subscriptions():
            found[tuple(takewhile(lambda token: token not in (b"*", b">"), each.subject.split(b".")))].append(each)
        return found

    def stream_history(self, stream: StreamFacts) -> list[Decision]:
        """Return the events of a stream and its consumers, without those of an earlier stream of the same name."""
        return self._events_by_stream_and_consumer[stream.account, stream.config.name, None]

    def consumer_history(self, stream: StreamFacts, name: str) -> list[Decision]:
        """Return the events of a consumer, and those of earlier consumers of the same name."""
        return self._events_by_stream_and_consumer[stream.account, stream.config.name, name]

    @cached_property
    def _events_by_stream_and_consumer(self) -> defaultdict[tuple[str, str, str | None], list[Decision]]:
        found: defaultdict[tuple[str, str, str | None], list[Decision]] = defaultdict(list)
        for each in self.record.select_decisions(lambda each: bool(each.stream)):
            found[each.account, each.stream, None].append(each)
            found[each.account, each.stream, each.consumer].append(each)
        found.update({key: decisions_since_creation(past) for key, past in found.items() if key[2] is None})
        return found
