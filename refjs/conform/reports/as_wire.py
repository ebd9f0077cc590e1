"""Converts a vector to a protocol transcript that shows the client's lines and a correct server's replies."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, final

from refjs.conform.connections.inprocess import in_process
from refjs.conform.connections.link import Arrival, Link
from refjs.conform.language import vector
from refjs.conform.language.matching import Json
from refjs.conform.language.vector import Need, Operation
from refjs.conform.reports.as_vector import NoVectorError
from refjs.conform.running.interpreter import VectorRun
from refjs.core.types.profile import DEFAULT, Profile
from refjs.core.types.units import Nanos
from refjs.support.frames import decode_utf8_lossless

SAMPLE: Final = "REFJS001"
"""The fixed name prefix that replaces the ``{{u}}`` variable in the reproduction scripts of a report."""

_ENDS: Final = 100
_LONGEST: Final = 2000
_QUIET: Final = ("PING", "PONG", "+OK")
_SENT: Final = "-> "
_ACTUAL: Final = "<- "


def render_wire_transcript(script: dict[str, Json], profile: Profile = DEFAULT) -> str:
    """Return a vector's protocol transcript, in which ``->`` marks the client and ``<-`` marks the server.

    Non-printable characters are shown as Python escape sequences, and the middle of a long transcript is left out.
    Raises ``NoVectorError`` if the vector needs a cluster or a configuration file.
    """
    link = _RecordingLink(in_process(profile.release)())
    described = vector.build_vector_from_json({**script, "cleanup": []})
    if described.required_server_control is not None and not link.grants(described.required_server_control):
        raise NoVectorError(f"The in-process server does not support {described.required_server_control}.")
    VectorRun(link, {"u": SAMPLE}).run(described)
    link.close_all()
    lines = link.lines
    if len(lines) > 2 * _ENDS:
        lines = [*lines[:_ENDS], f"({len(lines) - 2 * _ENDS:,} lines left out)", *lines[-_ENDS:]]
    return "".join(f"{line[:_LONGEST]}\n" for line in lines)


@final
class _RecordingLink(Link):
    """A ``Link`` wrapper that records all protocol traffic as transcript lines."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self.lines: list[str] = []

    def grants(self, need: Need) -> bool:
        return self._link.grants(need)

    def operate(self, operation: Operation) -> None:
        self.lines.append(f"(operator action: {operation})")
        self._link.operate(operation)

    def open(self, conn: str, server: str = "") -> None:
        self._link.open(conn, server)

    def send(self, conn: str, data: bytes) -> None:
        self._record_lines(_SENT, data)
        self._link.send(conn, data)

    def close(self, conn: str) -> None:
        self._link.close(conn)

    def arrivals(self, until: Nanos) -> list[Arrival]:
        before = self.now()
        arrived = self._link.arrivals(until)
        for arrival in arrived:
            self._record_lines(_ACTUAL, arrival.data or b"(the server closes the connection)\r\n")
        waited = (self.now() - before) // 1_000_000
        if waited:
            self.lines.append(f"(wait {waited} ms)")
        return arrived

    def now(self) -> Nanos:
        return self._link.now()

    def close_all(self) -> None:
        self._link.close_all()

    def _record_lines(self, direction: str, data: bytes) -> None:
        self.lines += [f"{direction}{line}" for line in _split_lines(data) if not line.startswith((*_QUIET, "INFO "))]


def _split_lines(data: bytes) -> Sequence[str]:
    return [_escape_unprintable(decode_utf8_lossless(line)) for line in data.removesuffix(b"\r\n").split(b"\r\n")]


def _escape_unprintable(line: str) -> str:
    return line if line.isprintable() else line.encode("unicode_escape").decode()
