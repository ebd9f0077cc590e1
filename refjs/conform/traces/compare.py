"""Normalises and compares the replies of two servers to the same trace.

The messages of each subscription or request are compared separately. Message order matters within one subscription, but
not between different subscriptions. The arrival times of corresponding messages must agree within a tolerance.
Timestamps in payloads and headers are rewritten as ``@<ms since the trace began>`` and compared with the same tolerance
as arrival times. ``NOISE`` lists the functions that remove other unpredictable values from JSON responses.
"""

import json
import re
from base64 import b64decode
from calendar import timegm
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from time import strptime
from typing import Final, NamedTuple

from refjs.conform.language import imitation
from refjs.conform.language.matching import Json
from refjs.conform.traces.player import Heard, Recording
from refjs.conform.traces.trace import FETCHES_REST, MARK
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour
from refjs.core.types.time_text import TimeTextError, parse_time
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire.client import MsgReceived
from refjs.support.frames import decode_utf8_lossless

_TIME: Final = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?Z")
_MIDNIGHT: Final = "T00:00:00Z"
_LAYOUT: Final = "2006-01-02T15:04:05Z"
"""Go's time layout, which appears in error messages about invalid timestamps."""
_ACK_TIME: Final = re.compile(r"(\$JS\.ACK\.[^ ]+\.)(\d{19})(?=\.)")
_IDENTITY: Final = re.compile(r"(Nats-Stream-Source: [^\r]*) \w{8}\r")
_TOKEN: Final = re.compile(r"(\$JS\.(?:FC\.[^.]+|SNAPSHOT\.RESTORE)\.[^.]+)\.\w+")
"""Matches the subjects of flow-control requests and stream restores, whose last token is random."""
UNORDERED: Final = "any"
"""The name prefix that marks a subscription whose messages may arrive in any order, for example because several timers
expire together.
"""
MEMBER: Final = "#"
"""Subscriptions whose names are equal up to this character are members of a queue group, and are compared as one."""

ANY_TIME: Final = 1 << 62
"""A tolerance that is large enough to disable the comparison of times."""

_ECHOED_TIMES: Final = (".opt_start_time", ".pause_until")
"""The times that come from a request. nats-server repeats their UTC offset, and refjs converts them to UTC."""
_EVENTS: Final = ("io.nats.jetstream.advisory.", "io.nats.jetstream.metric.")
_OF_PLACEMENT: Final = ("cluster", "alternates", "num_replicas", "last_active")
_OF_LEADERS: Final = re.compile(r"\$JS\.EVENT\.ADVISORY\.CONSUMER\.(LEADER_ELECTED|QUORUM_LOST|CREATED|PAUSE)\.")
"""Matches the advisories that a new leader or a new replica may send or repeat."""
_ENDS_FETCH: Final = re.compile(r"NATS/1\.0 40[48] ")
_STATUS: Final = re.compile(r"NATS/1\.0 (\d+) ?([^\r]*)(.*)", re.DOTALL)
_DETAIL: Final = re.compile(r"\[\d+\]\.json\.(?!state|delivered|num_|error|seq|purged|total|message)(.+)")
"""Matches a field of a response, unless it shows which messages are stored or delivered."""
_HEADER_NAME: Final = re.compile(r"\n([\w-]+):")
_INDEX: Final = re.compile(r"\[\d+\]")
_MOMENT: Final = re.compile(r"@(-?\d+)")
_ERROR_TEXT: Final = re.compile(r"(?:json: cannot unmarshal|Time\.UnmarshalJSON:)[^\r]*")
"""Matches the error text that Go's JSON decoder produces for a value of the wrong type."""


