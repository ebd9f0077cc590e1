"""The operator's log as JSON, an object a line, for programs that collect logs (``--log_json``).

The words are those of the plain log.  What they say of a connection in front of the message stands in members of its
own: ``address``, ``kind`` (``cid`` for clients, ``wid`` over WebSocket, ``lid`` for leaf nodes), ``connection`` (the
number that monitoring shows), and, once they are known, ``client`` (version, language, name) and ``user``.
"""

from __future__ import annotations

import json
import re
from typing import Final

from refjs.types.json_members import Members
from refjs.types.log_line import Level
from refjs.types.units import Nanos

_LEVELS: Final = {
    Level.TRACE: "trace",
    Level.DEBUG: "debug",
    Level.INFO: "info",
    Level.WARN: "warn",
    Level.ERROR: "error",
    Level.FATAL: "fatal",
}
_QUOTED: Final = r'"((?:[^"\\]|\\.)*)"'
_CONNECTION: Final = re.compile(rf"(\S+:\d+) - ([a-z]+):(\d+)(?: - {_QUOTED})?(?: - {_QUOTED})? - (.*)", re.DOTALL)


def json_line(level: Level, text: str, *, now: Nanos, pid: int) -> str:
    """Return the line for ``text``, its end included; ``now`` is in ns since the Unix epoch."""
    members = Members()
    members.time("time", now)
    members.text("level", _LEVELS[level])
    members.number("pid", pid)
    found = _CONNECTION.fullmatch(text)
    if found is None:
        members.text("message", text)
    else:
        address, kind, number, client, user, message = found.groups()
        members.text("address", address)
        members.text("kind", kind)
        members.number("connection", int(number))
        members.some_text("client", client or "")
        members.some_text("user", user or "")
        members.text("message", message)
    line = members.done()
    if not line.isprintable():  # JSON itself allows C1 controls and DEL
        line = "".join([char if char.isprintable() else json.dumps(char)[1:-1] for char in line])
    return line + "\n"
