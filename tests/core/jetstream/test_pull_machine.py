"""Pull requests are served as in ``refjs.reference.pull``, under every priority policy and while paused."""

import json
from dataclasses import replace
from typing import Final

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule, run_state_machine_as_test

from refjs.core.types.time_text import format_time
from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.reference import ConsumerConfig, Delivery, JetStream, PullRequest
from refjs.reference.config import PriorityPolicy
from refjs.testing.virtual import VirtualServer
from tests.support.wire_jetstream import delivery_of

PIN_TIMEOUT: Final = 4 * SECOND
ACK_WAIT: Final = 3 * SECOND


class ServerPullMachine(RuleBasedStateMachine):
    """One stream, one consumer, and clients that pull, acknowledge, pause and unpin."""

    def __init__(self) -> None:
        super().__init__()
        self.server = VirtualServer()
        self.client = self.server.connect()
        self.client.send(wire.connect(b'{"verbose":false,"pedantic":false,"headers":true,"no_responders":true}'))
        self.parser = ClientParser()
        self.model = JetStream(now=self.server.now)
        self.heard: dict[str, list[Delivery | str]] = {}
        self.requests: dict[str, PullRequest] = {}
        self.replies: dict[int, bytes] = {}
        self.pins: dict[str, str] = {}

    @initialize(
        policy=st.sampled_from(["none", "overflow", "pinned_client", "prioritized"]),
        room=st.sampled_from([-1, -1, 1, 2]),
        most=st.sampled_from([-1, 2]),
    )
    def begin(self, policy: PriorityPolicy, room: int, most: int) -> None:
        """Create stream and consumer."""
        rules = ConsumerConfig(ack_policy="explicit", ack_wait=ACK_WAIT, max_deliver=most, max_ack_pending=room)
        self.model.add_consumer("c", replace(rules, priority_policy=policy, priority_timeout=PIN_TIMEOUT))
        self.policy, self.queue = policy, self.model.queues["c"]
        config = {"durable_name": "c", "ack_policy": "explicit", "ack_wait": ACK_WAIT, "max_deliver": most}
        config |= {"max_ack_pending": room}
        if policy != "none":
            config |= {"priority_policy": policy, "priority_groups": ["g"], "priority_timeout": PIN_TIMEOUT}
        self.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "storage": "memory"})
        self.api("CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config})

    def api(self, endpoint: str, body: object) -> None:
        """Send an API request without waiting for the response."""
        self.client.send(wire.pub(f"$JS.API.{endpoint}".encode(), json.dumps(body).encode()))

    # -- what clients do ----------------------------------------------------------------------------------------

    @rule(count=st.integers(1, 4))
    def publish(self, count: int) -> None:
        """Publish some messages."""
        for _ in range(count):
            self.client.send(wire.pub(b"s", b""))
            self.model.publish("s")

    @rule(
        batch=st.integers(1, 4),
        expires=st.sampled_from([0, 0, SECOND, 5 * SECOND]),
        no_wait=st.sampled_from([False, False, True]),
        wish=st.integers(0, 4),
        other=st.booleans(),
    )
    def ask(self, batch: int, expires: int, wish: int, *, no_wait: bool, other: bool) -> None:
        """Send a pull request with the options that the policy allows."""
        name, policy = f"r{len(self.requests)}", self.policy
        request = self.requests[name] = PullRequest(batch, expires, no_wait)
        body: dict[str, object] = {"batch": batch, "expires": expires, "no_wait": no_wait}
        if policy != "none":
            body["group"] = "g"
        if policy == "overflow":
            request.min_pending, request.min_ack_pending = (0, wish) if other else (wish, 0)
            body |= {"min_pending": request.min_pending, "min_ack_pending": request.min_ack_pending}
        elif policy == "prioritized":
            request.priority = body["priority"] = wish
        elif policy == "pinned_client" and self.pins and wish:
            request.id = list(self.pins)[-1 if wish > 1 else 0]
            body["id"] = self.pins[request.id]
        self.heard[name] = []
        self.client.send(wire.sub(f"in.{name}".encode(), name.encode()))
        self.client.send(wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.S.c", json.dumps(body).encode(), f"in.{name}".encode()))
        self.model.send("c", request)

    @rule(by=st.integers(0, 9), text=st.sampled_from([b"+ACK", b"+ACK", b"-NAK"]))
    def answer(self, by: int, text: bytes) -> None:
        """Ack or nak a pending message."""
        if pending := sorted(self.queue.consumer.ack_pending):
            reply = self.replies[pending[by % len(pending)]]
            (self.model.ack if text == b"+ACK" else self.model.nak)(delivery_of(reply))
            self.client.send(wire.pub(reply, text))

    @rule(seconds=st.sampled_from([0, 2, 6]))
    def pause(self, seconds: int) -> None:
        """Pause or resume the consumer."""
        until = self.server.now + seconds * SECOND if seconds else 0
        self.api("CONSUMER.PAUSE.S.c", {"pause_until": format_time(until)} if until else {})
        self.model.pause_consumer("c", until)

    @rule()
    def unpin(self) -> None:
        """Unpin the current client."""
        if self.policy == "pinned_client":
            self.api("CONSUMER.UNPIN.S.c", {"group": "g"})
            self.queue.unpin(self.server.now)

    @rule(passing=st.sampled_from([SECOND // 2, SECOND, 3 * SECOND]))
    def let_time_pass(self, passing: int) -> None:
        """Advance the clock, firing each deadline in turn."""
        self.server.advance(passing)
        self.model.advance(passing)

    # -- what clients receive -----------------------------------------------------------------------------------

    @invariant()
    def responses_match_the_reference(self) -> None:
        """Each request has received exactly what the model prescribes, in the same order."""
        for event in self.parser.feed(self.client.receive()):
            if isinstance(event, MsgReceived):
                self.note(event.sid.decode(), event)
        assert self.heard == {
            name: [*each.messages, *filter(None, [each.status])] for name, each in self.requests.items()
        }

    def note(self, name: str, message: MsgReceived) -> None:
        """Record a message or status for a request."""
        if not message.reply:
            self.heard[name].append(message.headers.partition(b"\r\n")[0].decode().removeprefix("NATS/1.0 "))
            return
        delivery = delivery_of(message.reply)
        self.heard[name].append(delivery)
        self.replies[delivery.stream_seq] = message.reply
        pin = headers.get(message.headers, b"Nats-Pin-Id") if message.headers else b""
        if pin and pin.decode() not in self.pins.values():
            self.pins[f"pin-{len(self.pins) + 1}"] = pin.decode()


@pytest.mark.req(
    "CON-PUL-005", "CON-PUL-006", "CON-PUL-007", "CON-PUL-008", "CON-PUL-012", "CON-PUL-020", "CON-PRI-002",
    "CON-PRI-003", "CON-PRI-004", "CON-PRI-007", "CON-PAU-001", "CON-PAU-002",
)  # fmt: skip
@pytest.mark.long
def test_server_serves_pulls_like_the_reference_model() -> None:
    """After any operations, each request gets the messages and the status that the model prescribes."""
    run_state_machine_as_test(ServerPullMachine, settings=settings(stateful_step_count=30, report_multiple_bugs=False))