class Mismatch(NamedTuple):
    """The first difference between two servers' replies to the same trace.

    ``ours`` is the value that refjs sent, and ``theirs`` is the value that the tested server sent.
    """

    lane: str
    place: str
    ours: Json
    theirs: Json

    @property
    def kind(self) -> str:
        """A key for grouping similar mismatches.

        The key consists of the location of the mismatch, with all numbers removed, and the names of any missing or
        extra fields.
        """
        keys = ""
        if isinstance(self.ours, dict) and isinstance(self.theirs, dict):
            keys = f" -{sorted(self.theirs.keys() - self.ours.keys())} +{sorted(self.ours.keys() - self.theirs.keys())}"
        return re.sub(r"\d+", "", f"{self.lane} {self.place}") + keys

    @property
    def details(self) -> frozenset[str]:
        """The fields or the statuses that differ. It is empty if the later replies probably depend on them."""
        ours, theirs = self.ours, self.theirs
        if self.place.endswith("].headers"):
            statuses = [_STATUS.match(str(each)) for each in (theirs, ours)]
            texts = [f"{each[1]} {each[2]} {_HEADER_NAME.findall(each[3])}" for each in statuses if each]
            return frozenset([" for ".join(texts)] if len(set(texts)) == len(statuses) else [])
        if not (found := _DETAIL.match(self.place)):
            return frozenset()
        path = _INDEX.sub("", found[1])
        members = ours.keys() ^ theirs.keys() if isinstance(ours, dict) and isinstance(theirs, dict) else ()
        return frozenset([f"{path}.{each}" for each in members] or [path])

    def is_among(self, passed: Collection[str]) -> bool:
        """Return whether the difference consists only of the details ``passed``."""
        return bool(passed and self.details) and self.details.issubset(passed)


Observations = Mapping[str, list[Json]]
"""The messages that each request or subscription received, with server-specific names and absolute timestamps replaced
by placeholders.
"""


def normalize_recording(recording: Recording) -> Observations:
    """Return the normalised messages of a recording."""
    lanes: dict[str, list[Json]] = {}
    for lane, heard in recording.lanes.items():
        name = f"{lane.partition(MEMBER)[0]}{MEMBER}0" if MEMBER in lane else lane
        lanes.setdefault(name, []).extend([_normalize_received_message(each, recording) for each in heard])
    for lane, described in lanes.items():
        if recording.is_clustered:
            described[:] = [each for each in described if not _OF_LEADERS.match(get_message_subject(each))]
            if lane.startswith(FETCHES_REST):
                described[:] = [each for each in described if not _ENDS_FETCH.match(_get_message_headers(each))]
        if lane.startswith(UNORDERED):
            # Equal messages are ordered by arrival, because different members of a queue group may have received them.
            described.sort(key=lambda each: (serialize_without_times(each), arrival_time_ms(each) or 0))
    if recording.errors:
        lanes["-ERR"] = list(recording.errors)
    return lanes


def normalize_lane(recording: Recording, lane: str) -> Observations:
    """Return the normalised messages of only the request or subscription ``lane``."""
    return {lane: [_normalize_received_message(each, recording) for each in recording.lanes.get(lane, ())]}


def json_body_of(described: Json) -> dict[str, Json]:
    """Return the JSON body of a recorded message, or an empty dict if the message has no JSON body."""
    value = described.get("json") if isinstance(described, dict) else None
    return value if isinstance(value, dict) else {}


def serialize_without_times(described: Json) -> str:
    """Serialise a recorded message without its timestamps."""
    return _MOMENT.sub("@", json.dumps(described))


def arrival_time_ms(message: Json) -> int | None:
    """Return the time in ms at which a recorded message arrived. An idle heartbeat has no time."""
    found = _MOMENT.fullmatch(str(message.get("at"))) if isinstance(message, dict) else None
    return None if found is None else int(found[1])


def compare_observations(
    ours: Observations, theirs: Observations, tolerance: int, *, strict: bool = True, passed: Collection[str] = ()
) -> Mismatch | None:
    """Return the first difference between two servers' recorded messages, or None if they match.

    ``tolerance`` is the largest allowed difference between two times, in milliseconds. Unless ``strict`` is set,
    differences that no official client acts on are ignored. So are those whose ``details`` are in ``passed``.
    """
    created = None
    for mismatch in _list_mismatches(ours, theirs, tolerance, strict=strict):
        # Nothing depends on a creation time, so a wrong one must not hide a more serious difference after it.
        if is_creation_time_mismatch(mismatch):
            created = created or mismatch
        elif not mismatch.is_among(passed):
            return mismatch
    return created


def is_creation_time_mismatch(mismatch: Mismatch) -> bool:
    """Return whether a difference is in a creation time. It is reported only if nothing else differs."""
    return mismatch.place.endswith(".created")


