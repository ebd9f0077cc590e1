"""Reads the JSON of a server whose release, and even whose implementation, is unknown."""

import base64
import json
import re
from dataclasses import replace
from functools import lru_cache
from typing import Final, final

from refjs.core.api_json.consumer_requests import CONSUMER_CONFIG, read_consumer_config
from refjs.core.api_json.fields import decode_leniently
from refjs.core.api_json.stream_config_request import STREAM_CONFIG, stream_config_of
from refjs.core.types.config import ConsumerConfig, StreamConfig
from refjs.core.types.time_text import TimeTextError, parse_time
from refjs.core.types.units import Nanos

_NUMBER_LIMIT: Final = 1 << 64
_UTC_TIME: Final = re.compile(r"(.{19})\.([0-9]{1,9})Z")


@final
class Fields:
    """A JSON object. A field that is missing or has the wrong type reads as empty."""

    def __init__(self, value: object = None) -> None:
        self.raw: dict[str, object] = value if isinstance(value, dict) else {}

    @classmethod
    def from_json(cls, data: bytes | str) -> Fields:
        """Parse JSON text. Anything but an object is an empty object."""
        try:
            return cls(json.loads(data))
        except ValueError, RecursionError:
            return cls()

    def __bool__(self) -> bool:
        return bool(self.raw)

    def __getitem__(self, name: str) -> Fields:
        return Fields(self.raw.get(name))

    def get_string(self, name: str) -> str:
        """Return a string that can be encoded as UTF-8."""
        return value.encode(errors="replace").decode() if isinstance(value := self.raw.get(name), str) else ""

    def get_integer(self, name: str) -> int:
        """Return an integer, or a boolean as 0 or 1."""
        return int(value) if isinstance(value := self.raw.get(name), int) and abs(value) < _NUMBER_LIMIT else 0

    def get_timestamp(self, name: str) -> Nanos:
        """Return a time, or 0 for Go's zero time."""
        value = self.get_string(name)
        # The general parser is slow, so it sees each second of the usual format only once.
        usual = _UTC_TIME.fullmatch(value)
        time = _parse_time_or_zero(f"{usual[1]}Z" if usual else value)
        return time + int(usual[2].ljust(9, "0")) if usual and time else time

    def get_base64_bytes(self, name: str) -> bytes:
        """Return the bytes of a base64 string."""
        try:
            return base64.b64decode(self.get_string(name))
        except ValueError:
            return b""

    def get_object_array(self, name: str) -> list[Fields]:
        """Return an array of objects."""
        return [Fields(each) for each in value] if isinstance(value := self.raw.get(name), list) else []

    def get_strings(self, name: str) -> list[str]:
        """Return an array of strings."""
        items = value if isinstance(value := self.raw.get(name), list) else []
        return [each.encode(errors="replace").decode() for each in items if isinstance(each, str)]

    def as_stream_config(self) -> StreamConfig | None:
        """Return the object as a stream's configuration, or None if a known field has an unknown value."""
        # Decoding is slow, and the streams of a large account differ mostly in their names and subjects.
        config = _decode_stream_config(json.dumps(self.raw | {"name": "S", "subjects": []})) if self else None
        return config and replace(config, name=self.get_string("name"), subjects=self.get_strings("subjects"))

    def as_consumer_config(self) -> ConsumerConfig | None:
        """Return the object as a consumer's configuration, or None if a known field has an unknown value."""
        names = {key: name for key in ("name", "durable_name") if (name := self.get_string(key))}
        config = _decode_consumer_config(json.dumps(self.raw | dict.fromkeys(names, "C"))) if self else None
        return config and replace(config, name=names.get("name", ""), durable_name=names.get("durable_name", ""))


@lru_cache(4096)
def _parse_time_or_zero(text: str) -> Nanos:
    try:
        return max(parse_time(text), 0) if text else 0
    except TimeTextError:
        return 0


@lru_cache(256)
def _decode_stream_config(text: str) -> StreamConfig | None:
    record = decode_leniently(text.encode(), STREAM_CONFIG)
    return None if isinstance(record, str) else stream_config_of(record)


@lru_cache(256)
def _decode_consumer_config(text: str) -> ConsumerConfig | None:
    record = decode_leniently(text.encode(), CONSUMER_CONFIG)
    return None if isinstance(record, str) else read_consumer_config(record)
