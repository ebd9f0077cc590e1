"""A naive NATS server with streams, publishing and pull consumers, and with typical beginner's mistakes.

It is a test subject for checking that conformance reports are readable. ``MISTAKES`` lists its bugs.
"""

import json
import socketserver
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Final

MISTAKES: Final = (
    "answers tell the configuration that was asked for, without the defaults",
    "a message id is no reason to refuse a duplicate",
    "a purge removes everything, whatever it is asked to keep or to look for",
    "a purge begins again with sequence 1",
    "max_msgs allows one message too many",
    "'>' matches no token, too",
    "an error has no err_code",
    "headers are not stored",
    "a pull without messages is never answered",
    "acks are ignored: nothing is delivered again, and nothing is counted",
)

Handler = Callable[["Session", list[str], dict[str, Any]], dict[str, Any]]


@dataclass
class Stored:
    """A message."""

    seq: int
    subject: str
    data: bytes


@dataclass
class Stream:
    """A stream and the delivery position of each of its consumers."""

    config: dict[str, Any]
    messages: list[Stored] = field(default_factory=list)
    last: int = 0
    consumers: dict[str, dict[str, Any]] = field(default_factory=dict)
    delivered: dict[str, int] = field(default_factory=dict)

    def store(self, subject: str, data: bytes) -> int:
        """Append a message, and drop the oldest one if the stream is over its limit."""
        self.last += 1
        self.messages.append(Stored(self.last, subject, data))
        most = self.config.get("max_msgs", -1)
        if 0 < most < len(self.messages) - 1:
            self.messages.pop(0)
        return self.last

    def state(self) -> dict[str, Any]:
        """Return the state that STREAM.INFO reports."""
        return {
            "messages": len(self.messages),
            "bytes": sum(len(each.data) for each in self.messages),
            "first_seq": self.messages[0].seq if self.messages else 0,
            "last_seq": self.last,
            "consumer_count": len(self.consumers),
        }


def matches(pattern: str, subject: str) -> bool:
    """Return whether a subject matches a pattern that may contain wildcards."""
    wanted, given = pattern.split("."), subject.split(".")
    for position, token in enumerate(wanted):
        if token == ">":
            return True
        if position >= len(given) or token not in ("*", given[position]):
            return False
    return len(wanted) == len(given)


class Server(socketserver.ThreadingTCPServer):
    """The server, whose connections share all streams and subscriptions."""

    daemon_threads = True
    allow_reuse_address = True
    request_queue_size = 128

    def __init__(self, port: int = 0) -> None:
        super().__init__(("127.0.0.1", port), Session)
        self.lock = threading.RLock()
        self.streams: dict[str, Stream] = {}
        self.sessions: list[Session] = []

    @property
    def url(self) -> str:
        """The URL on which the server listens."""
        return f"nats://127.0.0.1:{self.server_address[1]}"

    def deliver(self, subject: str, data: bytes, reply: str = "") -> int:
        """Send a message to every matching subscription, and return the number of those subscriptions."""
        count = 0
        for session in self.sessions:
            for sid, pattern in list(session.subscriptions.items()):
                if matches(pattern, subject):
                    session.send(f"MSG {subject} {sid} {reply + ' ' if reply else ''}{len(data)}".encode(), data)
                    count += 1
        return count

    def publish(self, session: Session, subject: str, reply: str, data: bytes) -> None:
        """Route a message to the API, or to matching streams and subscriptions."""
        if subject.startswith("$JS.API."):
            answer = self.api(session, subject.removeprefix("$JS.API.").split("."), data, reply)
            if answer is not None and reply:
                self.deliver(reply, json.dumps(answer).encode())
            return
        for name, stream in self.streams.items():
            if any(matches(pattern, subject) for pattern in stream.config.get("subjects", [])):
                seq = stream.store(subject, data)
                if reply:
                    self.deliver(reply, json.dumps({"stream": name, "seq": seq}).encode())
        self.deliver(subject, data, reply)

    def api(self, session: Session, words: list[str], data: bytes, reply: str) -> dict[str, Any] | None:
        """Return the response to an API request, or None if it gets no response."""
        body = json.loads(data) if data.startswith(b"{") else {}
        if words[:3] == ["CONSUMER", "MSG", "NEXT"]:
            self.pull(words[3], words[4], body, reply)
            return None
        handler = HANDLERS.get(".".join(words[:2]))
        return None if handler is None else handler(session, words, body)

    def pull(self, name: str, consumer: str, body: dict[str, Any], reply: str) -> None:
        """Send the next messages of a consumer."""
        stream = self.streams.get(name)
        if stream is None or consumer not in stream.consumers:
            return
        done = stream.delivered.get(consumer, 0)
        for message in [each for each in stream.messages if each.seq > done][: body.get("batch", 1)]:
            stream.delivered[consumer] = message.seq
            ack = f"$JS.ACK.{name}.{consumer}.1.{message.seq}.{message.seq}.1700000000000000000.0"
            for session in self.sessions:
                for sid, pattern in session.subscriptions.items():
                    if pattern == reply:
                        session.send(f"MSG {message.subject} {sid} {ack} {len(message.data)}".encode(), message.data)


