"""Measures a run's behavioural coverage as a set of short strings, called features.

The fuzzer treats two runs as equivalent if they have the same coverage features. Coverage features are derived from
committed Raft entries and from the history, and collecting them does not affect the run. The most useful coverage
features record the order of events in a Raft group, such as the kind of log entry that follows a restart or a snapshot.
The coverage feature strings are stored in saved fuzzing corpora.
"""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, final

from refjs.core.cluster.groups.logs import META
from refjs.core.raft.messages import Entry, EntryKind
from refjs.core.replica.entries import ForConsumer, GroupCodec, Publishes
from refjs.core.replica.metadata_entries import MetadataCodec
from refjs.core.types.units import MILLISECOND, Nanos
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.histories.history import History
from sim.histories.records import (
    Completed,
    CutBack,
    Delivered,
    FloorSeen,
    Invoked,
    Mark,
    Marked,
    PullEnded,
    Record,
    Requested,
    Sized,
    StreamTerms,
    Summed,
)
from sim.plans.actions import Action, AddConsumer, AddStream, Send, Vary
from sim.scenarios.scenario import Cluster, Deploy
from sim.world.network import Network
from sim.world.setup import Setup
from sim.world.world import World

_SIGNIFICANT: Final = frozenset({Mark.LED, Mark.STARTED, Mark.KILLED, Mark.POWER_FAILED, Mark.WIPED, Mark.LEFT})
_NUMBERS: Final = re.compile(r"[\d.:]+|'[^']*'")
_EVERY_GROUP: Final = ""
_COINCIDES_NS: Final[Nanos] = 10 * MILLISECOND
"""The time after a commit within which an event is likely to find the entry unapplied or unsynced on some server."""
_NAMES: Final = frozenset({"name", "durable_name", "Nats-Expected-Stream"})


