"""The recorder, which attaches an observer to each server and holds the record that the observers write."""

from collections.abc import Callable
from typing import final

from refjs.core.broker.broker import Broker
from refjs.core.consumer.consumer import Consumer
from refjs.core.engine.connection import Connection
from refjs.core.engine.observer import Change
from refjs.core.types.message import Message
from refjs.core.types.units import Nanos
from refjs.core.wire.operations import Operation
from refjs.explain_rules.client_log import ClientLog
from refjs.explain_rules.phrases import backtick, join_first_few
from refjs.explain_rules.record import Decision, Record
from refjs.explain_rules.servers import Servers
from refjs.explain_rules.stream_log import StreamLog


@final
class Recorder:
    """Records the decisions of one standalone server, or of the servers of one cluster.

    ``clock`` returns the servers' current time. A broker knows only the time of its last event. ``list_urls`` returns
    the URLs of the servers. Without one, no command is suggested, because it could reach another server.
    """

    def __init__(self, clock: Callable[[], Nanos], list_urls: Callable[[], list[str]] = list) -> None:
        self.list_urls = list_urls
        self.record = Record()
        self.servers = Servers(clock)
        self.streams = StreamLog(self.record)
        self._started: list[str] = []

    def attach_broker(self, broker: Broker) -> None:
        """Observe ``broker`` from now on. Call this method again with the new broker after a server restarts."""
        name = broker.options.server_name
        if name in self._started:
            self.record.add(Decision("restarted", f"Server {backtick(name)} restarted.", at=broker.engine.now))
        self._started.append(name)
        self.servers.running[name] = len(self._started), broker
        observer = _ServerObserver(self, broker, len(self._started))
        broker.engine.router.observer, broker.engine.on_entry_applied = observer, observer.on_entry_applied

    def detach_broker(self, name: str) -> None:
        """Stop reading the state of the server ``name``, because it has stopped. Its record is kept."""
        self.servers.running.pop(name, None)

    def record_power_failure(self, names: list[str]) -> None:
        """Record that the servers ``names`` have lost everything that they wrote after their last fsync."""
        said = (
            f"A power failure of {join_first_few(map(backtick, names))} discarded all data written since the last "
            "fsync."
        )
        change = "Set `sync_interval: always` on nats-server, or keep replicas on servers that do not fail together."
        self.record.add(Decision("power_failure", said, "STR-SEQ-004", change, self.servers.now()))

    def warnings(self) -> list[Decision]:
        """Return the mistakes that clients have made, with the most recent one last."""
        return list(self.record.warnings.values())


@final
class _ServerObserver:
    """The ``refjs.core.engine.observer.Observer`` of one server."""

    def __init__(self, recorder: Recorder, broker: Broker, start: int) -> None:
        self._engine = broker.engine
        self._record, self._streams = recorder.record, recorder.streams
        self._clients = ClientLog(recorder.record, recorder.servers, broker.engine, start)

    def on_client_operation(self, connection: Connection, operation: Operation) -> None:
        self._clients.on_client_operation(connection, operation)

    def delivered(self, connection: Connection, message: Message) -> None:
        self._clients.record_delivery(connection, message)

    def on_message_without_receiver(self, connection: Connection, message: Message) -> None:
        self._clients.on_message_without_receiver(connection, message)

    def error(self, connection: Connection, text: str) -> None:
        self._clients.error(connection, text)

    def on_connection_closed(self, connection: Connection, reason: str) -> None:
        self._clients.on_connection_closed(connection, reason)

    def on_entry_applied(self, change: Change) -> None:
        # ``leader_since`` cannot serve here, because a test cluster runs Raft on another clock.
        view, name = self._engine.cluster_view, self._engine.options.server_name
        if not view.is_standalone and view.leader_of(change.assignment) == name:
            self._record.note_leader(change.assignment.group, name, self._engine.now)
        self._streams.record_applied_entry(
            change, self._engine.now, is_replicated=not self._engine.cluster_view.is_standalone
        )

    def on_consumer_inactive(self, account: str, stream: str, consumer: Consumer) -> None:
        self._streams.mark_inactive_consumer(account, stream, consumer, self._engine.now)
