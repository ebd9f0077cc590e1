"""A proxy that makes a correct server look like another implementation.

``HARMLESS`` holds changes that no client would notice. Each change in ``HARMFUL`` violates one rule. ``Disguised``
applies changes to any ``Link``, including one in virtual time, and ``Proxy`` applies them to a TCP server.
"""

import json
import re
import selectors
import socket
import socketserver
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final, Self, final

import pytest

from refjs.conform.connections.inprocess import in_process
from refjs.conform.connections.link import Arrival, Link, parse_url
from refjs.conform.language.vector import Need, Operation
from refjs.core.types.units import Nanos
from refjs.core.wire import encode
from refjs.core.wire.client import ClientParser, MsgReceived

type Rewrite = Callable[[bytes], bytes]
Object = dict[str, Any]

_COMPACT: Final = (",", ":")


@final
@dataclass(frozen=True)
class Change:
    """One difference from nats-server. ``rule`` is the rule that a harmful change violates.

    ``outward`` rewrites each complete frame that the server sends. ``inward`` rewrites each chunk of bytes that a
    client sends, because clients also send incomplete frames, which the server must see at once.
    """

    outward: Rewrite = bytes
    inward: Rewrite = bytes
    rule: str = ""


def in_info(edit: Callable[[Object], Object]) -> Rewrite:
    """Return a rewrite that edits the JSON object of INFO."""

    def rewrite(frame: bytes) -> bytes:
        if not frame.startswith(b"INFO "):
            return frame
        return b"INFO %b\r\n" % json.dumps(edit(json.loads(frame[5:])), separators=_COMPACT).encode()

    return rewrite


def in_messages(edit: Callable[[MsgReceived], MsgReceived | None]) -> Rewrite:
    """Return a rewrite that edits each MSG and HMSG, or drops it if ``edit`` returns None."""

    def rewrite(frame: bytes) -> bytes:
        if not frame.startswith((b"MSG ", b"HMSG ")):
            return frame
        [message] = ClientParser().feed(frame)
        assert isinstance(message, MsgReceived)
        new = edit(message)
        if new is message:
            return frame
        return b"" if new is None else encode.message(new.subject, new.sid, new.reply, new.header_size, new.body)

    return rewrite


def in_responses(edit: Callable[[Object], Object | None], separators: tuple[str, str] = _COMPACT) -> Rewrite:
    """Return a rewrite that edits API responses, advisories and publish acks. None leaves a response unchanged."""

    def edit_message(message: MsgReceived) -> MsgReceived:
        if message.header_size or message.reply or not message.body.startswith(b"{"):
            return message
        try:
            value = json.loads(message.body)
        except ValueError:
            return message
        is_response = str(value.get("type")).startswith("io.nats.") or is_publish_ack(value)
        edited = edit(value) if is_response else None
        if edited is None:
            return message
        body = json.dumps(edited, separators=separators, ensure_ascii=False).encode()
        return MsgReceived(message.subject, message.sid, b"", 0, body)

    return in_messages(edit_message)


def is_publish_ack(value: Object) -> bool:
    """Return whether a JSON object is the response to a JetStream publish."""
    return "type" not in value and {"stream", "seq"} <= value.keys()


def replacing(pattern: bytes, replacement: bytes | Callable[[re.Match[bytes]], bytes]) -> Rewrite:
    """Return a rewrite that replaces a regular expression. It must not change the length of a payload."""
    compiled = re.compile(pattern)
    return lambda data: compiled.sub(replacement, data)


def without_api(*endpoints: str) -> Rewrite:
    """Return an inward rewrite that sends the requests for these API endpoints to a subject without subscribers."""
    return replacing(rb"(PUB )\$JS(\.API\.(?:%b))" % "|".join(map(re.escape, endpoints)).encode(), rb"\1$XX\2")


def _without(*names: str) -> Callable[[Object], Object]:
    return lambda value: {name: each for name, each in value.items() if name not in names}


def _reversed(value: Object) -> Object:
    return {name: _reversed(each) if isinstance(each, dict) else each for name, each in reversed(value.items())}


def _reworded(value: Object) -> Object | None:
    if "error" not in value:
        return None
    return {**value, "error": {**value["error"], "description": f"request failed ({value['error'].get('err_code')})"}}


def _foreign_info(info: Object) -> Object:
    return {**_without("go", "git_commit", "xkey")(info), "server_id": "foreign-1", "rust": "1.90"}


def _not_duplicate(value: Object) -> Object | None:
    return {"duplicate": False, **value} if is_publish_ack(value) and "error" not in value else None


def _other_error_code(old: int, new: int) -> Rewrite:
    def edit(value: Object) -> Object | None:
        error = value.get("error", {})
        return {**value, "error": {**error, "err_code": new}} if error.get("err_code") == old else None

    return in_responses(edit)


def _never_duplicate(value: Object) -> Object | None:
    return _without("duplicate")(value) if is_publish_ack(value) and "duplicate" in value else None


def _inverted(echo: re.Match[bytes]) -> bytes:
    options = json.loads(echo[2])
    return echo[1] + json.dumps({**options, "echo": not options.get("echo", True)}, separators=_COMPACT).encode()


def _without_reply(message: MsgReceived) -> MsgReceived:
    if message.reply.startswith(b"$JS.") or not message.reply:
        return message
    return MsgReceived(message.subject, message.sid, b"", message.header_size, message.body)


NO_JETSTREAM: Final = Change(in_info(_without("jetstream")), without_api(""))

