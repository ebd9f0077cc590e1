"""Formats the server log as one JSON object per line, for log collectors (``--log_json``).

The JSON log contains the same messages as the plain log. The prefix that identifies a connection in the plain log is
split into these JSON fields:

- ``address``: the peer's host and port
- ``kind``: ``cid`` for clients, ``wid`` for WebSocket clients, ``lid`` for leaf nodes
- ``connection``: the connection ID shown in monitoring
- ``client``: the client's version, language and name, once known
- ``user``: the authenticated user, once known
"""

import json
import re
from typing import Final

from refjs.core.types.json_members import Members
from refjs.core.types.log_line import Level
from refjs.core.types.units import Nanos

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
    """Return the JSON log line for ``text``, including the newline. ``now`` is Unix time in nanoseconds."""
    members = Members()
    members.add_timestamp("time", now)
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
        members.add_string_if_set("client", client or "")
        members.add_string_if_set("user", user or "")
        members.text("message", message)
    line = members.to_json()
    if not line.isprintable():  # JSON encoding leaves DEL and the C1 control characters unescaped.
        line = "".join([char if char.isprintable() else json.dumps(char)[1:-1] for char in line])
    return line + "\n"
