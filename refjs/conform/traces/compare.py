"""What two servers did in the same trace, put into the same words and compared.

Lane by lane: the order of messages on one subscription counts, that between subscriptions does not, and neither does
when a message came, as long as both servers agree within a tolerance.  Points in time, in answers and in headers too,
are written ``@<ms since the trace began>`` and compared with the same tolerance.  What is normalised away beyond that
stands in ``NOISE`` with its reason.
"""

from __future__ import annotations

import json
import re
from base64 import b64decode
from calendar import timegm
from collections.abc import Mapping, Sequence
from functools import lru_cache
from time import strptime
from typing import Final, NamedTuple

from refjs.conform.frames import text_of
from refjs.conform.matching import Json
from refjs.conform.traces.play import Heard, Recording
from refjs.conform.traces.trace import MARK
from refjs.types.profile import DEFAULT, Profile
from refjs.types.units import MILLISECOND, SECOND, Nanos
from refjs.wire.client import MsgReceived

_TIME: Final = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?Z")
_MIDNIGHT: Final = "T00:00:00Z"
_LAYOUT: Final = "2006-01-02T15:04:05Z"
"""How a complaint about a time says what one looks like."""
_ACK_TIME: Final = re.compile(r"(\$JS\.ACK\.\S+\.)(\d{19})(?=\.)")
_IDENTITY: Final = re.compile(r"(Nats-Stream-Source: [^\r]*) \w{8}\r")
_TOKEN: Final = re.compile(r"(\$JS\.(?:FC\.[^.]+|SNAPSHOT\.RESTORE)\.[^.]+)\.\w+")
"""Names of flow-control requests and of restores, which are chance."""
UNORDERED: Final = "any"
"""How lanes begin on which the order is chance: that of the messages that expire together, say."""

ANY_TIME: Final = 1 << 62
"""A tolerance that no trace reaches: its times are not those of a clock."""

_EVENTS: Final = ("io.nats.jetstream.advisory.", "io.nats.jetstream.metric.")
_MOMENT: Final = re.compile(r"@(-?\d+)")
_ERROR_TEXT: Final = re.compile(r"(?:json: cannot unmarshal|Time\.UnmarshalJSON:)[^\r]*")
"""Of a value of a wrong type."""


class Mismatch(NamedTuple):
    """The first place where two recordings of a trace differ; ``ours`` and ``theirs`` are what each says there."""

    lane: str
    place: str
    ours: Json
    theirs: Json

    @property
    def kind(self) -> str:
        """What differences have in common that are probably one: the place without its numbers, and the keys."""
        keys = ""
        if isinstance(self.ours, dict) and isinstance(self.theirs, dict):
            keys = f" -{sorted(self.theirs.keys() - self.ours.keys())} +{sorted(self.ours.keys() - self.theirs.keys())}"
        return re.sub(r"\d+", "", f"{self.lane} {self.place}") + keys


Observations = Mapping[str, list[Json]]
"""What came on each lane, in words that do not depend on the server or the time of day."""


def observe(recording: Recording) -> Observations:
    """Return what was heard, normalised."""
    lanes = {lane: [_describe(each, recording) for each in heard] for lane, heard in recording.lanes.items()}
    for lane, described in lanes.items():
        if lane.startswith(UNORDERED):
            described.sort(key=without_times)
    if recording.errors:
        lanes["-ERR"] = list(recording.errors)
    return lanes


def agrees(recording: Recording, lane: str, expected: Sequence[Json]) -> bool:
    """Tell whether what was heard on ``lane`` is what is ``expected``, whenever it was."""
    heard = [_describe(each, recording) for each in recording.lanes.get(lane, ())]
    return _compare(list(expected), heard, "", ANY_TIME) is None


def body_of(described: Json) -> dict[str, Json]:
    """Return the JSON object in an observed message, or an empty one if the message has none."""
    value = described.get("json") if isinstance(described, dict) else None
    return value if isinstance(value, dict) else {}


def without_times(described: Json) -> str:
    """Return what was heard as text, without when."""
    return _MOMENT.sub("@", json.dumps(described))