HARMLESS: Final[Mapping[str, Change]] = {
    "field order": Change(in_responses(_reversed)),
    "extra fields": Change(in_responses(lambda value: {**value, "served_by": "foreign"})),
    "explicit defaults": Change(in_responses(_not_duplicate)),
    "spacing": Change(in_responses(dict, (", ", ": "))),
    "wording": Change(in_responses(_reworded)),
    "lower-case errors": Change(replacing(rb"\A(-ERR )(.*)", lambda error: error[1] + error[2].lower())),
    "another INFO": Change(in_info(_foreign_info)),
    "no JetStream": NO_JETSTREAM,
}

HARMFUL: Final[Mapping[str, Change]] = {
    "no max_payload": Change(in_info(_without("max_payload")), rule="PRO-INF-002"),
    "no +OK": Change(replacing(rb"\A\+OK\r\n", b""), rule="PRO-OPS-009"),
    "inverted echo": Change(inward=replacing(rb"(?i)(CONNECT )(\{[^\r]*\})(?=\r)", _inverted), rule="PRO-DLV-003"),
    "no reply subjects": Change(in_messages(_without_reply), rule="PRO-OPS-007"),
    "no queue groups": Change(inward=replacing(rb"(?m)^(SUB \S+) \S+ (\S+\r)$", rb"\1 \2"), rule="PRO-DLV-002"),
    "> matches one token": Change(inward=replacing(rb"(?m)^(SUB \S+\.)> ", rb"\1* "), rule="PRO-SUB-001"),
    "no STREAM.DELETE": Change(inward=without_api("STREAM.DELETE."), rule="STR-DEL-001"),
    "duplicates not flagged": Change(in_responses(_never_duplicate), rule="STR-DUP-001"),
    "wrong code for a wrong stream": Change(_other_error_code(10060, 10059), rule="STR-EXP-001"),
}


@final
class _Frames:
    """Splits the output of a server into frames and rewrites them."""

    def __init__(self, changes: Sequence[Change]) -> None:
        self._changes = changes
        self._buffer = b""

    def feed(self, data: bytes) -> bytes:
        self._buffer += data
        frames, start = [], 0
        while (end := self._buffer.find(b"\r\n", start) + 2) > 1:
            if self._buffer.startswith((b"MSG ", b"HMSG "), start):
                end += int(self._buffer[start:end].split()[-1]) + 2
            if end > len(self._buffer):
                break
            frame, start = self._buffer[start:end], end
            for change in self._changes:
                frame = change.outward(frame)
            frames.append(frame)
        self._buffer = self._buffer[start:]
        return b"".join(frames)


def _inward(changes: Sequence[Change], data: bytes) -> bytes:
    for change in changes:
        data = change.inward(data)
    return data


@final
class Disguised(Link):
    """A link that applies ``changes`` to everything that passes through ``link``."""

    def __init__(self, link: Link, *changes: Change) -> None:
        self.login = link.login
        self._link = link
        self._changes = changes
        self._frames: dict[str, _Frames] = {}

    def grants(self, need: Need) -> bool:
        return self._link.grants(need)

    def operate(self, operation: Operation) -> None:
        self._link.operate(operation)

    def open(self, conn: str, server: str = "") -> None:
        self._frames[conn] = _Frames(self._changes)
        self._link.open(conn, server)

    def send(self, conn: str, data: bytes) -> None:
        self._link.send(conn, _inward(self._changes, data))

    def close(self, conn: str) -> None:
        self._link.close(conn)

    def arrivals(self, until: Nanos) -> list[Arrival]:
        changed = [Arrival(conn, data and self._frames[conn].feed(data)) for conn, data in self._link.arrivals(until)]
        return [each for each in changed if each.data != b""]

    def now(self) -> Nanos:
        return self._link.now()

    def close_all(self) -> None:
        self._link.close_all()


def disguise_in_process(monkeypatch: pytest.MonkeyPatch, *changes: Change) -> None:
    """Apply ``changes`` to the target ``in-process`` of the ``refjs conform`` command."""

    def disguised(release: str) -> Callable[[], Link]:
        return lambda: Disguised(in_process(release)(), *changes)

    monkeypatch.setattr("refjs.conform.check_server.in_process", disguised)


class _Listener(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 1024


@final
class Proxy:
    """A context manager that listens on a free loopback port and forwards to ``url``, applying ``changes``."""

    def __init__(self, url: str, *changes: Change) -> None:
        address = parse_url(url)

        class Handler(socketserver.BaseRequestHandler):
            def handle(self) -> None:
                with suppress(OSError), socket.create_connection(address) as server:
                    _forward(self.request, server, changes)

        self._listener = _Listener(("127.0.0.1", 0), Handler)
        self.url = f"nats://127.0.0.1:{self._listener.server_address[1]}"

    def __enter__(self) -> Self:
        threading.Thread(target=self._listener.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def __exit__(self, *_error: object) -> None:
        self._listener.shutdown()
        self._listener.server_close()


def _forward(client: socket.socket, server: socket.socket, changes: Sequence[Change]) -> None:
    frames = _Frames(changes)
    with selectors.DefaultSelector() as selector:
        for end in (client, server):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            selector.register(end, selectors.EVENT_READ, end)
        while True:
            for key, _ in selector.select():
                data = key.data.recv(1 << 18)
                if not data:
                    return
                if key.data is server:
                    client.sendall(frames.feed(data))
                else:
                    with suppress(OSError):  # The server's last output may still be unread.
                        server.sendall(_inward(changes, data))