def without_prefixed_fields(lanes: Observations, prefix: str) -> Observations:
    """Return the recorded messages without the JSON fields whose names start with ``prefix``."""
    return {lane: [_drop_prefixed_fields(each, prefix) for each in heard] for lane, heard in lanes.items()}


def _drop_prefixed_fields(value: Json, prefix: str) -> Json:
    if not isinstance(value, dict):
        return value
    kept = {name: _drop_prefixed_fields(each, prefix) for name, each in value.items() if not name.startswith(prefix)}
    return {name: each for name, each in kept.items() if name != "metadata" or each}


def _list_mismatches(ours: Observations, theirs: Observations, tolerance: int, *, strict: bool) -> Iterator[Mismatch]:
    for lane in [*ours, *(lane for lane in theirs if lane not in ours)]:
        expected, actual = list(ours.get(lane, [])), list(theirs.get(lane, []))
        if lane.startswith(UNORDERED) and len(expected) != len(actual):
            expected, actual = _move_unmatched_last(expected, actual), _move_unmatched_last(actual, expected)
        for found in _compare(expected, actual, "", tolerance, strict=strict):
            yield Mismatch(lane, *found)


def _move_unmatched_last(messages: Sequence[Json], others: Sequence[Json]) -> list[Json]:
    """Move the messages that ``others`` lacks to the end, so that none is compared with an unrelated message."""
    left = Counter(map(get_message_subject, others))
    matched, unmatched = list[Json](), list[Json]()
    for message in messages:
        left[get_message_subject(message)] -= 1
        (matched if left[get_message_subject(message)] >= 0 else unmatched).append(message)
    return matched + unmatched


def get_message_subject(described: Json) -> str:
    """Return the subject of a recorded message."""
    return str(described.get("subject")) if isinstance(described, dict) else ""


def _get_message_headers(described: Json) -> str:
    return str(described.get("headers")) if isinstance(described, dict) else ""


def compare_for_profile(
    profile: ReleaseBehaviour,
    ours: Observations,
    theirs: Observations,
    tolerance: int,
    *,
    strict: bool = True,
    passed: Collection[str] = (),
) -> Mismatch | None:
    """Return the first difference between two servers' recorded messages, or None if they match.

    If ``profile`` belongs to an older nats-server release line, error descriptions are ignored, because older releases
    word them differently.
    """
    compare = partial(compare_observations, tolerance=tolerance, strict=strict, passed=passed)
    mismatch = compare(ours, theirs)
    if mismatch is None or profile.api_level == DEFAULT.api_level:
        return mismatch
    return compare(_strip_error_texts(ours), _strip_error_texts(theirs))


def _strip_error_texts(lanes: Observations) -> Observations:
    return {lane: [_strip_error_text(each) for each in heard] for lane, heard in lanes.items()}


def _strip_error_text(value: Json) -> Json:
    if isinstance(value, list):
        return [_strip_error_text(each) for each in value]
    if isinstance(value, dict):
        return {
            name: _strip_error_text(each)
            for name, each in value.items()
            if name != "description" or "err_code" not in value
        }
    return value


# -- normalising


def _normalize_received_message(heard: Heard, recording: Recording) -> Json:
    message = heard.message
    described: dict[str, Json] = {"at": f"@{heard.at // MILLISECOND}"}
    subject = _neutral(decode_utf8_lossless(message.subject), recording)
    if not subject.startswith("_INBOX."):
        described["subject"] = subject
    if message.reply:
        described["reply"] = _neutral(decode_utf8_lossless(message.reply), recording)
    if message.headers:
        described["headers"] = _ERROR_TEXT.sub("~", _neutral(decode_utf8_lossless(message.headers), recording))
    return {**described, **_normalize_payload(message, recording)}


def _normalize_payload(message: MsgReceived, recording: Recording) -> dict[str, Json]:
    text = _neutral(decode_utf8_lossless(message.payload), recording)
    if not text.startswith("{"):
        return {"text": text}
    try:
        value = json.loads(text)
    except ValueError:
        return {"text": text}
    for noise in NOISE:
        noise(value)
    _account_usage(value, is_shared=not recording.has_accounts)
    _decode_msg_get(value, recording)
    if recording.is_clustered and imitation.is_api_response(value):
        value = _drop_placement(value)
    return {"json": value}


