"""Draws the fields of a request from the table with which the server decodes it.

A field gets a value that suits its type. ``_MEANINGS`` supplies better values for the fields that refer to the state,
such as sequences and subjects. A field that is added to the server is therefore drawn without a change to this module.
Random traces and the plans of the simulator both get their settings here.
"""

from collections.abc import Callable, Collection, Mapping
from typing import Final

from refjs.conform.generator.draft import Draft, Option, notes_as_strings
from refjs.conform.language.matching import Json
from refjs.conform.traces.api_levels import api_level_of_field_or_header
from refjs.conform.traces.builder import Object
from refjs.conform.traces.run import PREFIX
from refjs.conform.traces.trace import MARK
from refjs.core.api_json import fields
from refjs.core.api_json.fields import Kind, Struct
from refjs.core.subject.grammar import matches
from refjs.core.types.units import MILLISECOND, SECOND

HOUR: Final = 3600 * SECOND
LONG_AGO: Final = "2020-01-01T00:00:00Z"
FAR_AHEAD: Final = "2090-01-01T00:00:00Z"
_TAILS: Final = ("a", "a", "b", "c", "x.a", "x.b")
_PATTERN_TAILS: Final = (">", ">", "*", "x.*", "*.a", "x.>", "a", "a", "b", "x.a", "none")
_ODD_SUBJECTS: Final = ("", "%..a", "%.a.", "%.>.a", "%.a b", "%.*x", "%.a>", "%.a>", "%.x.a>", "%")
_ODD_TAILS: Final = ("a>", "ab", "*x", "x.a>", "é")
"""Valid ends of a subject that resemble wildcards or other subjects."""
_ODD_DESTINATIONS: Final = ("$JS.API.STREAM.INFO.%S", "$JS.ACK.%S", "r%.a\r\nb", "r%.a b", "r%.*", "%.a", "")
_ODD_TEXTS: Final = ("", " ", "a b", "a.b", "*", ">", "a/b", "é", "a" * 256)
_PREFIXES: Final = ("api", "deliver")
"""The fields of an external source. The server publishes below them, which must not reach the streams of its user."""
_SHORT_MS: Final = (110, 170, 260, 410)
_RECORD: Final = (16, 30)
"""The bytes that a stream in memory and a stream in files count besides the subject and the payload."""
_CENTURY: Final = 100 * 365 * 24 * HOUR
_USED: Final = 0.65
"""The probability that a request has a field that its trace enables."""
COMPANIONS: Final[dict[str, Object]] = {
    "discard_new_per_subject": {"discard": "new", "max_msgs_per_subject": 2},
    "subject_delete_marker_ttl": {"allow_msg_ttl": True},
}
"""The fields without which another field is refused or has no effect."""
_NEEDED_BY_POLICY: Final = {"by_start_sequence": "opt_start_seq", "by_start_time": "opt_start_time"}


def stream_subject_prefix(draft: Draft) -> str:
    """Return the first token of the subjects that the current stream usually holds."""
    return "t%" if draft.stream_name == "%T" else "%"


def _usual_subject_suffixes(draft: Draft) -> tuple[str, ...]:
    return ("a", "b") if draft.has_feature("two subjects", 0.4) else _TAILS


def _has_odd_subjects(draft: Draft) -> bool:
    """Return whether the trace uses odd subjects throughout. They matter only if a filter meets a stored message."""
    return draft.has_feature(Option.BOUNDARIES) and draft.has_feature("odd subjects", 0.25)


def draw_literal_subject(draft: Draft) -> str:
    """Return a subject that the current stream most likely listens to."""
    listened = draft.config.get("subjects")
    patterns = [str(each).encode() for each in listened] if isinstance(listened, list) else []
    tails = _ODD_TAILS if _has_odd_subjects(draft) and draft.happens(0.6) else _usual_subject_suffixes(draft)
    candidates = [f"{first}.{tail}" for first in ("%", "t%", "o%") for tail in tails]
    found = [each for each in candidates if any(matches(pattern, each.encode()) for pattern in patterns)]
    return (
        draft.pick(*found) if found and draft.happens(0.98) else f"{stream_subject_prefix(draft)}.{draft.pick(*_TAILS)}"
    )


def draw_stored_subject(draft: Draft) -> str:
    """Return the subject of a stored message, or else any subject."""
    seqs = list_stored_seqs(draft)
    return subject_at(draft, draft.pick(*seqs)) if seqs and draft.happens(0.85) else draw_literal_subject(draft)


