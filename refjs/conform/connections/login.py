"""Adds a target's credentials to the CONNECT that a vector writes by hand on a raw connection."""

import json
import re
from collections.abc import Mapping
from typing import Final

from refjs.conform.language.vector import Open, Send, Vector

AUTH_REQUIRED: Final = "auth_required"
"""The feature of the vectors that test the login itself. Their raw connections get no credentials."""
_CONNECT: Final = re.compile(rb"connect[ \t]*\{", re.IGNORECASE)


def add_credentials_to_connect(unfinished: bytes, data: bytes, credentials: Mapping[str, str]) -> bytes:
    """Return ``data``, with ``credentials`` inserted if its first line opens the JSON object of a CONNECT.

    ``unfinished`` is the start of that line, which was sent earlier.
    """
    opening = _CONNECT.match(unfinished + data)
    if not credentials or opening is None or opening.end() <= len(unfinished):
        return data
    at = opening.end() - len(unfinished)
    fields = json.dumps(dict(credentials), separators=(",", ":"))[1:-1].encode()
    return data[:at] + fields + (b"" if data[at:].lstrip().startswith(b"}") else b",") + data[at:]


def omits_connect(vector: Vector) -> bool:
    """Return whether a raw connection of ``vector`` starts with an operation other than CONNECT."""
    steps = vector.flat_steps
    for conn in {step.on for step in steps if isinstance(step, Open)}:
        sent = "".join(step.text or "" for step in steps if isinstance(step, Send) and step.on == conn)
        if sent and not _CONNECT.match(sent.encode(errors="replace")):
            return True
    return False
