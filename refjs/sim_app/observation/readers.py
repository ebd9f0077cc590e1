"""Follows an application's pull consumers and watchers, and measures how long each leaves the servers' data unread."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Any, Final, final

from refjs.control.traffic import Traffic as Seen
from refjs.core.api_json.delivery_requests import decode_pull_request
from refjs.core.broker.broker import Broker
from refjs.core.cluster.weakening import list_stream_hosts
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.stream.search import find_next_message
from refjs.core.subject.grammar import matches
from refjs.core.types.message import Message
from refjs.core.types.steps import finish
from refjs.core.types.units import SECOND, Nanos, Seq, Subject
from refjs.core.wire import headers
from refjs.explain_rules.ack_mistakes import AckSubject
from refjs.explain_rules.phrases import printable
from refjs.sim_app.observation.stalls import Conduct, Role, Silence

_LOOK_EVERY: Final = SECOND // 2
_KEYS: Final = b"$KV."
_REMOVALS: Final = {b"DEL": "deletion", b"PURGE": "purge"}


def name_key_removal(subject: Subject, block: bytes) -> str:
    """Return ``deletion``, ``purge`` or ``expiry`` for a message that removes a key, or else an empty string."""
    if not subject.startswith(_KEYS):
        return ""
    reason = headers.get(block, b"Nats-Marker-Reason")
    marked = "" if reason is None else {b"MaxAge": "expiry", b"Purge": "purge"}.get(reason, "deletion")
    return marked or _REMOVALS.get(headers.get(block, b"KV-Operation") or b"", "")


@final
@dataclass(slots=True)
class _Reader:
    """A pull consumer, or a watcher, which is a push consumer without acks."""

    role: Role
    stream: str
    inbox: Subject
    began_at: Nanos
    active_at: Nanos
    """The time of its last message. A pull request counts until it expires, so this time can lie ahead."""
    consumer: str = ""
    filters: tuple[Subject, ...] = ()
    """The subjects of a watcher."""
    start_seq: Seq | None = None
    """The first message that a watcher wants, if that is known."""
    behind_since: Nanos | None = None
    silence: Silence | None = None
    longest: Nanos = 0

    @property
    def name(self) -> str:
        return self.consumer if self.role is Role.CONSUMER else b" ".join(self.filters).decode(errors="replace")

    def record_activity(self, until: Nanos) -> None:
        self.active_at, self.silence = max(self.active_at, until), None

    def is_subscribed(self, subjects: set[Subject]) -> bool:
        parent = self.inbox.rpartition(b".")[0]
        return not subjects.isdisjoint((self.inbox, parent + b".*", parent + b".>"))

    def measure_silence(self, now: Nanos, lack: Silence | None, calm_since: Nanos) -> None:
        if lack is None:
            self.behind_since = None
            return
        self.behind_since = now if self.behind_since is None else self.behind_since
        self.silence = lack._replace(lasting=now - max(self.behind_since, self.active_at, calm_since))
        self.longest = max(self.longest, self.silence.lasting)

    def describe_stopped_pulls(self) -> Silence:
        name = f"consumer {printable(self.consumer)} of stream {printable(self.stream)}"
        return Silence(f"{name} stopped pulling, although messages were waiting", could_be_done=True)


@final
@dataclass(slots=True)
class _Value:
    """The last value of a key that the application has written or received."""

    seq: Seq
    used_at: Nanos
    is_being_removed: bool = False


@final
class Readers:
    """The readers of one run. Their traffic says what they have received, and the servers say what they lack."""

    def __init__(self) -> None:
        self._all: list[_Reader] = []
        self._consumers: dict[tuple[str, str], _Reader] = {}
        self._watchers: dict[Subject, _Reader] = {}
        self._received = defaultdict[tuple[str, str], set[Seq]](set)
        self._last_received: dict[tuple[str, str], tuple[Seq, Nanos]] = {}
        self._values = defaultdict[str, dict[Subject, _Value]](dict)
        self._progress = Counter[tuple[Role, str]]()
        self._next_look: Nanos = 0

    # -- the application's traffic ------------------------------------------------------------------------------

    def record_request(self, now: Nanos, seen: Seen, message: Message, body: dict[str, Any]) -> None:
        """Record a message from the application. ``body`` is the JSON object of an API request."""
        key = seen.stream, seen.consumer
        if seen.kind == "pull":
            if key not in self._consumers:
                self._consumers[key] = _Reader(Role.CONSUMER, seen.stream, b"", now, now, seen.consumer)
                self._all.append(self._consumers[key])
            self._consumers[key].inbox = message.reply
            self._consumers[key].record_activity(now + decode_pull_request(message.payload()).expires)
        elif seen.kind == "ack" and key in self._consumers:
            self._consumers[key].record_activity(now)
        elif seen.kind == "publish":
            for value in filter(None, (each.get(message.subject) for each in self._values.values())):
                value.used_at = now
                value.is_being_removed |= bool(name_key_removal(message.subject, message.headers()))
        elif seen.kind == "api":
            self._record_api_request(now, seen, body)

    def _record_api_request(self, now: Nanos, seen: Seen, body: dict[str, Any]) -> None:
        verb = seen.subject.partition(b".API.")[2]
        if verb.startswith((b"STREAM.DELETE.", b"CONSUMER.DELETE.")):
            self._forget_readers(seen.stream, seen.consumer)
        if verb.startswith((b"STREAM.DELETE.", b"STREAM.PURGE.", b"STREAM.MSG.DELETE.")):
            self._values.pop(seen.stream, None)
        _, prefix, key = verb.partition(_KEYS)
        read = str(body["last_by_subj"]).encode(errors="replace") if "last_by_subj" in body else prefix + key
        if value := self._values.get(seen.stream, {}).get(read):
            value.used_at = now
        if isinstance(config := body.get("config"), dict) and (watcher := self._find_watcher(now, seen.stream, config)):
            start = config.get("opt_start_seq")
            watcher.start_seq = start if isinstance(start, int) and start > 0 else watcher.start_seq

    def _forget_readers(self, stream: str, consumer: str) -> None:
        """Stop following a deleted consumer, or all consumers of a deleted stream. Their names may be used again."""
        known: dict[Any, Any]
        for known in (self._consumers, self._received, self._last_received):
            for key in [each for each in known if each[0] == stream and consumer in ("", each[1])]:
                del known[key]
        for inbox, watcher in list(self._watchers.items()):
            if watcher.stream == stream and consumer in ("", watcher.consumer):
                del self._watchers[inbox]

    def _find_watcher(self, now: Nanos, stream: str, config: dict[str, Any]) -> _Reader | None:
        """Return the watcher that a consumer's configuration describes, and add it if it is new."""
        inbox = str(config.get("deliver_subject") or "").encode(errors="replace")
        if not inbox or config.get("ack_policy") != "none" or config.get("deliver_group"):
            return None
        if inbox not in self._watchers:
            named = config.get("filter_subjects") or [config.get("filter_subject") or ">"]
            filters = tuple(str(each).encode(errors="replace") for each in (named if isinstance(named, list) else ()))
            self._watchers[inbox] = _Reader(Role.WATCHER, stream, inbox, now, now, str(config.get("name", "")), filters)
            self._all.append(self._watchers[inbox])
        return self._watchers[inbox]

    def record_response(self, now: Nanos, request: Message, response: dict[str, Any]) -> None:
        """Record the JSON response to a request of the application."""
        match response:
            case {"stream": str(stream), "seq": int(seq)} if seq and request.subject.startswith(_KEYS):
                is_value = self._record_key(now, stream, request.subject, seq, request.headers())
                self._progress[Role.WATCHER, stream] += is_value
            case {"error": {"code": 400}}:  # The application knows that its condition did not hold.
                for value in filter(None, (each.get(request.subject) for each in self._values.values())):
                    value.is_being_removed = False
            case {"stream_name": str(stream), "config": dict(config), "delivered": {"stream_seq": int(seq)}}:
                if b".CREATE." in request.subject and (watcher := self._find_watcher(now, stream, config)):
                    watcher.consumer, watcher.start_seq = str(response.get("name")), seq + 1
            case _:
                pass

    def record_delivery(self, now: Nanos, ack: AckSubject, subject: Subject, block: bytes) -> None:
        """Record a consumer's message that has reached the application."""
        key = ack.stream, ack.consumer
        self._last_received[key] = max(ack.seq, self._last_received.get(key, (0, 0))[0]), now
        if key in self._consumers:
            self._consumers[key].record_activity(now)
            self._progress[Role.CONSUMER, ack.stream] += ack.seq not in self._received[key]
            self._received[key].add(ack.seq)
        if subject.startswith(_KEYS):
            self._record_key(now, ack.stream, subject, ack.seq, block)

    def _record_key(self, now: Nanos, stream: str, subject: Subject, seq: Seq, block: bytes) -> bool:
        """Record a revision of a key, and return whether it is a value."""
        values, is_value = self._values[stream], not name_key_removal(subject, block)
        if subject not in values or values[subject].seq < seq:
            values[subject] = _Value(seq, now)
            if not is_value:
                del values[subject]
        return is_value

    # -- the servers' state -------------------------------------------------------------------------------------

    def is_look_due(self, now: Nanos) -> bool:
        """Return whether it is time to compare the readers with the servers."""
        return now >= self._next_look and bool(self._all)

    def compare_with_servers(self, now: Nanos, brokers: Iterable[Broker], calm_since: Nanos) -> None:
        """Measure the silence of each reader that lacks something. The time before ``calm_since`` does not count."""
        self._next_look, brokers = now + _LOOK_EVERY, list(brokers)
        hosts = {host.name: host for each in brokers for host in list_stream_hosts(each) if host.leading}
        connections = [one for each in brokers for one in each.engine.router.connections.values()]
        subscribed = {each.subject for connection in connections for each in connection.subs.values()}
        watched: set[Subject] = set()
        for reader in (*self._consumers.values(), *self._watchers.values()):
            host, lack = hosts.get(reader.stream), None
            if host is not None and reader.is_subscribed(subscribed):
                is_consumer = reader.role is Role.CONSUMER
                lack = self._check_consumer(reader, host) if is_consumer else self._check_watcher(reader, host, watched)
            reader.measure_silence(now, lack, calm_since)
        for stream in self._values.keys() & hosts.keys():  # A later watcher cannot miss a key that is gone already.
            kept, values = hosts[stream].replica.stream.store.subjects, self._values[stream]
            self._values[stream] = {key: each for key, each in values.items() if key in watched or kept.get(key)}

    def compare_with_reports(
        self, now: Nanos, unserved: Collection[tuple[str, str]], subscribed: set[Subject], calm_since: Nanos
    ) -> None:
        """Do the same for servers that are known only from their consumer info, which cannot tell what a watcher lacks.

        ``unserved`` has the stream and the name of each consumer that has new messages, but no pull request.
        """
        self._next_look = now + _LOOK_EVERY
        for key, reader in self._consumers.items():
            is_behind = key in unserved and reader.is_subscribed(subscribed)
            reader.measure_silence(now, reader.describe_stopped_pulls() if is_behind else None, calm_since)

    def _check_consumer(self, reader: _Reader, stream: StreamHost) -> Silence | None:
        if (host := stream.consumers.get(reader.consumer)) is None:
            return None
        consumer, received = host.consumer, self._received[reader.stream, reader.consumer]
        waiting = consumer.num_pending + sum(each not in received for each in consumer.unacked_seqs())
        if not waiting or host.service.active() or consumer.is_paused(host.engine.now):
            return None
        return reader.describe_stopped_pulls()

    def _check_watcher(self, reader: _Reader, stream: StreamHost, watched: set[Subject]) -> Silence | None:
        for host in stream.consumers.values():  # The response with the consumer's name may have been lost.
            if host.consumer.config.deliver_subject.encode() == reader.inbox:
                reader.consumer = host.name
        last_seq, last_at = self._last_received.get((reader.stream, reader.consumer), (0, 0))
        if last_at > reader.active_at:
            reader.record_activity(last_at)
        name, data = f"the watcher of {printable(reader.name)}", stream.replica.stream
        if reader.start_seq is not None or last_seq:
            next_seq = max(reader.start_seq or 0, last_seq + 1)
            if finish(find_next_message(data.store, list(reader.filters), next_seq)) is not None:
                return Silence(f"{name} stopped receiving updates", could_be_done=False)
        silences = []
        for key, value in self._values.get(reader.stream, {}).items():
            if any(matches(each, key) for each in reader.filters):
                watched.add(key)
                stored = data.last_message_on_subject(key)
                if stored is None or (value.is_being_removed and stored.seq == value.seq):
                    if value.used_at > reader.active_at:  # An application that polls the key does not wait.
                        reader.record_activity(value.used_at)
                    why = "which expired without a notification" if stored is None else "whose deletion was lost"
                    silences.append(Silence(f"{name} kept waiting for {printable(key)}, {why}", could_be_done=True))
        return next(iter(silences), None)

    def list_conduct(self) -> list[Conduct]:
        """Return what each reader has done. A reader whose work a later one has taken over is not silent."""
        newest = {(each.role, each.stream, each.filters): each for each in self._all}
        conduct = []
        for each in self._all:
            successor = newest[each.role, each.stream, each.filters]
            silence = None if successor.began_at > each.active_at else each.silence
            progress = self._progress[each.role, each.stream]
            conduct.append(Conduct(each.role, each.stream, each.name, progress, each.longest, silence))
        return conduct
