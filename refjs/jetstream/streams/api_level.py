"""The API levels that requests and stored configurations demand of a server (STR-API-011, STR-CFG-038)."""

from __future__ import annotations

from typing import Final

from refjs.stream.entries import Publish
from refjs.types.profile import Profile
from refjs.wire import headers

_LEVEL: Final = b"Nats-Required-Api-Level"


def demands_too_much(block: bytes, profile: Profile) -> bool:
    """Tell whether the header block of a request demands a level that ``profile`` does not have."""
    level = (headers.get(block, _LEVEL) or b"") if block else b""
    return bool(level) and profile.refuses_api_level(level)


def without_level(message: Publish) -> Publish:
    """Return ``message`` as a batch keeps it: the API level was its publisher's question (STR-BAT-010, STR-FST-012)."""
    block = message.body[: message.header_size]
    if not block or not headers.get(block, _LEVEL):
        return message
    kept = headers.without(block, [_LEVEL])
    return Publish(message.subject, len(kept), kept + message.body[len(block) :], message.timestamp)


def why_unsupported(metadata: dict[str, str], profile: Profile) -> str:
    """Return why ``profile`` cannot serve what was configured with ``metadata``; empty where it can."""
    level = metadata.get("_nats.req.level", "")
    if not level.isdecimal() or int(level) <= profile.api_level:
        return ""
    return f"unsupported - required API level: {level}, current API level: {profile.api_level}"