def subject_at(draft: Draft, seq: int) -> str:
    """Return the subject of the current stream's message ``seq``, or an empty string if there is none."""
    message = None if draft.stream is None else draft.stream.replica.stream.store.get(seq)
    return "" if message is None else message.subject.decode(errors="replace").replace(PREFIX, MARK)


def draw_filter_subject(draft: Draft) -> str:
    """Return a filter, which may have wildcards."""
    if draft.should_use_boundary():
        return draft.pick(*_ODD_SUBJECTS)
    if _has_odd_subjects(draft) and draft.happens(0.5):
        return f"{stream_subject_prefix(draft)}.{draft.pick(*_ODD_TAILS)}"
    return (
        draw_stored_subject(draft)
        if draft.happens(0.4)
        else f"{stream_subject_prefix(draft)}.{draft.pick(*_PATTERN_TAILS)}"
    )


def draw_filter_subjects(draft: Draft) -> Json:
    """Return filters that seldom overlap."""
    if draft.happens(0.2):
        return [draw_filter_subject(draft) for _ in range(draft.pick(1, 2, 3))]
    tails = draft.chance.sample(("a", "b", "c", draft.pick("x.*", "x.>", "x.a"), "none"), draft.pick(1, 2, 2, 3))
    tails = ["a", "b"] if draft.has_feature("two subjects", 0.4) and draft.happens(0.6) else tails
    return [f"{stream_subject_prefix(draft)}.{tail}" for tail in tails]


def list_stored_seqs(draft: Draft) -> list[int]:
    """Return the sequences of the current stream's messages."""
    stream = draft.stream
    return [] if stream is None else [message.seq for message in stream.replica.stream.store.messages()]


def last_seq(draft: Draft) -> int:
    """Return the current stream's last sequence."""
    stream = draft.stream
    return 0 if stream is None else stream.replica.stream.store.last_seq


def draw_stream_seq(draft: Draft) -> int:
    """Return the sequence of a stored message, or one at or beside an end of the stream."""
    seqs, last = list_stored_seqs(draft), last_seq(draft)
    if seqs and draft.happens(0.75):
        return draft.pick(seqs[0], seqs[-1], draft.pick(*seqs), draft.pick(*seqs))
    first = seqs[0] if seqs else last + 1
    return draft.pick(
        max(first - 1, 0), draft.chance.randint(min(first, last), last), last, last + 1, last + 2, last + 9
    )


def draw_count(draft: Draft) -> int:
    """Return a small count, or one beside the number of stored messages."""
    return draft.pick(1, 1, 2, 2, 3, 5, max(len(list_stored_seqs(draft)) + draft.pick(-1, 0, 1), 1))


def draw_byte_size(draft: Draft) -> int:
    """Return a number of bytes that a few messages reach, or one beside the stream's current size."""
    stream = draft.stream
    used = 0 if stream is None else stream.replica.stream.store.bytes
    if draft.has_feature("equal messages", 0.2):
        return draft.pick(1, 2, 3) * (_RECORD[draft.has_feature(Option.FILE)] + len(f"{PREFIX}.a") + 1) + draft.pick(
            -1, 0, 0, 1
        )
    return used + draft.pick(-1, 0, 1) if used and draft.happens(0.3) else draft.pick(60, 100, 160, 250, 400, 1000)


def _limit_scale_factor(draft: Draft) -> int:
    """Return the factor for a limit. A long trace can fill a stream that holds many messages."""
    return 10 if draft.has_feature(Option.LONG) and draft.has_feature("high limits", 0.7) else 1


def draw_duration(draft: Draft) -> int:
    """Return a duration that ends within the trace if the trace depends on time, and otherwise long after it."""
    return draft.pick(*_SHORT_MS) * MILLISECOND if draft.is_timed and draft.happens(0.85) else draft.pick(1, 2) * HOUR


def draw_timestamp(draft: Draft) -> str:
    """Return the time between two earlier steps, the timestamp of a stored message, or a distant time."""
    read = notes_as_strings(draft.notes_of_kind(f"read messages {draft.stream_name}"))
    if read and draft.happens(0.4):
        return f"{{time {draft.pick(*read)}}}"
    if draft.steps and draft.happens(0.75):
        return f"{{@{max(draft.pick(*draft.steps).at - 4, 0)}}}"
    return draft.pick(LONG_AGO, FAR_AHEAD)