def _drop_placement(value: Json) -> Json:
    """Remove the fields that depend on the servers of a stream or a consumer. ``Operate`` steps check those servers."""
    if isinstance(value, list):
        return [_drop_placement(each) for each in value]
    if isinstance(value, dict):
        return {name: _drop_placement(each) for name, each in value.items() if name not in _OF_PLACEMENT}
    return value


def _decode_msg_get(value: dict[str, Json], recording: Recording) -> None:
    """Decode the base64 fields of a MSG.GET response, so that the trace-specific names in them can be normalised."""
    message = value.get("message")
    if isinstance(message, dict):
        for key in ("hdrs", "data"):
            with suppress(KeyError, ValueError):  # Invalid base64 is compared as it is.
                message[key] = _neutral(decode_utf8_lossless(b64decode(str(message[key]))), recording)


def _neutral(text: str, recording: Recording) -> str:
    """Replace the random names in ``text`` with placeholders, and replace each timestamp with ``@<ms>``."""
    for lane, name in recording.names.items():
        text = text.replace(name, f"{{{lane}}}")
    text = text.replace(recording.prefix, MARK)
    for name in recording.server_names:
        text = text.replace(f'"{name}"', '"SERVER"')
    if recording.release:
        text = text.replace(f'"{recording.release}"', '"RELEASE"')
    if "Z" in text:
        text = _TIME.sub(lambda match: _format_relative_time(_parse_timestamp(match), recording.began, match[0]), text)
    if "Nats-Stream-Source" in text:
        text = _IDENTITY.sub(r"\1 ~\r", text)
    if "$JS." not in text:
        return text
    text = _TOKEN.sub(r"\1.~", text)
    return _ACK_TIME.sub(lambda match: match[1] + _format_relative_time(int(match[2]), recording.began, match[2]), text)


def _parse_timestamp(match: re.Match[str]) -> Nanos | None:
    """Parse a timestamp that the server generated, and return it in nanoseconds.

    Returns None for Go's time layout string and for timestamps at exactly midnight. Midnight timestamps come from the
    trace's own requests, so they must not be normalised.
    """
    if match[0].endswith(_MIDNIGHT) or match[0] == _LAYOUT:
        return None
    return _parse_epoch_seconds(match[1]) * SECOND + int((match[2] or "").ljust(9, "0"))


@lru_cache(1024)
def _parse_epoch_seconds(text: str) -> int:
    return timegm(strptime(text, "%Y-%m-%dT%H:%M:%S"))


def _format_relative_time(time: Nanos | None, began: Nanos, text: str) -> str:
    return text if time is None else f"@{(time - began) // MILLISECOND}"


def _account_usage(value: dict[str, Json], *, is_shared: bool) -> None:
    """Remove the account's API counters, and also its usage figures if other traces share the account."""
    if value.get("type") == "io.nats.jetstream.api.v1.account_info_response":
        if is_shared:
            for key in ("memory", "storage", "reserved_memory", "reserved_storage", "streams", "consumers"):
                value.pop(key, None)
        value.pop("api", None)


def _drop_advisory_id(value: dict[str, Json]) -> None:
    """Remove an advisory's ID, which is unique to each advisory (EVT-GEN-001)."""
    if str(value.get("type")).startswith(_EVENTS):
        value.pop("id", None)


def _phantom(value: dict[str, Json]) -> None:
    """Remove sequence 0 from a stream's ``deleted`` list.

    nats-server wrongly reports sequence 0 as deleted for an empty stream with file storage.
    """
    state = value.get("state")
    if isinstance(state, dict) and state.get("deleted") == [0]:
        del state["deleted"], state["num_deleted"]


def _sources(value: dict[str, Json]) -> None:
    """Normalise the timing-dependent fields in the status of sources and mirrors.

    The ``active`` time of each source or mirror is set to 0. If a source has never been active, its ``error`` and
    ``filter_subject`` fields are removed, because they appear only after a random delay. Sources are sorted by name,
    because the server lists them in arbitrary order.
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
    """Remove the JSON decoder's error text, which depends on the Go version that built the server."""
    error = value.get("error")
    if isinstance(error, dict) and "description" in error:
        error["description"] = _ERROR_TEXT.sub("~", str(error["description"]))