@final
@dataclass(slots=True)
class Features:
    """Collects the coverage features of one run."""

    _pairs: Counter[tuple[str, str, str]] = field(default_factory=Counter)
    """Counts how often one event followed another, for each kind of Raft group."""
    _before: dict[str, tuple[str, str]] = field(default_factory=dict)
    """The last two distinct events of each Raft group."""
    _events: dict[str, set[str]] = field(default_factory=dict)
    """The kinds of event that each Raft group went through, other than its first election and ordinary entries."""
    _committed: dict[str, tuple[Nanos, str]] = field(default_factory=dict)
    """The time and the kind of each Raft group's last committed entry."""
    _coincidences: set[str] = field(default_factory=set)
    _actions: tuple[Action, ...] = ()
    _terms: dict[str, StreamTerms] = field(default_factory=dict)
    _history: History | None = None
    _read: int = 0
    _codec: GroupCodec = field(default_factory=GroupCodec)

    def wrap_deploy_for_coverage(self, deploy: Deploy) -> Deploy:
        """Wrap a function that builds a cluster, so that coverage is collected from the cluster's committed entries."""

        def build(
            world: World, network: Network, history: History, setup: Setup, actions: tuple[Action, ...]
        ) -> Cluster:
            cluster = deploy(world, network, history, setup, actions)
            self._history, self._actions = history, actions
            if isinstance(cluster, JetStreamCluster):
                cluster.observer.on_commit.append(self._record_committed_entries)
            return cluster

        return build

    def collect_features(self, history: History) -> frozenset[str]:
        """Return the coverage features of the finished run."""
        self._add_features_from_new_records(history.records)
        transitions = {
            f"{kind}: {before} > {then}{_count_bucket_label(times)}"
            for (kind, before, then), times in self._pairs.items()
            if before
        }
        return frozenset(
            {
                *transitions,
                *self._derive_response_limit_features(history),
                *self._coincidences,
                *self._derive_option_event_features(),
            }
        )

    def _record_committed_entries(self, group: str, entries: Sequence[Entry]) -> None:
        """Record a group's committed entries, after processing the history records that preceded them."""
        assert self._history is not None
        self._add_features_from_new_records(self._history.records)
        for entry in entries:
            name = self._entry_type_name(group, entry)
            self._count_event_sequence(group, name)
            self._committed[group] = self._history.now, name

    def _add_features_from_new_records(self, records: Sequence[Record]) -> None:
        """Process the history records that were added since the last call."""
        for record in records[self._read :]:
            match record:
                case Marked() if record.mark in _SIGNIFICANT:
                    self._record_event(record.group, str(record.mark), record.at)
                case CutBack():
                    self._record_event(record.group, "cut back", record.at)
                case Summed(snapshot=True):
                    self._record_event(record.group, "restored", record.at)
                case Requested(stream=StreamTerms() as terms):
                    self._terms[record.target] = terms
                case _:
                    pass
        self._read = len(records)

    def _record_event(self, group: str, what: str, when: Nanos) -> None:
        if what != Mark.LED or group in self._before:
            self._events.setdefault(group, set()).add(what)
        for each in [group] if group else list(self._before):
            self._count_event_sequence(each, what)
            at, entry = self._committed.get(each, (0, ""))
            if entry and when - at < _COINCIDES_NS:
                self._coincidences.add(f"{what} just after {entry}")

    def _derive_option_event_features(self) -> Iterator[str]:
        """Yield a coverage feature for each pair of a stream option and an event that affected the stream."""
        for action in self._actions:
            if isinstance(action, AddStream | AddConsumer | Send | Vary):
                groups = [group for group in self._events if group == _EVERY_GROUP or f"/{action.stream}-" in group]
                events = {event for group in groups for event in self._events[group]}
                yield from (f"{option}, {event}" for option in _option_and_header_names(action) for event in events)

    def _count_event_sequence(self, group: str, what: str) -> None:
        earlier, before = self._before.get(group, ("", ""))
        kind = self._classify_group(group)
        self._pairs[kind, before, what] += 1
        if before != what:
            self._pairs[kind, f"{earlier} > {before}" if earlier else "", what] += 1
            self._before[group] = before, what

    def _classify_group(self, group: str) -> str:
        """Classify a Raft group as the meta group, or by the retention policy of its stream."""
        if group == META:
            return META
        return next((terms.retention for name, terms in self._terms.items() if name in group), "stream")

    def _entry_type_name(self, group: str, entry: Entry) -> str:
        """Return the type name of a log entry, in the plural if the entry refers to several sequences."""
        if entry.kind is not EntryKind.NORMAL:
            return str(entry.kind.name).lower()
        if group == META:
            return type(MetadataCodec().decode(entry.data)).__name__
        command = self._codec.decode(entry.data)
        if isinstance(command, ForConsumer):
            seqs: Sequence[int] = getattr(command.entry, "seqs", ())
            return type(command.entry).__name__ + ("s" if len(seqs) > 1 else "")
        return type(command).__name__ if not isinstance(command, Publishes) else "Publish"

    def _derive_response_limit_features(self, history: History) -> Iterator[str]:
        """Yield coverage features for the responses that clients received and the limits that streams reached."""
        counts: Counter[str] = Counter()
        publishes = {record.operation for record in history.of(Invoked)}
        for record in history.records:
            match record:
                case Completed():
                    kind = "publish" if record.operation in publishes else "request"
                    more = " as a duplicate" if record.duplicate else " again" if record.attempts > 1 else ""
                    counts[f"{kind}: {record.outcome}{more} {_NUMBERS.sub('', record.error)}"] += 1
                case Delivered():
                    counts[f"delivered {min(record.delivery, 6)} times"] += 1
                case PullEnded():
                    counts[f"pull over: {_NUMBERS.sub('', record.reason)}"] += 1
                case FloorSeen():
                    counts[
                        f"pending{_count_bucket_label(record.pending)}, waiting{_count_bucket_label(record.waiting)}"
                    ] += 1
                case Sized():
                    counts[self._describe_stream_size(record)] += 1
                case _:
                    pass
        yield from (f"{what}{_count_bucket_label(times)}" for what, times in counts.items())

    def _describe_stream_size(self, sized: Sized) -> str:
        """Describe a stream's limits, how full the stream is, and how many gaps its sequence numbers have."""
        terms = self._terms.get(sized.stream, StreamTerms())
        limits = [
            name for name in ("max_msgs", "max_bytes", "max_age", "max_msgs_per_subject") if _has_limit(terms, name)
        ]
        full = " full" if 0 < terms.max_msgs <= sized.messages else ""
        begun = " moved on" if sized.first_seq > 1 else ""
        gaps = f", gaps{_count_bucket_label(sized.deleted)}" if sized.deleted else ""
        held = _count_bucket_label(sized.messages)
        return f"{terms.retention} {terms.discard} {'+'.join(limits)}: holds{held}{full}{begun}{gaps}"


def _option_and_header_names(action: AddStream | AddConsumer | Send | Vary) -> set[str]:
    """Return the names of the options and headers that an action uses, with their values if these are text."""
    settings: list[Mapping[str, object]] = [action.config]
    if isinstance(action, Vary):
        settings += [*action.consumers, *action.headers]
    elif isinstance(action, Send):
        settings.append(action.headers)
    return {
        f"{name} {value}" if isinstance(value, str) and name not in _NAMES and "." not in value else name
        for each in settings
        for name, value in each.items()
    }


def _has_limit(terms: StreamTerms, name: str) -> bool:
    limit: int = getattr(terms, name)
    return limit > 0


def _count_bucket_label(times: int) -> str:
    """Return the bucket label for a count. The buckets are 0, 1, and successive powers of eight."""
    return f" {'0' if times == 0 else '1' if times == 1 else f'<{8 ** ((times.bit_length() + 2) // 3)}'}"
