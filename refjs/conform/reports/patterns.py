"""Converts the responses of refjs to vector patterns, with wildcards for random and time-dependent values.

When a vector runs, its ``{{u}}`` variable becomes a unique name prefix. refjs computes the expected responses with a
name prefix of the same length, so that the byte counts in responses are the same in every run.
"""

import base64
import json
import re
from collections.abc import Mapping
from typing import Final, final

from refjs.conform.connections.inprocess import EPOCH
from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import NOISE
from refjs.conform.traces.player import Recording
from refjs.core.wire.client import MsgReceived
from refjs.support.frames import decode_utf8_lossless, parse_headers, parse_status

Object = dict[str, Json]

PREFIX: Final = "Q7ZV3KXW"
"""The fixed name prefix that refjs uses to compute expected responses.

In the generated patterns, the prefix becomes the variable ``{{u}}``.
"""

_UTF8: Final = "utf-8"
_VARIABLE: Final = re.compile(r"\{\{(?=[A-Za-z][A-Za-z0-9_]*\}\})")
_TIME: Final = r"\d{4}-\d\d-\d\dT(?!00:00:00Z)\d\d:\d\d:\d\d(?:\.\d{1,9})?Z"
_ANY_TIME: Final = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z"
_FLOW: Final = r"(?<=\$JS\.FC\.)[^.\s]+\.[^.\s]+\.\w+"
_RESTORE: Final = r"(?<=\$JS\.SNAPSHOT\.RESTORE\.)\S+"
"""Matches the end of a stream restore subject, whose last token is random."""
_ACKED: Final = rf"(?<=\.){EPOCH // 10**13}\d{{13}}(?=\.)"
"""Matches the message timestamp in an ack subject, assuming that the virtual clock started at ``EPOCH``."""
_SPECIAL: Final = re.compile(r"[\\^$.|?*+()\[\]{}/]")
_DECIMAL: Final = re.compile("0|[1-9][0-9]*")
_ACK_TIME: Final = 7
"""The index of the timestamp token in an ack subject."""

_SOURCE: Final = re.compile(r"(\r\nNats-Stream-Source: [^\r]* )[^ \r]+(?=\r\n)")
"""Matches the ``Nats-Stream-Source`` header, whose value ends with an ID that is different for each source."""

_LEFT_OPEN: Final = ("invalid JSON: ", "Bad Request - json: ", "change to limits violates consumers: ")
"""Prefixes of error messages whose remaining text is unpredictable, because it comes from the JSON library or lists
names in arbitrary order.
"""
_API_EVENT: Final = ("$JS.EVENT.", "$SYS.")
_OPEN: Final[Mapping[str, Json]] = {
    "pause_remaining": {"$type": "int"},
    "active": {"$type": "int"},
    "ack_time": {"$type": "int"},
}
"""Patterns for the response fields whose value depends on the time of the request."""