def compare(ours: Observations, theirs: Observations, tolerance: int) -> Mismatch | None:
    """Return the first difference, None where there is none; ``tolerance`` is in ms."""
    for lane in [*ours, *(lane for lane in theirs if lane not in ours)]:
        found = _compare(list(ours.get(lane, [])), list(theirs.get(lane, [])), "", tolerance)
        if found is not None:
            location, our_value, their_value = found
            return Mismatch(lane, location, our_value, their_value)
    return None


def compare_as(profile: Profile, ours: Observations, theirs: Observations, tolerance: int) -> Mismatch | None:
    """Compare as ``compare`` does, but not the words of errors where releases before the newest line have others."""
    if profile.api_level == DEFAULT.api_level:
        return compare(ours, theirs, tolerance)
    return compare(_without_words(ours), _without_words(theirs), tolerance)


def _without_words(lanes: Observations) -> Observations:
    return {lane: [_coded(each) for each in heard] for lane, heard in lanes.items()}


def _coded(value: Json) -> Json:
    if isinstance(value, list):
        return [_coded(each) for each in value]
    if isinstance(value, dict):
        return {name: _coded(each) for name, each in value.items() if name != "description" or "err_code" not in value}
    return value


# -- normalising


def _describe(heard: Heard, recording: Recording) -> Json:
    message = heard.message
    described: dict[str, Json] = {"at": f"@{heard.at // MILLISECOND}"}
    subject = _neutral(text_of(message.subject), recording)
    if not subject.startswith("_INBOX."):
        described["subject"] = subject
    if message.reply:
        described["reply"] = _neutral(text_of(message.reply), recording)
    if message.headers:
        described["headers"] = _ERROR_TEXT.sub("~", _neutral(text_of(message.headers), recording))
    return {**described, **_payload(message, recording)}


def _payload(message: MsgReceived, recording: Recording) -> dict[str, Json]:
    text = _neutral(text_of(message.payload), recording)
    if not text.startswith("{"):
        return {"text": text}
    try:
        value = json.loads(text)
    except ValueError:
        return {"text": text}
    for noise in NOISE:
        noise(value)
    _read_message(value, recording)
    return {"json": value}


def _read_message(value: dict[str, Json], recording: Recording) -> None:
    """Turn the base64 of MSG.GET into text: names stand in it that differ from trace to trace."""
    message = value.get("message")
    if isinstance(message, dict):
        for key in ("hdrs", "data"):
            if key in message:
                message[key] = _neutral(text_of(b64decode(str(message[key]))), recording)


def _neutral(text: str, recording: Recording) -> str:
    """Return ``text`` without names that were given by chance, and with every point in time as ``@<ms>``."""
    for lane, name in recording.names.items():
        text = text.replace(name, f"{{{lane}}}")
    text = text.replace(recording.prefix, MARK)
    for name in recording.server_names:
        text = text.replace(f'"{name}"', '"SERVER"')
    if recording.release:
        text = text.replace(f'"{recording.release}"', '"RELEASE"')
    text = _TIME.sub(lambda match: _moment(_nanos(match), recording.began, match[0]), text)
    text = _IDENTITY.sub(r"\1 ~\r", _TOKEN.sub(r"\1.~", text))
    return _ACK_TIME.sub(lambda match: match[1] + _moment(int(match[2]), recording.began, match[2]), text)


def _nanos(match: re.Match[str]) -> Nanos | None:
    """Return a time that a server told; None for none, and for a midnight, which only a trace itself has written."""
    if match[0].endswith(_MIDNIGHT) or match[0] == _LAYOUT:
        return None
    return _seconds(match[1]) * SECOND + int((match[2] or "").ljust(9, "0"))


@lru_cache(1024)
def _seconds(text: str) -> int:
    return timegm(strptime(text, "%Y-%m-%dT%H:%M:%S"))


def _moment(time: Nanos | None, began: Nanos, text: str) -> str:
    return text if time is None else f"@{(time - began) // MILLISECOND}"


def _account_usage(value: dict[str, Json]) -> None:
    """All traces share one account: what it uses depends on the others."""
    if value.get("type") == "io.nats.jetstream.api.v1.account_info_response":
        for key in ("memory", "storage", "reserved_memory", "reserved_storage", "streams", "consumers", "api"):
            value.pop(key, None)


