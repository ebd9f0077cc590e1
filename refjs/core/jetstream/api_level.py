"""Checks for the JetStream API level that a request or a stored configuration requires (STR-API-011, STR-CFG-038)."""

from typing import Final

from refjs.core.stream.entries import Publish, with_body
from refjs.core.types.config import REQUIRED_LEVEL
from refjs.core.types.digits import parse_u64_text
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.wire import headers

_LEVEL: Final = b"Nats-Required-Api-Level"


def requires_higher_level(block: bytes, profile: ReleaseBehaviour) -> bool:
    """Return whether a request's headers require a higher API level than the emulated nats-server version has."""
    level = (headers.get(block, _LEVEL) or b"") if block else b""
    return bool(level) and profile.refuses_api_level(level)


def without_level_header(message: Publish) -> Publish:
    """Return a batch message without its ``Nats-Required-Api-Level`` header (STR-BAT-010, STR-FST-012).

    The ``Nats-Required-Api-Level`` header applies only to the publish request, so the stream does not store the header.
    """
    block = message.body[: message.header_size]
    if not block or not headers.get(block, _LEVEL):
        return message
    kept = headers.without_headers(block, [_LEVEL])
    return with_body(message, len(kept), kept + message.body[len(block) :])


def unsupported_level_error(metadata: dict[str, str], profile: ReleaseBehaviour) -> str:
    """Return an error message if ``metadata`` requires an unsupported API level, and otherwise an empty string."""
    level = metadata.get(REQUIRED_LEVEL, "")
    if (parse_u64_text(level) or 0) <= profile.api_level:
        return ""
    return f"unsupported - required API level: {level}, current API level: {profile.api_level}"
