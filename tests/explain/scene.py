"""A recorded server in virtual time, with the few client actions that the tests of explanations need."""

import json
from typing import Any

from refjs.core.engine.options import BrokerOptions
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.core.wire.client import MsgReceived
from refjs.explain_rules import Decision, Question, Recorder, explain
from refjs.testing.virtual import VirtualServer
from tests.support.virtual_api import received


class App:
    """A named client. Responses arrive on its inbox."""

    def __init__(self, server: VirtualServer, name: str, **options: object) -> None:
        self.client = server.connect()
        self.inbox = f"_INBOX.{self.client.conn}".encode()
        connect = {"verbose": False, "pedantic": False, "headers": True, "no_responders": True, "name": name}
        self.client.send(wire.connect(json.dumps(connect | options).encode()) + wire.sub(self.inbox, b"0"))

    def send(self, subject: str, payload: bytes = b"", **fields: str) -> list[MsgReceived]:
        """Send a request, and return the messages that have arrived. Underscores in header names become hyphens."""
        pairs = [(name.replace("_", "-").encode(), value.encode()) for name, value in fields.items()]
        if pairs:
            self.client.send(wire.hpub(subject.encode(), headers.build(b"", pairs), payload, self.inbox))
        else:
            self.client.send(wire.pub(subject.encode(), payload, self.inbox))
        return received(self.client)

    def api(self, endpoint: str, **body: object) -> Any:  # noqa: ANN401 - JSON
        return json.loads(self.send(f"$JS.API.{endpoint}", json.dumps(body).encode() if body else b"")[-1].payload)

    def stream(self, count: int = 0, **config: object) -> None:
        """Create the stream ``S`` on ``s.>``, and publish ``count`` messages on ``s.a``."""
        assert "error" not in self.api("STREAM.CREATE.S", **{"name": "S", "subjects": ["s.>"], **config})
        for _ in range(count):
            self.send("s.a", b"x")

    def consumer(self, name: str = "C", **config: object) -> Any:  # noqa: ANN401 - JSON
        config = {"durable_name": name, "ack_policy": "explicit", **config}
        return self.api(f"CONSUMER.CREATE.S.{name}", stream_name="S", config=config)

    def pull(self, batch: int = 1, name: str = "C", **request: object) -> list[MsgReceived]:
        """Send a pull request, and return the messages that it delivers immediately."""
        arrived = self.send(f"$JS.API.CONSUMER.MSG.NEXT.S.{name}", json.dumps({"batch": batch, **request}).encode())
        return [each for each in arrived if each.reply]

    def ack(self, message: MsgReceived, kind: bytes = b"+ACK") -> None:
        self.client.send(wire.pub(message.reply, kind))

    def subscribe(self, subject: str, sid: int = 1, queue: str = "") -> None:
        self.client.send(wire.sub(subject.encode(), b"%d" % sid, queue.encode()))


class Scene:
    """A server with a recorder, and its first client, which is named ``app``."""

    def __init__(self, options: BrokerOptions | None = None) -> None:
        self.server = VirtualServer(options)
        self.recorder = Recorder(lambda: self.server.now, lambda: ["nats://127.0.0.1:1"])
        self.recorder.attach_broker(self.server.broker)
        self.app = self.connect("app")

    def connect(self, name: str, **options: object) -> App:
        return App(self.server, name, **options)

    def restart(self) -> None:
        self.server.restart()
        self.recorder.attach_broker(self.server.broker)
        self.app = self.connect("app")

    def why(self, **question: Any) -> Decision:  # noqa: ANN401 - the fields of Question
        """Return the first reason in the answer to a question."""
        return explain(self.recorder, Question(**question)).reasons[0]

    def warnings(self) -> list[str]:
        return [each.cause for each in self.recorder.warnings()]
