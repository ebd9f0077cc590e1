"""The NATS client of a user's SimPy process. It has the workbench's requests, and each one returns an event."""

from collections.abc import Callable, Mapping
from random import Random
from typing import Final, final

import msgspec
import simpy

from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import headers
from refjs.core.wire.client import MsgReceived
from refjs.support.durations import Duration, nanoseconds
from sim.clients.application import API_TIMEOUT_NS
from sim.clients.session import Answer, Caller, NoAnswer, Session
from sim.deployments.deployment import Served
from sim.deployments.real.cluster import RealCluster
from sim.experiments.environment import ExperimentEnvironment
from sim.experiments.wiretap import StreamDirectory, Wiretap
from sim.workbench import Received, RefusedError, Stored, check_response, read_message, read_state
from sim.world.scheduler import Line
from sim.world.world import World

_EMPTY_PULL: Final = (b"NATS/1.0 404", b"NATS/1.0 408", b"NATS/1.0 409")
"""The statuses that end a pull request without an error."""


@final
class Client:
    """The connection of one process, which reconnects by itself. Yield the result of a method to wait for it.

    An event raises ``RefusedError`` if the server rejects the request, and ``TimeoutError`` if no response arrives.
    """

    def __init__(
        self,
        world: World,
        cluster: Served | RealCluster,
        streams: StreamDirectory,
        name: str,
        env: ExperimentEnvironment,
    ) -> None:
        self.name = name
        self.env = env
        """The SimPy environment that all processes share. It counts the seconds since the start of the experiment."""
        self.random = Random(f"{world.seed} {name}")
        """A generator whose numbers depend only on the seed and on the name of the process."""
        self._world = world
        self._cluster = cluster
        self._streams = streams
        self._line: Line | None = None
        servers = cluster.locations.list_servers(name, self.random.randrange(len(cluster.hosts)))
        self._session = Session(world, self, name, servers, lambda: None)
        self._session.domains = cluster.locations.domains
        self._session.connect_with_retries()

    @property
    def seconds(self) -> float:
        """The time since the start of the experiment."""
        return self.env.now

    def sleep(self, seconds: Duration) -> simpy.Event:
        """Wait for a duration, such as ``"30s"``; a bare number is in seconds."""
        return self.env.timeout(seconds)

    def publish(self, subject: str, text: str = "", head: Mapping[str, str] | None = None) -> simpy.Event:
        """Publish a message with the headers ``head``. The event's value has ``seq`` and ``duplicate``."""
        pairs = [(name.encode(), value.encode()) for name, value in (head or {}).items()]
        block = headers.build(b"", pairs) if pairs else b""
        return self._request(subject, text.encode(), msgspec.json.Decoder(Stored).decode, block)

    def state(self, stream: str) -> simpy.Event:
        """Ask for a stream's state, which has ``messages``, ``first_seq``, ``last_seq`` and ``subjects``."""
        return self._request(f"$JS.API.STREAM.INFO.{stream}", b'{"subjects_filter":">"}', read_state)

    def last(self, stream: str, subject: str) -> simpy.Event:
        """Ask for the sequence and the text of a subject's last message."""
        body = msgspec.json.encode({"last_by_subj": subject})
        return self._request(f"$JS.API.STREAM.MSG.GET.{stream}", body, read_message)

    def pull(self, stream: str, consumer: str, batch: int = 100, wait: Duration = 0) -> simpy.Event:
        """Fetch a list of up to ``batch`` messages. If ``wait`` is set, wait that long for the batch to fill.

        A client has one pull at a time. The list is empty if the server does not respond.
        """
        done, messages, session = self.env.event(), list[Received](), self._session
        expires = nanoseconds(wait, unit=SECOND)

        def take(message: MsgReceived) -> None:
            status = headers.status_text(message.headers)
            if done.triggered:
                return
            if not status:
                messages.append(Received(self, message))
            if status and not messages and not message.headers.startswith(_EMPTY_PULL):
                done.fail(RefusedError(f"cannot pull from {stream}/{consumer}: {status.decode().strip()}"))
            elif status or len(messages) == batch:
                done.succeed(messages)

        def give_up() -> None:
            if not done.triggered:
                session.switch_to_next_server()
                done.succeed(messages)

        body = {"batch": batch, "expires": max(MILLISECOND, expires)} if expires else {"batch": batch, "no_wait": True}
        subject = f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}".encode()
        session.publish(subject, msgspec.json.encode(body), session.replace_subscription(take))
        self._world.after(expires + API_TIMEOUT_NS, give_up)
        return done

    def send(self, data: bytes) -> None:
        """Send raw protocol data to the server. The data is dropped while the client is not connected."""
        if self._line is not None and self._session.is_connected_and_subscribed:
            self._line.send(data)

    def dial(self, caller: Caller, server: str) -> Line:
        """Open a recorded connection for the client's session."""
        self._line = Wiretap(self._cluster, self._streams, caller, self.name, server)
        return self._line

    def _request(self, subject: str, body: bytes, read: Callable[[bytes], object], block: bytes = b"") -> simpy.Event:
        done = self.env.event()

        def finish(answer: Answer) -> None:
            if answer is NoAnswer.TIMED_OUT:
                self._session.switch_to_next_server()
            if isinstance(answer, NoAnswer):
                done.fail(TimeoutError(f"no response on {subject}: {answer.value}"))
                return
            try:
                done.succeed(read(check_response(subject.encode(), answer)))
            except RefusedError as refusal:
                done.fail(refusal)

        self._session.request(subject.encode(), body, finish, timeout_ns=API_TIMEOUT_NS, headers=block)
        return done
