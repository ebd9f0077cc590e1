"""The proxy between one client and its server, which applies the actions of fault rules to their frames.

``Link`` does not know how the two sides are reached. A ``Conversation`` is a link inside a test server, and a
``SocketLink`` is one in front of any server.
"""

import asyncio
import json
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

from refjs.control.actions import Action
from refjs.control.frames import Frame, classify_client_frame, classify_server_frame
from refjs.control.rules import Rule, api_error_by_code
from refjs.core.api_json.delivery_requests import decode_pull_request
from refjs.core.types.message import Message
from refjs.core.types.units import Nanos, Subject
from refjs.core.wire import client, encode, headers

INJECTED: Final = "Injected Fault"
PIECE_SECONDS: Final = 0.01
"""The real time between the pieces of a split frame, in which the client reads each by itself."""
_LOST_REPLIES_MAX: Final = 10_000


class Link(ABC):
    """One client connection."""

    def __init__(self) -> None:
        self.is_closed = False
        """Whether the link carries no more traffic. After ``silence``, the client's socket is still open."""
        self.info = b""
        """The JSON of the server's latest INFO."""
        self._lost_replies: dict[Subject, None] = {}
        self._passes_only_replies = False
        self._pieces = deque[bytes]()
        """The rest of a split frame, and the data that must wait for it."""

    @abstractmethod
    def close(self, reason: str) -> None:
        """Close the connection."""

    @abstractmethod
    def _leave_client_waiting(self) -> None:
        """Close only the server's side of the connection."""

    @abstractmethod
    def _choose_rule(self, frame: Frame) -> Rule | None:
        """Return the rule that applies to a frame."""

    @abstractmethod
    def _disturb_server(self, rule: Rule, stream: str) -> None:
        """Pause or kill a server, or change the leader of ``stream``."""

    @abstractmethod
    def _schedule(self, delay: Nanos, action: Callable[[], None]) -> None:
        """Run ``action`` after ``delay`` on the server's clock."""

    @abstractmethod
    def _find_sid(self, reply: Subject) -> bytes:
        """Return the ID of the client's subscription to ``reply``, or empty bytes if it has none."""

    @abstractmethod
    def _write_to_server(self, frame: Frame) -> None:
        """Pass a frame to the server."""

    @abstractmethod
    def _write_to_socket(self, data: bytes) -> None:
        """Write to the client's socket."""

    @abstractmethod
    def _record_delivery(self, frame: Frame) -> None:
        """Record that a frame reaches the client."""

    def pass_from_server(self, data: bytes) -> None:
        """Take one frame from the server."""
        frame = classify_server_frame(data)
        if isinstance(frame.operation, client.InfoReceived):
            frame.kinds[:0] = [] if self.info else ["info"]
            self.info = frame.operation.json
        if frame.seen.subject in self._lost_replies:
            del self._lost_replies[frame.seen.subject]
        else:
            self.pass_frame(frame)

    def pass_frame(self, frame: Frame) -> None:
        """Pass a frame on, or apply the rule that selects it."""
        rule = None if self.is_closed else self._choose_rule(frame)
        if rule is None:
            self._forward(frame)
        elif rule.action in (Action.DISCONNECT, Action.SILENCE):
            self.disturb_connection(rule)
        elif frame.is_from_client and frame.message is not None:
            self._apply_to_client_message(rule, frame, frame.message)
        else:
            self._apply_to_frame(rule, frame)

    def disturb_connection(self, rule: Rule) -> None:
        """Apply ``disconnect``, ``silence`` or ``lame_duck``, which need no frame."""
        if rule.action is Action.SILENCE:
            self._leave_client_waiting()
            return
        if rule.action is Action.LAME_DUCK:
            self._write_to_client(encode.info(json.dumps(json.loads(self.info or b"{}") | {"ldm": True}).encode()))
        else:
            # Replies still pass, so that the result does not depend on a race with them.
            self._passes_only_replies = True
            if rule.text:
                self._write_to_client(encode.err(rule.text))
        if rule.duration:
            self._schedule(rule.duration, partial(self.close, INJECTED))
        else:
            self.close(INJECTED)

    def _apply_to_client_message(self, rule: Rule, frame: Frame, message: Message) -> None:
        match rule.action:
            case Action.DUPLICATE | Action.COPY_FIRST:
                self._forward(_copy_message(message, message.reply if rule.action is Action.DUPLICATE else b""))
                self._forward(frame)
            case Action.REFUSE:
                if (sid := self._find_sid(message.reply)) and (
                    body := _build_refusal(rule, message, frame.seen.stream)
                ):
                    self.pass_from_server(encode.message(message.reply, sid, b"", *body))
            case Action.LOSE_REPLY | Action.CRASH_AFTER_WRITE:
                if message.reply:
                    self._lost_replies[message.reply] = None
                    if len(self._lost_replies) > _LOST_REPLIES_MAX:
                        del self._lost_replies[next(iter(self._lost_replies))]
                self._forward(frame)
                if rule.action is Action.CRASH_AFTER_WRITE:
                    self._disturb_server(rule, frame.seen.stream)
            case Action.CRASH_BEFORE_WRITE:
                self._disturb_server(rule, frame.seen.stream)
            case _:
                self._apply_to_frame(rule, frame)

    def _apply_to_frame(self, rule: Rule, frame: Frame) -> None:
        data = frame.data
        match rule.action:
            case Action.DELAY:
                self._schedule(rule.duration, partial(self._forward, frame))
            case Action.DUPLICATE:
                self._forward(frame)
                self._forward(frame)
            case Action.SPLIT:
                self._record_delivery(frame)
                self._write_to_client(data[:2], data[2:-3], data[-3:-1], data[-1:])
            case Action.CUT:
                self._write_to_client(data[:-3])
                self.close(INJECTED)
            case Action.LAME_DUCK:
                self._forward(frame)
                self.disturb_connection(rule)
            case Action.PAUSE | Action.PAUSE_LEADER | Action.HAND_OVER:
                self._disturb_server(rule, frame.seen.stream)
                self._forward(frame)
            case _:
                assert rule.action is Action.DROP, "a valid rule has no other action for this frame"

    def _forward(self, frame: Frame) -> None:
        if self.is_closed:
            return
        if frame.is_from_client:
            self._write_to_server(frame)
        elif not self._passes_only_replies or frame.message is None or "reply" in frame.kinds:
            self._record_delivery(frame)
            self._write_to_client(frame.data)

    def _write_to_client(self, data: bytes, *later: bytes) -> None:
        """Write ``data`` after all earlier data, and each of ``later`` after a pause."""
        if self._pieces:
            self._pieces[-1] += data
        else:
            self._write_to_socket(data)
            if later:
                asyncio.get_running_loop().call_later(PIECE_SECONDS, self._write_next_piece)
        self._pieces.extend(later)

    def _write_next_piece(self) -> None:
        self._write_to_socket(self._pieces.popleft())
        if self._pieces:
            asyncio.get_running_loop().call_later(PIECE_SECONDS, self._write_next_piece)