class Session(socketserver.StreamRequestHandler):
    """A connection."""

    @property
    def shared(self) -> Server:
        """The server that all connections share."""
        assert isinstance(self.server, Server)
        return self.server

    def handle(self) -> None:
        """Serve the connection until the client disconnects."""
        self.subscriptions: dict[str, str] = {}
        self.shared.sessions.append(self)
        info = {"server_id": "E", "server_name": "evening", "version": "0.0.1", "max_payload": 1048576}
        self.send(b"INFO " + json.dumps({**info, "headers": True, "jetstream": True}).encode())
        try:
            while line := self.rfile.readline():
                self.operation(line.decode().strip())
        finally:
            self.shared.sessions.remove(self)

    def send(self, *lines: bytes) -> None:
        """Write lines."""
        self.wfile.write(b"".join(line + b"\r\n" for line in lines))

    def operation(self, line: str) -> None:
        """Handle one protocol line."""
        name, *words = line.split(" ")
        match name.upper():
            case "PING":
                self.send(b"PONG")
            case "SUB":
                self.subscriptions[words[-1]] = words[0]
            case "UNSUB":
                self.subscriptions.pop(words[0], None)
            case "PUB" | "HPUB":
                size = int(words[-1])
                data = self.rfile.read(size + 2)[:size]
                numbers = 2 if name.upper() == "HPUB" else 1
                if numbers == 2:
                    data = data[int(words[-2]) :]
                with self.shared.lock:
                    self.shared.publish(self, words[0], words[1] if len(words) > numbers + 1 else "", data)
            case _:
                pass  # CONNECT, PONG


def refused(kind: str, text: str) -> dict[str, Any]:
    """Return an error."""
    return {"type": f"io.nats.jetstream.api.v1.{kind}_response", "error": {"code": 404, "description": text}}


def create(session: Session, words: list[str], body: dict[str, Any]) -> dict[str, Any]:
    """STREAM.CREATE."""
    stream = session.shared.streams.setdefault(words[2], Stream(body))
    return {"type": "io.nats.jetstream.api.v1.stream_create_response", **described(stream)}


def described(stream: Stream) -> dict[str, Any]:
    """Return the stream info for an API response."""
    return {"config": stream.config, "created": "2026-01-01T10:00:00Z", "state": stream.state()}


def look(session: Session, words: list[str], _body: dict[str, Any]) -> dict[str, Any]:
    """STREAM.INFO."""
    stream = session.shared.streams.get(words[2])
    if stream is None:
        return refused("stream_info", "stream not found")
    return {"type": "io.nats.jetstream.api.v1.stream_info_response", **described(stream)}


def purge(session: Session, words: list[str], _body: dict[str, Any]) -> dict[str, Any]:
    """STREAM.PURGE."""
    stream = session.shared.streams.get(words[2])
    if stream is None:
        return refused("stream_purge", "stream not found")
    count, stream.messages, stream.last = len(stream.messages), [], 0
    return {"type": "io.nats.jetstream.api.v1.stream_purge_response", "success": True, "purged": count}


def delete(session: Session, words: list[str], _body: dict[str, Any]) -> dict[str, Any]:
    """STREAM.DELETE."""
    if session.shared.streams.pop(words[2], None) is None:
        return refused("stream_delete", "stream not found")
    return {"type": "io.nats.jetstream.api.v1.stream_delete_response", "success": True}


def add_consumer(session: Session, words: list[str], body: dict[str, Any]) -> dict[str, Any]:
    """CONSUMER.CREATE."""
    stream = session.shared.streams.get(words[2])
    if stream is None:
        return refused("consumer_create", "stream not found")
    name = words[3] if len(words) > 3 else "unnamed"
    stream.consumers[name] = body["config"]
    kind = "io.nats.jetstream.api.v1.consumer_create_response"
    return {"type": kind, "stream_name": words[2], "name": name, "config": body["config"]}


def refuse_listing(_session: Session, words: list[str], _body: dict[str, Any]) -> dict[str, Any]:
    """STREAM.LIST and STREAM.NAMES. The suite sends them around each run, and would wait for a missing response."""
    return refused(f"stream_{words[1].lower()}", "not implemented")


HANDLERS: Final[dict[str, Handler]] = {
    "STREAM.CREATE": create,
    "STREAM.INFO": look,
    "STREAM.PURGE": purge,
    "STREAM.DELETE": delete,
    "STREAM.LIST": refuse_listing,
    "STREAM.NAMES": refuse_listing,
    "CONSUMER.CREATE": add_consumer,
}


@contextmanager
def running(port: int = 0) -> Iterator[Server]:
    """Run a server in a thread."""
    with Server(port) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


if __name__ == "__main__":
    import sys

    with Server(int(sys.argv[1])) as alone:
        print(alone.url, flush=True)
        alone.serve_forever()
