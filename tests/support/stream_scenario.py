"""Shorthands for hand-written traces about one stream and its consumers, on top of ``TraceBuilder``."""

from typing import Final, final

from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import STREAM, TraceBuilder
from refjs.conform.traces.trace import Ack, Trace

PACE: Final = 15


@final
class Scenario:
    """Starts with the creation of a stream.  Steps are ``PACE`` ms apart, and a test may name their lanes."""

    def __init__(self, **stream: Json) -> None:
        self._builder = builder = TraceBuilder(PACE, settle=300)
        self.wait, self.leave = builder.wait, builder.unsubscribe
        builder.create(**stream)

    def trace(self) -> Trace:
        """Return the finished trace."""
        return self._builder.trace()

    def api(self, endpoint: str, body: Json = None, text: str = "") -> None:
        """Send a request to ``$JS.API.<endpoint>``."""
        self._builder.ask(endpoint, body, text=text)

    def consumer(self, name: str = "C", action: str = "", **config: Json) -> None:
        """Create or update a durable consumer.  The default ack policy is explicit."""
        body: dict[str, Json] = {"durable_name": name, "ack_policy": "explicit", **config}
        suffix = f".{config['filter_subject']}" if "filter_subject" in config else ""
        self.api(f"CONSUMER.CREATE.{STREAM}.{name}{suffix}", {"stream_name": STREAM, "config": body, "action": action})

    def info(self, name: str = "C") -> None:
        """Request the info of a consumer."""
        self.api(f"CONSUMER.INFO.{STREAM}.{name}")

    def publish(
        self, count: int = 1, subject: str = "%.a", headers: dict[str, str] | None = None, text: str = "x"
    ) -> None:
        """Publish messages without a reply subject."""
        for _ in range(count):
            self._builder.request("", subject, text, headers)

    def pull(self, lane: str = "", name: str = "C", body: Json = None, text: str = "") -> None:
        """Send a pull request whose messages arrive on ``lane``."""
        subject = f"$JS.API.CONSUMER.MSG.NEXT.{STREAM}.{name}"
        self._builder.request(lane or self._builder.lane("pull"), subject, text, body=body)

    def listen(self, lane: str, subject: str, queue: str = "") -> None:
        """Subscribe to ``subject``."""
        self._builder.subscribe(subject, queue, lane=lane)

    def ack(self, nth: int = 0, text: str = "+ACK", lane: str = "", name: str = "C") -> None:
        """Acknowledge delivery ``nth``.  If there is a ``lane``, ask for a confirmation."""
        self._builder.add(Ack(at=self._builder.now, lane=lane, consumer=f"{STREAM}.{name}", nth=nth, text=text))

    def restart(self) -> None:
        """Restart the server and let it become idle."""
        self._builder.restart()
        self.wait(100)

    def confirm(self, lane: str, consumer_seq: int = 0, seq: int = 0) -> None:
        """Answer the last flow-control request on ``lane``.  The sequences are sent unless ``seq`` is 0."""
        headers = {"Nats-Last-Consumer": str(consumer_seq), "Nats-Last-Stream": str(seq)} if seq else {}
        self._builder.answer_flow_control(lane, headers)