def _copy_message(message: Message, reply: Subject) -> Frame:
    subject, block, payload = message.subject, message.headers(), message.payload()
    data = client.hpub(subject, block, payload, reply) if block else client.pub(subject, payload, reply)
    return classify_client_frame(Message(subject, reply, message.header_size, message.body), data)


def _build_refusal(rule: Rule, request: Message, stream: str) -> tuple[int, bytes] | None:
    """Return the header size and the body with which nats-server would refuse a request, or None if it is silent."""
    status = rule.text or ("" if rule.error else "503")
    if "MaxWaiting" in status and decode_pull_request(request.payload()).idle_heartbeat:
        return None
    pairs: list[tuple[bytes, bytes]] = []
    if status == "503":
        pairs = [(b"Nats-Subject", request.subject)]
    elif status.startswith(("408", "409 Server Shutdown")):
        pairs = list_pending_headers(request.payload())
    block = headers.build(status.encode(), pairs) if status else b""
    if not rule.error:
        return len(block), block
    error = {"error": json.loads(api_error_by_code(rule.error).to_json())}
    if request.subject.startswith(b"$JS.API."):
        words = request.subject.decode(errors="replace").lower().split(".")
        name = "_".join(words[2 : 5 if words[3:4] == ["msg"] else 4]) if words[3:] else "account_info"
        response = {"type": f"io.nats.jetstream.api.v1.{name}_response"} | error
    else:
        response = error | {"stream": stream, "seq": 0}
    return len(block), block + json.dumps(response, separators=(",", ":")).encode()


def list_pending_headers(request: bytes) -> list[tuple[bytes, bytes]]:
    """Return the headers of a status that ends a pull request before it has received anything."""
    pull = decode_pull_request(request)
    return [(b"Nats-Pending-Messages", b"%d" % pull.batch), (b"Nats-Pending-Bytes", b"%d" % pull.max_bytes)]
