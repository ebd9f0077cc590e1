"""Defines the ``Server`` class, which combines several streams with one clock and one set of subscriptions."""

from collections.abc import Mapping
from dataclasses import replace

from refjs.reference import stream_validation
from refjs.reference.config import StreamConfig
from refjs.reference.copying import Copier
from refjs.reference.errors import STREAM_NOT_FOUND, ApiError
from refjs.reference.jetstream import JetStream
from refjs.reference.message import Message
from refjs.reference.pubsub import PubSub, Subscription
from refjs.reference.stream import PubAck
from refjs.reference.subjects import overlap


class Server:
    """A model of a standalone server with one account.

    Each stream is a ``JetStream``, whose methods work as usual. Streams must be updated, and time must be advanced,
    through the ``Server``.
    """

    def __init__(self, now: int = 0) -> None:
        self.now = now
        self.streams: dict[str, JetStream] = {}
        self.pubsub = PubSub()
        self.copiers: dict[tuple[JetStream, str], Copier] = {}
        """The copier of each mirror and source. A removed source keeps its position (STR-UPD-011)."""
        self._created = 0
        self._is_copying_deferred = False

    # -- streams ------------------------------------------------------------------------------------------------

    def add_stream(self, config: StreamConfig) -> JetStream | ApiError:
        """Create a stream, or return the existing one if it has the same settings (STR-CRT-001, STR-CRT-003)."""
        config, known = self._fill_defaults(config), self.streams.get(config.name)
        if error := stream_validation.check_new_stream(config, self._other_stream_configs(config)):
            return error
        if known:  # STR-CRT-004
            is_same = stream_validation.is_same(known.stream.config, config)
            return known if is_same else ApiError(10058, "stream name already in use with a different configuration")
        if error := stream_validation.check_mirror_filter(config) or self._check_subject_overlap(config):
            return error
        js = self.streams[config.name] = JetStream(config, self.now)
        self._created += 1
        js.pubsub, js.identity, js.on_change = self.pubsub, f"{self._created:08}", self._update_mirrors_and_sources
        self._update_mirrors_and_sources()
        return js

    def update_stream(self, config: StreamConfig) -> ApiError | None:
        """Replace the settings of the stream that ``config`` names (STR-UPD-001)."""
        config, js = self._fill_defaults(config), self.streams.get(config.name)
        if error := stream_validation.check_stream(config, self._other_stream_configs(config)):
            return error
        if js is None:
            return STREAM_NOT_FOUND
        return js.check_update(config) or self._check_subject_overlap(config) or js.update_stream(config)

    def delete_stream(self, name: str) -> ApiError | None:
        """Delete a stream with its messages and consumers (STR-DEL-001, STR-DEL-002, STR-DEL-003)."""
        js = self.streams.pop(name, None)
        if js is None:
            return STREAM_NOT_FOUND
        js.on_change = lambda: None
        for consumer in list(js.queues):
            js.queues.pop(consumer).end_all("409 Consumer Deleted")
        self._update_mirrors_and_sources()
        return None

    def stream_names(self, subject: str = "") -> list[str]:
        """Return the sorted names of all streams, or of those whose subjects overlap ``subject`` (STR-INF-012)."""
        configs = [js.stream.config for js in self.streams.values()]
        return sorted(c.name for c in configs if not subject or any(overlap(subject, each) for each in c.subjects))

    def _fill_defaults(self, config: StreamConfig) -> StreamConfig:
        """Set the default subject (STR-CRT-006), and take ``mirror_direct`` from the origin (STR-CFG-025)."""
        if config.mirror and (origin := self.streams.get(config.mirror.name)):
            return replace(config, mirror_direct=origin.stream.config.allow_direct)
        return config if config.subjects or config.origins() else replace(config, subjects=(config.name,))

    def _other_stream_configs(self, config: StreamConfig) -> dict[str, StreamConfig]:
        return {name: js.stream.config for name, js in self.streams.items() if name != config.name}

    def _check_subject_overlap(self, config: StreamConfig) -> ApiError | None:
        """Make sure that at most one stream captures each subject (STR-CRT-005)."""
        if any(name != config.name for subject in config.subjects for name in self.stream_names(subject)):
            return ApiError(10065, "subjects overlap with an existing stream")
        return None

    # -- publishing and subscribing -----------------------------------------------------------------------------

    def publish(
        self, subject: str, payload: bytes = b"", headers: Mapping[str, str] | None = None
    ) -> PubAck | ApiError | None:
        """Publish to the subscribers and to the stream that captures ``subject`` (STR-PUB-001, STR-UPD-006).

        The result is None if no stream captures the subject (STR-PUB-003). A mirror has no subjects (STR-MIR-005).
        """
        self.pubsub.send(subject, Message(0, self.now, subject, payload, tuple((headers or {}).items())))
        names = self.stream_names(subject)
        return self.streams[names[0]].publish(subject, payload, headers) if names else None

    def subscribe(self, subject: str, queue: str = "") -> Subscription:
        """Subscribe to a subject, which starts the push consumers that deliver to it."""
        self.pubsub.subscriptions.append(subscription := Subscription(subject, queue))
        self._propagate_changes()
        return subscription

    def unsubscribe(self, subscription: Subscription) -> None:
        """End a subscription."""
        self.pubsub.subscriptions.remove(subscription)
        self._propagate_changes()

    def _propagate_changes(self) -> None:
        for js in self.streams.values():
            js.propagate()

    # -- mirrors and sources ------------------------------------------------------------------------------------

    def _update_mirrors_and_sources(self) -> None:
        """Bring every mirror and source up to date. An update that removes a mirror stops it (STR-MIR-011)."""
        if self._is_copying_deferred:  # Storing a copy changes a stream, which calls this method again.
            return
        self._is_copying_deferred = True
        wanted = {(js, each.describe()): each for js in self.streams.values() for each in js.stream.config.sources}
        wanted |= {(js, ""): js.stream.config.mirror for js in self.streams.values() if js.stream.config.mirror}
        for key, copier in self.copiers.items():
            if key not in wanted:
                copier.switch_origin_stream(None)
        for (js, name), source in wanted.items():
            copier = self.copiers.setdefault((js, name), Copier(source, js))
            copier.update_source(source)
            copier.switch_origin_stream(self.streams.get(source.name))
        while any(copier.copy_backlog() for copier in self.copiers.values()):
            pass
        self._is_copying_deferred = False

    # -- time and restarts --------------------------------------------------------------------------------------

    def advance(self, duration: int) -> None:
        """Move the clock forward by ``duration`` nanoseconds, and fire each timer at its deadline."""
        if duration < 0:
            raise ValueError("the duration must not be negative")
        end = self.now + duration
        while self.now < end:
            self._set_clock(min(self.next_deadline() or end, end))
            self._is_copying_deferred = True  # A copy takes time, so all timers of this instant fire before it arrives.
            for js in self.streams.values():
                js.fire_timers()
            self._is_copying_deferred = False
            self._update_mirrors_and_sources()

    def next_deadline(self) -> int | None:
        """Return the time at which the next timer fires, or None if no timer is running."""
        return min(filter(None, (js.next_deadline() for js in self.streams.values())), default=None)

    def restart(self, downtime: int = 0) -> None:
        """Shut the server down and start it again. Memory streams are lost (STR-SEQ-004).

        The clients subscribe again after the server has started.
        """
        subscriptions, self.pubsub.subscriptions = self.pubsub.subscriptions, []
        for js in self.streams.values():
            for queue in js.queues.values():
                queue.end_all("409 Server Shutdown")  # CON-PUL-021
        self.streams = {name: js for name, js in self.streams.items() if js.stream.config.storage == "file"}
        self._set_clock(self.now + downtime)
        for copier in self.copiers.values():
            copier.recover_after_restart()
        for js in self.streams.values():
            js.recover()
        self.pubsub.subscriptions = subscriptions
        self._propagate_changes()

    def _set_clock(self, now: int) -> None:
        self.now = now
        for js in self.streams.values():
            js.now = now