@final
class Patterns:
    """Converts the messages that refjs sent for one trace to vector patterns, and tracks the variables they save."""

    def __init__(self, recording: Recording) -> None:
        self._prefix = recording.prefix
        self._servers = {**recording.server_names, recording.release: None}
        self._variables = {name: f"name{index}" for index, name in enumerate(recording.names.values(), 1)}
        self._lanes = recording.names
        self._saved: dict[str, None] = {}
        self._pin = ""
        """The most recent pin ID."""
        self._consumers: dict[tuple[Json, Json], None] = {}
        """The consumers that have appeared in responses, keyed by stream name and consumer name."""
        chance = "|".join(re.escape(name) for name in self._variables)
        random = f"{_FLOW}|{_RESTORE}|{_ACKED}"
        known = f"(?!{random})({re.escape(self._prefix)})|({chance or '(?!)'})"
        self._open = re.compile(f"{known}|({_TIME})|({random})")

    def placeholders_to_variables(self, text: str) -> str:
        """Replace each placeholder for a server-assigned name with the vector variable that holds the name."""
        for lane, name in self._lanes.items():
            if name in self._saved:
                text = text.replace(f"{{{lane}}}", self._format_variable_reference(name))
        return text.replace("{pin}", self._format_variable_reference(self._pin)) if self._pin else text

    def build_message_pattern(self, message: MsgReceived) -> Object:
        """Return the pattern for a complete message."""
        subject = decode_utf8_lossless(message.subject)
        pattern: Object = {}
        if not subject.startswith("_INBOX."):
            pattern["subject"] = self.build_string_pattern(subject)
        if message.reply:
            pattern["reply"] = self._build_reply_subject_pattern(decode_utf8_lossless(message.reply))
        if message.headers:
            pattern |= self._build_headers_pattern(message.headers)
        return {**pattern, **self._build_payload_pattern(message, subject)}

    def build_string_pattern(self, text: str) -> Json:
        """Return the pattern for a string, which is a literal unless the string has variable parts."""
        found = self._open.fullmatch(text)
        if found is not None and found[3]:
            return {"$type": "time"}
        if found is not None and found[2]:
            return self._capture_or_match_assigned_name(found[2])
        if _VARIABLE.search(text) or any(
            not each[1] and each[2] not in self._saved for each in self._find_variable_parts(text)
        ):
            return {"$regex": self._build_regex(text)}
        return self._open.sub(lambda each: self._format_variable_reference(each[0]), text)

    def _find_variable_parts(self, text: str) -> list[re.Match[str]]:
        return list(self._open.finditer(text))

    def _capture_or_match_assigned_name(self, name: str) -> Json:
        """Return the pattern for a name that the server assigns.

        The first pattern for a name saves the name in a variable, and later patterns compare against that variable.
        """
        if name in self._saved:
            return self._format_variable_reference(name)
        self._saved[name] = None
        return {"$as": self._variables[name]}

    def _format_variable_reference(self, text: str) -> str:
        return "{{u}}" if text == self._prefix else f"{{{{{self._variables[text]}}}}}"

    def _build_regex(self, text: str) -> str:
        parts: list[str] = []
        end = 0
        for found in self._find_variable_parts(text):
            parts += [_escape_regex(text[end : found.start()]), self._regex_for_part(found)]
            end = found.end()
        return "".join([*parts, _escape_regex(text[end:])])

    def _regex_for_part(self, found: re.Match[str]) -> str:
        if found[1] or found[2] in self._saved:
            return self._format_variable_reference(found[0])
        return _ANY_TIME if found[3] else r"\S+"

    # -- parts of a message ---------------------------------------------------------------------------------------

    def _build_reply_subject_pattern(self, reply: str) -> Json:
        if reply.startswith("_INBOX."):
            return {"$type": "nonempty"}
        if not reply.startswith("$JS.ACK."):
            return self.build_string_pattern(reply)
        tokens = [
            int(each) if _DECIMAL.fullmatch(each) else self.build_string_pattern(each) for each in reply.split(".")
        ]
        tokens[_ACK_TIME] = {"$type": "int"}
        return {"$tokens": tokens}

    def _build_headers_pattern(self, block: bytes) -> Object:
        pattern: Object = {}
        status = parse_status(block)
        if status is not None:
            pattern = {"status": status[0], "description": self._build_value_pattern(status[1])}
        values = parse_headers(block)
        if not values:
            return pattern
        if any(len(each) > 1 for each in values.values()):
            return {
                **pattern,
                "headers": {name: [self.build_string_pattern(one) for one in each] for name, each in values.items()},
            }
        described = {name: self._build_header_value_pattern(name, each[0]) for name, each in values.items()}
        return {**pattern, "headers": {"$exact": described}}

    def _build_header_value_pattern(self, name: str, value: str) -> Json:
        if name == "Nats-Pin-Id" and value in self._variables:
            self._pin = value
        if name == "Nats-Stream-Source":  # The header value ends with an ID that is different for each source.
            return (
                {"$regex": self._build_regex(value).rpartition(" ")[0] + r" \S+"}
                if " " in value
                else self.build_string_pattern(value)
            )
        return self.build_string_pattern(value)

    def _build_payload_pattern(self, message: MsgReceived, subject: str) -> Object:
        text = decode_utf8_lossless(message.payload)
        described = subject.startswith(("_INBOX.", *_API_EVENT)) and text.startswith("{")
        value = _parse_json_object(text) if described else None
        if value is not None:
            return {"json": self._build_response_pattern(value)}
        if not _is_utf8(message.payload):
            return {"base64": base64.b64encode(message.payload).decode()}
        return {"text": self.build_string_pattern(text)}

    def _build_response_pattern(self, value: Object) -> Json:
        """Return an exact pattern for a JSON response, with wildcards for the fields that ``compare`` ignores."""
        kept: Object = json.loads(json.dumps(value))
        for noise in NOISE:
            noise(kept)
        noisy = {name: {"$any": True} for name in value if name not in kept}
        described = {name: self._build_value_pattern(each, name) for name, each in kept.items()}
        return {"$exact": {**described, **noisy, **self._relax_delivered_stream_seq(value)}}

    def _relax_delivered_stream_seq(self, value: Object) -> Object:
        """Return a pattern that accepts any ``delivered.stream_seq`` if an existing consumer has delivered nothing.

        Before a consumer's first delivery, ``delivered.stream_seq`` shows how far the server has scanned the stream
        without finding a matching message. The progress of the stream scan depends on the server's internal scheduling
        (CON-POS-014).
        """
        delivered, consumer = value.get("delivered"), (value.get("stream_name"), value.get("name"))
        known = consumer in self._consumers
        self._consumers[consumer] = None
        if not known or not isinstance(delivered, dict) or delivered.get("consumer_seq"):
            return {}
        return {"delivered": {"$object": {"consumer_seq": 0, "stream_seq": {"$type": "int"}}}}

    def _build_value_pattern(self, value: Json, name: str = "") -> Json:
        if isinstance(value, list):
            described = [self._build_value_pattern(each, "source" if name == "sources" else "") for each in value]
            return {"$unordered": described} if name == "sources" and len(described) > 1 else described
        if isinstance(value, dict):
            return self._build_object_pattern(value, name)
        if name in _OPEN:
            return _OPEN[name]
        if not isinstance(value, str):
            return value
        if value in self._servers:
            return {"$type": "string"}
        for beginning in _LEFT_OPEN:
            if value.startswith(beginning):
                return {"$regex": f"{beginning}.*"}
        return self._build_base64_pattern(value) if name in {"hdrs", "data"} else self.build_string_pattern(value)

    def _build_object_pattern(self, value: Object, name: str) -> Json:
        described = {
            key.replace(self._prefix, "{{u}}"): self._build_value_pattern(each, key) for key, each in value.items()
        }
        # Allow extra fields, which nats-server may add for an empty file-based stream or a source that is retrying.
        loose = (name == "state" and value.get("messages") == 0) or name in {"source", "mirror"}
        return {"$object": described} if loose else {"$exact": described}

    def _build_base64_pattern(self, value: str) -> Json:
        data = base64.b64decode(value)
        if not _is_utf8(data):
            return value
        text = decode_utf8_lossless(data)
        if _SOURCE.search(text):
            return {"$base64": {"$regex": _SOURCE.sub(lambda found: found[1] + r"\S+", self._build_regex(text))}}
        return {"$base64": self.build_string_pattern(text)}


def _parse_json_object(text: str) -> Object | None:
    try:
        value = json.loads(text)
    except ValueError:
        return None
    return value if isinstance(value, dict) else None


def _is_utf8(data: bytes) -> bool:
    try:
        data.decode(_UTF8)
    except UnicodeDecodeError:
        return False
    return True


def _escape_regex(text: str) -> str:
    return _SPECIAL.sub(lambda found: f"\\{found[0]}", text)
