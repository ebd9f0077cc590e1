"""Scenes: several clients send operations in turn, and each client records what it receives.

The same scene runs on nats-server and on a broker in virtual time. Values that always differ (random tokens, round-trip
times, timestamps) are masked, so that the rest can be compared byte for byte.
"""

import re
import socket
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import Final, final

from refjs.core.account.config import SYSTEM, SecurityConfig
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.testing.peer import RealServer
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.differential.accounts.accounts_config import config_text
from tests.differential.layouts.deployment import Deployment
from tests.differential.layouts.pool import Servers
from tests.released_server import followed

_TIMEOUT_SECONDS: Final = 30.0
_PAUSE_SECONDS: Final = 0.02
_PONG: Final = b"PONG\r\n"
_REQUEST_INFO: Final = b"\r\nNats-Request-Info: "
"""This header has an ``rtt`` only after it has been measured. For a leaf node, nats-server needs about a second."""
_REPLY: Final = re.compile(rb"^H?MSG \S+ \S+ (\S+) \d+(?: \d+)?\r\n", re.MULTILINE)

_UNSEEN: Final = (
    (re.compile(rb"_R_\.[A-Za-z0-9]{6}\.[A-Za-z0-9]{6}(?:\.[A-Za-z0-9]{8}\.T)?"), b"_R_.?"),
    (re.compile(rb',"rtt":\d+'), b""),
    (re.compile(rb'("(?:id|server|host)"):"[A-Za-z0-9.]*"'), rb'\1:"?"'),
    (re.compile(rb'"id":\d+'), b'"id":0'),
    (re.compile(rb'"(start|timestamp|created|ts|time|first_ts|last_ts)":"[^"]*"'), rb'"\1":"?"'),
    (re.compile(rb'"(service|system|total)":\d+'), rb'"\1":0'),
)


class Speaker(ABC):
    """One client of a scene."""

    last_reply: bytes = b"?"

    @abstractmethod
    def say(self, data: bytes) -> None:
        """Send ``data``."""

    @abstractmethod
    def hear(self) -> bytes:
        """Return the data received since the last call, after the server has processed everything sent to it."""

    @abstractmethod
    def leave(self) -> None:
        """Close the connection."""


class Stage(ABC):
    """A server for scenes."""

    @abstractmethod
    def enter(self, name: str) -> Speaker:
        """Connect a client as the user ``name``, whose password equals the name."""

    @abstractmethod
    def wait(self, seconds: float) -> None:
        """Let time pass."""

    @abstractmethod
    def settle(self) -> None:
        """Give the server time for work whose completion no client can observe."""


def play(stage: Stage, lines: Sequence[str]) -> list[str]:
    """Run the lines ``who: what``, and return what each client received after each line.

    ``who`` is a user's name and a number. ``what`` is ``PUB subject [reply] =body``, ``HPUB ... =Name: value|body``,
    ``LEAVE``, or a protocol line. ``LAST`` stands for the most recent reply subject. ``wait 0.5`` waits.
    """
    cast: dict[str, Speaker] = {}
    try:
        return _play(stage, lines, cast)
    finally:
        for speaker in cast.values():
            speaker.leave()


def _play(stage: Stage, lines: Sequence[str], cast: dict[str, Speaker]) -> list[str]:
    notes: list[str] = []
    for line in lines:
        if line.startswith("wait "):
            stage.wait(float(line[5:]))
        else:
            who, _, what = line.partition(": ")
            if who not in cast:
                cast[who] = stage.enter(who.rstrip("0123456789"))
            if what == "LEAVE":
                cast.pop(who).leave()
            else:
                cast[who].say(_frame(what.encode().replace(b"LAST", cast[who].last_reply)))
        stage.settle()
        for _ in range(2):  # An action that the first round reveals may reach other clients only in the second.
            heard = {name: speaker.hear() for name, speaker in cast.items()}
            for name in sorted(heard):
                if heard[name]:
                    _remember(cast[name], heard[name])
                    notes.append(f"{line} -> {name} {describe_frames(heard[name])!r}")
    return notes


def _remember(speaker: Speaker, heard: bytes) -> None:
    replies = _REPLY.findall(heard)
    if replies:
        speaker.last_reply = replies[-1]


def describe_frames(heard: bytes) -> str:
    """Return the frames in sorted order, because their order across a client's subscriptions is undefined."""
    return b"".join(sorted(map(_comparable, _frames(heard)))).decode("latin-1")


def _comparable(frame: bytes) -> bytes:
    """Return a frame with its variable parts masked, and without its sizes if they can include one."""
    head, end, rest = frame.partition(b"\r\n")
    shown = rest
    for pattern, mask in _UNSEEN:
        head, shown = pattern.sub(mask, head), pattern.sub(mask, shown)
    if shown != rest or _REQUEST_INFO in rest:
        head = b" ".join(head.split()[: -2 if head.startswith(b"HMSG") else -1])
    return b" ".join(head.split()) + end + shown


def _frames(heard: bytes) -> list[bytes]:
    frames: list[bytes] = []
    while heard:
        line, _, rest = heard.partition(b"\r\n")
        size = int(line.split()[-1]) + 2 if line.startswith((b"MSG", b"HMSG")) else 0
        frames.append(line + b"\r\n" + rest[:size])
        heard = rest[size:]
    return frames