def _draw_deadline(draft: Draft) -> str:
    if draft.is_timed and draft.happens(0.7):
        return f"{{@{draft.now + draft.pick(*_SHORT_MS)}}}"
    return draft.pick(LONG_AGO, *[f"{{@{HOUR // MILLISECOND}}}"] * 2)


def draw_destination_subject(draft: Draft, usual: str) -> str:
    """Return ``usual``, or rarely a subject to which the server should refuse to send."""
    return draft.pick(*_ODD_DESTINATIONS) if draft.should_use_boundary(0.2) else usual


def draw_subject_transform(draft: Draft, first: str = "d%") -> Object:
    """Return a subject transform whose destinations start with the token ``first``."""
    source, target = draft.pick(
        (">", ">"),
        ("a", "b"),
        ("*", "{{wildcard(1)}}"),
        ("x.*", "y.{{wildcard(1)}}"),
        ("*.*", "$2.$1"),
        ("*", "{{partition(2,1)}}.{{wildcard(1)}}"),
        (
            "*.*",
            "{{split(1,x)}}.{{wildcard(2)}}"
            if draft.should_use_boundary(0.3)
            else "{{split(1,y)}}.{{slicefromleft(2,1)}}",
        ),
    )
    return {
        "src": f"{stream_subject_prefix(draft)}.{source}",
        "dest": draw_destination_subject(draft, f"{first}.{target}"),
    }


def _make_random_chooser(*choices: Json) -> Callable[[Draft], Json]:
    return lambda draft: draft.pick(*choices)


_MEANINGS: Final[Mapping[str, Callable[[Draft], Json]]] = {
    **dict.fromkeys(("seq", "opt_start_seq", "up_to_seq"), draw_stream_seq),
    **dict.fromkeys(
        ("filter", "filter_subject", "subject", "subjects_filter", "next_by_subj", "last_by_subj"), draw_filter_subject
    ),
    **dict.fromkeys(("filter_subjects", "multi_last"), draw_filter_subjects),
    "max_msgs": lambda draft: draw_count(draft) * _limit_scale_factor(draft),
    "max_bytes": lambda draft: draw_byte_size(draft) * _limit_scale_factor(draft),
    "max_msgs_per_subject": lambda draft: draft.pick(1, 1, 2, 2, 3) * _limit_scale_factor(draft),
    "max_msg_size": _make_random_chooser(4, 30, 90),
    "first_seq": _make_random_chooser(1, 2, 10, 1000),
    "offset": _make_random_chooser(0, 1, 2, 9, -1),
    "num_replicas": _make_random_chooser(0, 1, 1, 3),
    "subject_transform": lambda draft: draw_subject_transform(draft, draft.pick(stream_subject_prefix(draft), "d%")),
    "subject_transforms": lambda draft: [draw_subject_transform(draft) for _ in range(draft.pick(1, 1, 2))],
    "republish": lambda draft: {**draw_subject_transform(draft, "r%"), "headers_only": draft.happens(0.3)},
    "subject_delete_marker_ttl": lambda draft: SECOND if draft.is_timed and draft.happens(0.7) else HOUR,
    **dict.fromkeys(_PREFIXES, _make_random_chooser("d%", "e%")),
    "compression": _make_random_chooser("s2", "s2", "none"),
    "metadata": _make_random_chooser({"k": "v"}, {"k": "w", "l": ""}, {"_nats.ver": "x"}),
    "pause_until": _draw_deadline,
    "sample_freq": _make_random_chooser("100", "100{percent}", "0"),
    "rate_limit_bps": _make_random_chooser(1 << 33),
    "priority_groups": _make_random_chooser(["g"], ["g"], ["g", "h"]),
    "group": _make_random_chooser("g", "g", "g", "g", "h"),
    "deliver_group": _make_random_chooser("q"),
    "id": _make_random_chooser("{pin}", "{pin}", "{pin}", "nobody"),
    "priority": _make_random_chooser(0, 1, 1, 2, 9),
    "chunk_size": _make_random_chooser(1024, 4096),
    "window_size": _make_random_chooser(1024, 1 << 20),
}
"""The values of the fields whose type does not say enough."""