def _mark_pause_time_approximate(value: dict[str, Json]) -> None:
    """Mark ``pause_remaining`` for comparison with a tolerance, because its value depends on the request time."""
    consumers = value.get("consumers")
    for each in [value, *(consumers if isinstance(consumers, list) else [])]:
        if isinstance(each, dict) and isinstance(remaining := each.get("pause_remaining"), int):
            each["pause_remaining"] = f"@{remaining // MILLISECOND}"


def _mark_ack_time_approximate(value: dict[str, Json]) -> None:
    """Mark the ``ack_time`` field of an ack metric (EVT-MET-001) for comparison with a tolerance."""
    if isinstance(value.get("ack_time"), int):
        value["ack_time"] = f"@{int(str(value['ack_time'])) // MILLISECOND}"


NOISE: Final = (
    _drop_advisory_id,
    _phantom,
    _sources,
    _mark_pause_time_approximate,
    _decoder_words,
    _mark_ack_time_approximate,
)
"""The functions that normalise JSON responses before comparison. docs/internals/testing.md explains why each
normalisation is needed.
"""

# -- comparing


def _compare(
    ours: Json, theirs: Json, location: str, tolerance: int, *, strict: bool
) -> Iterator[tuple[str, Json, Json]]:
    if isinstance(ours, dict) and isinstance(theirs, dict):
        if ours == theirs and repr(ours) == repr(theirs):  # Equality alone ignores the order and the types.
            return
        # Any other JSON payload was published by a client, and must arrive unchanged.
        strict = strict or (location.endswith("].json") and not imitation.is_api_response(ours))
        if list(ours) != list(theirs) and (strict or not _has_same_significant_fields(ours, theirs, location)):
            yield location, ours, theirs
        for key in ours:
            if key in theirs:
                yield from _compare(ours[key], theirs[key], f"{location}.{key}", tolerance, strict=strict)
    elif isinstance(ours, list) and isinstance(theirs, list):
        for index, pair in enumerate(zip(ours, theirs, strict=False)):
            yield from _compare(*pair, f"{location}[{index}]", tolerance, strict=strict)
        if len(ours) != len(theirs):
            at = min(len(ours), len(theirs))
            yield f"{location}[{at}]", ours[at:], theirs[at:]
    elif isinstance(ours, str) and isinstance(theirs, str):
        if not _is_text_within_time_tolerance(ours, theirs, tolerance) and (
            strict or not _differs_only_in_wording(ours, theirs, location)
        ):
            yield location, ours, theirs
    elif ours != theirs or type(ours) is not type(theirs):
        yield location, ours, theirs


def _has_same_significant_fields(ours: Mapping[str, Json], theirs: Mapping[str, Json], location: str) -> bool:
    """Return whether two objects have the same fields, apart from their order and fields that no client acts on."""
    parent = location.partition("].")[2]
    return all(
        imitation.classify_missing_field(parent, name, ours[name]) for name in ours.keys() - theirs.keys()
    ) and all(imitation.classify_extra_field(parent, name, theirs[name]) for name in theirs.keys() - ours.keys())


def _differs_only_in_wording(ours: str, theirs: str, location: str) -> bool:
    """Return whether two strings differ only in wording that no client acts on."""
    path = location.partition("].")[2]
    if not path:
        return imitation.classify_error_line(f"-ERR {ours}", f"-ERR {theirs}") is not None
    if path.endswith(_ECHOED_TIMES) and _is_same_instant(ours, theirs):
        return True
    if path != "headers":
        return imitation.classify_differing_value(path, ours, theirs) is not None
    expected, actual = _STATUS.fullmatch(ours), _STATUS.fullmatch(theirs)
    if expected is None or actual is None or expected.group(1, 3) != actual.group(1, 3):
        return False
    return imitation.classify_differing_value("description", expected[2], actual[2]) is not None


def _is_same_instant(ours: str, theirs: str) -> bool:
    try:
        return parse_time(ours) == parse_time(theirs)
    except TimeTextError:
        return False


def _is_text_within_time_tolerance(ours: str, theirs: str, tolerance: int) -> bool:
    if ours == theirs:
        return True
    if "@" not in ours or _MOMENT.sub("@", ours) != _MOMENT.sub("@", theirs):
        return False
    moments = zip(_MOMENT.findall(ours), _MOMENT.findall(theirs), strict=True)
    return all(abs(int(our) - int(their)) <= tolerance for our, their in moments)