def _frame(what: bytes) -> bytes:
    head, separator, body = what.partition(b" =")
    if not separator:
        return what + b"\r\n"
    if head.startswith(b"PUB"):
        return b"%b %d\r\n%b\r\n" % (head, len(body), body)
    lines, _, payload = body.partition(b"|")
    block = b"NATS/1.0\r\n%b\r\n\r\n" % lines.replace(b";", b"\r\n")
    return b"%b %d %d\r\n%b%b\r\n" % (head, len(block), len(block) + len(payload), block, payload)


def _connect(name: str) -> bytes:
    options = f'"user":"{name}","pass":"{name}","name":"n-{name}","lang":"raw","version":"1.0"'
    return f'CONNECT {{"verbose":false,"headers":true,"no_responders":true,{options}}}\r\nPING\r\n'.encode()


# -- the released server ---------------------------------------------------------------------------------------------


@final
class _RealSpeaker(Speaker):
    def __init__(self, address: tuple[str, int], name: str) -> None:
        self._socket = socket.create_connection(address, timeout=_TIMEOUT_SECONDS)
        self._heard = b""
        while b"\r\n" not in self._heard:
            self._heard += self._socket.recv(1 << 16)
        self._heard = b""
        self._socket.sendall(_connect(name))
        self._until_pong()

    def say(self, data: bytes) -> None:
        self._socket.sendall(data)
        self._socket.sendall(b"PING\r\n")
        self._heard = self._until_pong()

    def hear(self) -> bytes:
        before, self._heard = self._heard, b""
        self._socket.sendall(b"PING\r\n")
        return (before + self._until_pong()).replace(b"PING\r\n", b"")

    def leave(self) -> None:
        self._socket.close()

    def _until_pong(self) -> bytes:
        heard = b""
        while _PONG not in heard:
            more = self._socket.recv(1 << 16)
            if not more:
                return heard + b"<closed>"
            heard += more
        return heard.replace(_PONG, b"")


@final
class RealStage(Stage):
    """Server processes in real time."""

    def __init__(self, server: RealServer | Deployment, pause: float) -> None:
        self._pause = pause
        self._address = (server.host, server.port)

    def enter(self, name: str) -> Speaker:
        return _RealSpeaker(self._address, name)

    def wait(self, seconds: float) -> None:
        time.sleep(seconds)

    def settle(self) -> None:
        time.sleep(self._pause)


# -- refjs -----------------------------------------------------------------------------------------------------------


@final
class _VirtualSpeaker(Speaker):
    def __init__(self, client: VirtualClient, name: str) -> None:
        self._client = client
        client.send(_connect(name))
        client.receive()

    def say(self, data: bytes) -> None:
        self._client.send(data)

    def hear(self) -> bytes:
        self._client.send(b"PING\r\n")
        heard = self._client.receive()
        if not heard.endswith(_PONG):
            return heard + b"<closed>" * self._client.closed
        return heard.removesuffix(_PONG).replace(b"PING\r\n", b"")

    def leave(self) -> None:
        self._client.close()


@final
class VirtualStage(Stage):
    """A broker in virtual time on the accounts of ``security``."""

    def __init__(self, security: SecurityConfig, domain: str) -> None:
        self._server = VirtualServer(BrokerOptions(security=security, domain=domain, profile=followed()))

    def enter(self, name: str) -> Speaker:
        client = self._server.connect()
        self._server.advance(MILLISECOND)  # This is the round-trip time.
        return _VirtualSpeaker(client, name)

    def wait(self, seconds: float) -> None:
        self._server.advance(int(seconds * SECOND))

    def settle(self) -> None:
        """Do nothing, because a virtual server has no background work."""


def play_both(
    servers: Servers,
    security: SecurityConfig,
    lines: Sequence[str],
    pause: float = 0.0,
    domain: str = "",
    shown: Callable[[list[str]], list[str]] = list,
) -> tuple[list[str], list[str]]:
    """Return what is ``shown`` of a scene on refjs and on nats-server, both with the JetStream domain ``domain``.

    A standalone refjs runs in virtual time. A server process gets ``pause`` seconds after each line for the messages
    that it sends on its own. If standalone servers differ, the scene is repeated with longer pauses, in case the
    machine is busy.
    """
    text = config_text(security) + (f"jetstream {{domain: {domain}}}\n" if domain else "")
    if security.system_account != SYSTEM:
        text += f"system_account: {security.system_account}\n"
    if not servers.standalone:
        with servers.pair(text, jetstream=any(account.jetstream for account in security.accounts)) as pair:
            theirs, ours = (shown(play(RealStage(each, pause), lines)) for each in pair)
        return ours, theirs
    ours, theirs = shown(play(VirtualStage(security, domain), lines)), []
    for pause_now in (pause, *(max(pause, _PAUSE_SECONDS) * factor for factor in (1, 3, 10))):
        with RealServer(config=text) as server:
            theirs = shown(play(RealStage(server, pause_now), lines))
        if theirs == ours:
            break
    return ours, theirs
