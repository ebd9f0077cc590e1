"""Classifies the difference between an expected and an actual response."""

import json
import re
from collections.abc import Mapping
from enum import StrEnum, unique
from typing import Final, NamedTuple

from refjs.conform.deviation import Deviation
from refjs.conform.language.endpoint import api_endpoint_of_subject
from refjs.conform.language.matching import Json
from refjs.conform.traces.trace import Ack, Disrupt, Operate, Request, Step
from refjs.support.wording import truncate_for_quote

_INDEX: Final = re.compile(r"\[\d+\]")
_STATUS: Final = re.compile(r"NATS/1\.0 (\d{3})(?: ([^\r]*))?")
_NOBODY: Final = 503
_READS: Final = (".INFO", ".GET", ".LIST", ".NAMES", ".compare")
_REPLICAS: Final = re.compile(r"The replicas differ in (.+)\.")
ENDINGS: Final = ("connection closed", "the server closed the connection")
MOMENT: Final = re.compile(r"@(-?\d+)")
"""Matches a time in a recorded message, in ms since the trace began."""


@unique
class Kind(StrEnum):
    """The kinds of difference between two responses. The values are part of finding IDs."""

    CLOSED = "connection-closed"
    NO_ANSWER = "no-answer"
    REFUSED = "refused"
    ACCEPTED = "accepted"
    OTHER_ERROR = "other-error"
    TOO_FEW = "too-few-messages"
    TOO_MANY = "too-many-messages"
    VALUE = "value"
    MISSING = "missing-member"
    FURTHER = "further-member"
    ORDER = "order"
    TIMING = "timing"


class Contrast(NamedTuple):
    """A classified difference, with the affected JSON fields and the expected and actual values."""

    kind: Kind
    members: tuple[str, ...]
    expected: Json
    actual: Json


def classify_deviation(deviation: Deviation) -> Contrast:
    """Classify a deviation."""
    expected, actual = deviation.expected, deviation.came
    if deviation.lane == "-ERR" or actual in ENDINGS:
        return Contrast(Kind.CLOSED, (), expected, actual)
    refusals = error_text_of_response(expected), error_text_of_response(actual)
    is_whole = not _parse_field_path(deviation.place) or deviation.place.endswith((".headers", ".error"))
    if is_whole and any(refusals) and refusals[0] != refusals[1]:
        return _classify_error_mismatch(refusals, expected, actual)
    members = _parse_field_path(deviation.place)
    if isinstance(expected, list) and isinstance(actual, list):
        return _classify_count_mismatch(deviation, expected, actual)
    if isinstance(expected, dict) and isinstance(actual, dict):
        return _classify_field_mismatch(members, expected, actual)
    is_timing = isinstance(expected, str) and MOMENT.sub("@", expected) == MOMENT.sub("@", str(actual)) != expected
    return Contrast(Kind.TIMING if is_timing else Kind.VALUE, members, expected, actual)


def error_text_of_response(answer: Json) -> str:
    """Return the error in a response, such as ``10059 stream not found``, or an empty string if there is none."""
    if isinstance(answer, list):
        return error_text_of_response(answer[0]) if answer else ""
    if isinstance(answer, str):
        status = _STATUS.match(answer)
        return f"{status[1]} {status[2] or ''}".strip() if status else ""
    if not isinstance(answer, dict):
        return ""
    error = answer.get("error")
    if isinstance(error, dict):
        return f"{error.get('err_code', error.get('code', 'some error'))} {error.get('description', '')}".strip()
    if "error" in answer:
        return "some error"
    if "err_code" in answer:
        return f"{answer['err_code']} {answer.get('description', '')}".strip()
    return error_text_of_response(answer.get("json")) or error_text_of_response(answer.get("headers"))


def operation_name_of_step(step: Step | None) -> str:
    """Return a step's operation, such as ``STREAM.MSG.GET``, ``publish`` or ``ack``, or an empty string for None."""
    if isinstance(step, Ack):
        return "ack"
    if isinstance(step, Operate | Disrupt):
        return step.action if isinstance(step, Operate) else f"server {step.fault}"
    if not isinstance(step, Request):
        return "" if step is None else "subscription"
    return api_endpoint_of_subject(step.subject)


def is_read_only(step: Step | None) -> bool:
    """Return whether a step is an API request or a comparison of replicas, which does not change the server's state."""
    return f".{operation_name_of_step(step)}".endswith(_READS)


def failing_step(deviation: Deviation) -> Step | None:
    """Return the step whose response differs."""
    if deviation.step is not None or deviation.test is not None:
        return deviation.step
    steps = () if deviation.trace is None else deviation.trace.steps
    return next((step for step in steps if getattr(step, "lane", None) == deviation.lane), None)


def list_diverged_fields(deviation: Deviation) -> list[str]:
    """Return the fields in which replicas differ, such as ``stream messages``. A wrong setting comes first."""
    found = _REPLICAS.fullmatch(str(deviation.came))
    fields = found[1].split(", ") if found and isinstance(failing_step(deviation), Operate) else []
    return sorted(fields, key=lambda each: (" config." not in each, each != "stream messages", "stream " not in each))


def leading_error_code(error: str) -> str:
    """Return the numeric code at the start of an error message."""
    return error.partition(" ")[0]


def _classify_error_mismatch(refusals: tuple[str, str], expected: Json, actual: Json) -> Contrast:
    should, did = refusals
    if expected == []:
        return Contrast(Kind.TOO_MANY, (), expected, actual)
    if not did:
        kind = Kind.NO_ANSWER if actual is None or actual == [] else Kind.ACCEPTED
        return Contrast(kind, (), should, actual)
    if leading_error_code(did) == str(_NOBODY):
        return Contrast(Kind.NO_ANSWER, (), should or expected, did)
    return Contrast(Kind.OTHER_ERROR if should else Kind.REFUSED, (), should or expected, did)


def _classify_count_mismatch(deviation: Deviation, expected: list[Json], actual: list[Json]) -> Contrast:
    members = _parse_field_path(deviation.place)
    if members:
        return Contrast(Kind.VALUE, members, expected, actual)
    if not deviation.answer:
        return Contrast(Kind.NO_ANSWER, (), expected, actual)
    return Contrast(Kind.TOO_FEW if expected else Kind.TOO_MANY, (), expected, actual)


def _classify_field_mismatch(
    members: tuple[str, ...], expected: Mapping[str, Json], actual: Mapping[str, Json]
) -> Contrast:
    missing = tuple(name for name in expected if name not in actual)
    further = tuple(name for name in actual if name not in expected)
    parent = ".".join(members)
    if missing:
        return Contrast(
            Kind.MISSING, _prefix_field_names(parent, missing), {name: expected[name] for name in missing}, None
        )
    if further:
        return Contrast(
            Kind.FURTHER, _prefix_field_names(parent, further), None, {name: actual[name] for name in further}
        )
    return Contrast(Kind.ORDER, members, [*expected], [*actual])


def _prefix_field_names(parent: str, names: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(f"{parent}.{name}" if parent else name for name in names)


def _parse_field_path(location: str) -> tuple[str, ...]:
    """Return the field path in a location, such as ``config.max_age``, without indexes or the ``json`` prefix."""
    path = "" if location.startswith("(") else _INDEX.sub("", location).strip(".")
    path = path.removeprefix("json").strip(".")
    return (path,) if path else ()


def format_truncated(value: Json, most: int = 120) -> str:
    """Format a value as printable text, truncated to ``most`` characters."""
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    text = text.encode("unicode_escape").decode() if not text.isprintable() else text
    return truncate_for_quote(text, most)