def draw_value(draft: Draft, name: str, kind: Kind) -> Json:
    """Return a value for the field ``name``."""
    if draft.should_use_boundary():
        return draw_boundary(draft, name, kind)
    if name in _MEANINGS:
        return _MEANINGS[name](draft)
    match kind:
        case fields.Word():
            return draft.pick(*dict.fromkeys(kind.words.values()))
        case fields.Struct():
            return draw_fields(draft, kind, 0.6)
        case fields.Structs():
            return [draw_fields(draft, kind.element, 0.6)]
        case _:
            return _draw_scalar(draft, kind)


def _draw_scalar(draft: Draft, kind: Kind) -> Json:
    drawers: Mapping[Kind, Callable[[Draft], Json]] = {
        fields.FLAG: lambda _: draft.happens(0.9),
        fields.DURATION: draw_duration,
        fields.DURATIONS: lambda _: sorted(draw_duration(draft) for _ in range(draft.pick(1, 2, 3))),
        fields.TIME: draw_timestamp,
        fields.TEXT: _make_random_chooser("d", "e"),
        fields.TEXTS: _make_random_chooser(["d"], ["d", "e"]),
    }
    return drawers.get(kind, draw_count)(draft)


def draw_boundary(draft: Draft, name: str, kind: Kind) -> Json:
    """Return a value at the edge of the field's type, or just outside it."""
    choices: list[Json] = [None, draft.pick("x", 1.5, [0], {"x": 1})]
    if kind is fields.DURATION:
        choices += [0, -1, _CENTURY, 1 << 63]
        if draft.is_timed:
            # A shorter valid duration would make the server fire its timer without a pause.
            choices.append(99 * MILLISECOND)
    elif isinstance(kind, fields.Integer):
        choices += [0, 0, -1, -2, kind.low, kind.low - 1, kind.high + 1]
        if name != "max_bytes":  # Whether a server can reserve a huge size depends on its machine.
            choices.append(kind.high // 2)
    elif isinstance(kind, fields.Word):
        choices += ["", "unknown", draft.pick(*kind.words).upper()]
    elif isinstance(kind, fields.Text):
        choices += [each and f"e%{each}" for each in _ODD_TEXTS] if name in _PREFIXES else _ODD_TEXTS
    elif isinstance(kind, fields.Time):
        choices += ["", "0001-01-01T00:00:00Z", "2020-01-01T01:00:00+01:00"]
    else:
        choices += [[], [None], [""], {}, False]
    return draft.pick(*choices)


def draw_fields(draft: Draft, table: Struct, probability: float, *, without: Collection[str] = ()) -> Object:
    """Return some fields of a request. The trace enables each field of ``table`` with the given probability."""
    return {
        name: draw_value(draft, name, kind)
        for name, kind in table.fields.items()
        if name not in without
        and is_field_enabled(draft, f"{table.go_type} {name}", name, probability)
        and draft.happens(_USED)
    }


def list_prerequisite_fields(config: Object) -> list[str]:
    """Return the fields that the consumer settings in ``config`` require."""
    needed: list[str] = []
    policy = str(config.get("deliver_policy"))
    if policy in _NEEDED_BY_POLICY:
        needed.append(_NEEDED_BY_POLICY[policy])
    if policy == "last_per_subject" and "filter_subjects" not in config:
        needed.append("filter_subject")
    if config.get("priority_policy", "none") != "none":
        needed.append("priority_groups")
    if config.get("flow_control"):
        needed.append("idle_heartbeat")
    return needed


def is_field_enabled(draft: Draft, feature: str, name: str, probability: float) -> bool:
    """Return whether the trace uses the field or header ``name``, which the release must have."""
    return api_level_of_field_or_header(name) <= draft.profile.api_level and draft.has_feature(
        feature, max(probability * draft.density, int(probability))
    )


def change_fields(draft: Draft, table: Struct, old: Object, probability: float, without: Collection[str]) -> Object:
    """Return ``old`` with one or two fields set, changed or removed."""
    new = dict(old)
    names = [
        name
        for name in table.fields
        if name not in without and api_level_of_field_or_header(name) <= draft.profile.api_level
    ]
    names = [name for name in names if not draft.is_feature_forbidden(f"{table.go_type} {name}")]
    enabled = [name for name in names if draft.has_feature(f"{table.go_type} {name}", probability)] or names
    for _ in range(draft.pick(1, 1, 2)):
        name = draft.pick(*(enabled if draft.happens(0.7) else names))
        if name in new and draft.happens(0.4):
            del new[name]
        else:
            new[name] = draw_value(draft, name, table.fields[name])
    return new