def _advisory_id(value: dict[str, Json]) -> None:
    """Each advisory has an identity of its own (EVT-GEN-001)."""
    if str(value.get("type")).startswith(_EVENTS):
        value.pop("id", None)


def _phantom(value: dict[str, Json]) -> None:
    """Leave out that an empty file stream of nats-server calls sequence 0 deleted, which no stream has."""
    state = value.get("state")
    if isinstance(state, dict) and state.get("deleted") == [0]:
        del state["deleted"], state["num_deleted"]


def _sources(value: dict[str, Json]) -> None:
    """Leave out when an origin was heard last, and all that is told once it is looked for: after a random while.

    In which order sources are told is chance.
    """
    streams = value.get("streams")
    for stream in streams if isinstance(streams, list) else []:
        if isinstance(stream, dict):
            _sources(stream)
    sources = value.get("sources")
    if isinstance(sources, list):
        sources.sort(key=lambda source: json.dumps(source["name"]) if isinstance(source, dict) else "")
    for source in [value.get("mirror"), *(sources if isinstance(sources, list) else [])]:
        if isinstance(source, dict) and source.get("active") == -1:
            source.pop("error", None)
            source.pop("filter_subject", None)
        elif isinstance(source, dict) and "active" in source:
            source["active"] = 0


def _decoder_words(value: dict[str, Json]) -> None:
    """Leave out how the JSON decoder complains: the words are those of the Go release that built the server."""
    error = value.get("error")
    if isinstance(error, dict) and "description" in error:
        error["description"] = _ERROR_TEXT.sub("~", str(error["description"]))


def _pause_remaining(value: dict[str, Json]) -> None:
    """Compare what is left of a pause like a point in time: it depends on when it was asked for."""
    consumers = value.get("consumers")
    for each in [value, *(consumers if isinstance(consumers, list) else [])]:
        if isinstance(each, dict) and isinstance(each.get("pause_remaining"), int):
            each["pause_remaining"] = f"@{each['pause_remaining'] // MILLISECOND}"


def _ack_time(value: dict[str, Json]) -> None:
    """Compare how long an acknowledgement took (EVT-MET-001) like a point in time."""
    if isinstance(value.get("ack_time"), int):
        value["ack_time"] = f"@{int(str(value['ack_time'])) // MILLISECOND}"


NOISE: Final = (_account_usage, _advisory_id, _phantom, _sources, _pause_remaining, _decoder_words, _ack_time)
"""What is left out of JSON answers before they are compared; docs/divergences.md gives the reasons."""

# -- comparing


def _compare(ours: Json, theirs: Json, location: str, tolerance: int) -> tuple[str, Json, Json] | None:
    if isinstance(ours, dict) and isinstance(theirs, dict):
        if list(ours) != list(theirs):
            return location, ours, theirs
        pairs = [(f"{location}.{key}", ours[key], theirs[key]) for key in ours]
    elif isinstance(ours, list) and isinstance(theirs, list):
        pairs = [(f"{location}[{index}]", *pair) for index, pair in enumerate(zip(ours, theirs, strict=False))]
    elif isinstance(ours, str) and isinstance(theirs, str):
        return None if _same_text(ours, theirs, tolerance) else (location, ours, theirs)
    else:
        return None if ours == theirs and type(ours) is type(theirs) else (location, ours, theirs)
    for each, our_value, their_value in pairs:
        found = _compare(our_value, their_value, each, tolerance)
        if found is not None:
            return found
    if isinstance(ours, list) and isinstance(theirs, list) and len(ours) != len(theirs):
        at = min(len(ours), len(theirs))
        return f"{location}[{at}]", ours[at:], theirs[at:]
    return None


def _same_text(ours: str, theirs: str, tolerance: int) -> bool:
    if ours == theirs:
        return True
    if "@" not in ours or _MOMENT.sub("@", ours) != _MOMENT.sub("@", theirs):
        return False
    moments = zip(_MOMENT.findall(ours), _MOMENT.findall(theirs), strict=True)
    return all(abs(int(our) - int(their)) <= tolerance for our, their in moments)
