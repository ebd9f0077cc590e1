"""Builds the one-sentence summary of a deviation and its stable ID."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from refjs.conform.deviation import Deviation
from refjs.conform.matching import Json
from refjs.conform.reports.contrast import Contrast, Kind, code_of, contrast_of, endpoint, error_of, short, step_of
from refjs.conform.traces.trace import Ack, Request, Restart, Step

_MARK: Final = re.compile(r"(?:%|\{\{u\}\})\.?")
_FEW: Final = 4
_SHOWN: Final = 60
_SETTINGS: Final = 2
_CREATES: Final = ("STREAM.CREATE", "CONSUMER.CREATE")
_LOOKS: Final = (".INFO", ".GET", ".LIST", ".NAMES", ".NEXT")
"""The suffixes of the API endpoints that read state or fetch messages."""
_KNOWN: Final = frozenset({"name", "stream_name", "subjects", "storage", "durable_name", "ack_policy"})
"""JSON fields that appear in nearly every request and are therefore omitted from summaries."""
_DOES: Final = {"publish": "a publish", "ack": "an ack", "subscription": "a subscriber"}


def identity(deviation: Deviation) -> str:
    """Return the ID under which a deviation is listed in reports and baselines.

    The ID is either the ID of the failed vector, or a combination of the violated rule, the request and the kind of
    difference.
    """
    if deviation.vector and deviation.trace is None and deviation.explains == 1 and not deviation.missing:
        return deviation.vector
    rule = deviation.rules[0] if deviation.rules else "NO-RULE"
    if deviation.missing:
        return f"{rule}:missing"
    contrast = contrast_of(deviation)
    about = ",".join(contrast.members[:_FEW])
    if contrast.kind in {Kind.REFUSED, Kind.OTHER_ERROR}:
        about = code_of(str(contrast.actual))
    return ":".join(filter(None, (rule, endpoint(step_of(deviation)), contrast.kind.value, about)))


def sentence(deviation: Deviation) -> str:
    """Return one sentence that contrasts the server's behaviour with the correct behaviour."""
    if deviation.missing:
        return f"The server does not support {title_of(deviation) or identity(deviation)}."
    step = step_of(deviation)
    if deviation.trace is not None and not deviation.lane:
        return f"{title_of(deviation).removesuffix('.')}."
    if step is None and deviation.lane != "-ERR":
        return f"Vector failed: {title_of(deviation).removesuffix('.')}." if deviation.vector else title_of(deviation)
    request = _request(step)
    return plain(_describe_step(request, _before(deviation, step), contrast_of(deviation)))


def title_of(deviation: Deviation) -> str:
    """Return a deviation's title for display.

    The name prefix placeholder ``%`` is removed from the titles of generated cases. In the titles of built-in vectors,
    ``%`` is ordinary text.
    """
    return deviation.title if deviation.trace is None else plain(deviation.title)


def plain(text: str) -> str:
    """Remove the placeholder for the trace's name prefix from ``text``."""
    return _MARK.sub("", text)


def _describe_step(request: str, before: str, contrast: Contrast) -> str:
    expected, actual = contrast.expected, contrast.actual
    names = ", ".join(f"`{name}`" for name in contrast.members[:_FEW])
    more = len(contrast.members) - _FEW
    names += f" and {more} more" if more > 0 else ""
    # A subscription receives messages rather than a response.
    is_subscriber = request == _DOES["subscription"]
    response = f"the {request} response" if request.isupper() else f"the response to {request}"
    response = "the subscriber's message" if is_subscriber else response
    match contrast.kind:
        case Kind.CLOSED:
            what = f" on {request}" if request and not is_subscriber else ""
            return f"The server unexpectedly closes the connection{what}{before}: {_value(actual)}."
        case Kind.NO_ANSWER:
            nothing = "receives no message" if is_subscriber else "gets no response"
            return f"{_first(request)} {nothing}{before}; expected {_expected_summary(expected)}."
        case Kind.REFUSED:
            return f"{_first(request)} fails with {actual}{before}, but it should succeed."
        case Kind.ACCEPTED:
            return f"{_first(request)} succeeds{before}, but it should fail with {expected}."
        case Kind.OTHER_ERROR:
            return f"{_first(request)} fails with {actual}{before}, but the error should be {expected}."
        case Kind.TOO_FEW:
            return f"{_first(request)} gets too few messages{before}; expected {_expected_summary(expected)}."
        case Kind.TOO_MANY:
            return f"{_first(request)} gets an unexpected message{before}: {_expected_summary(actual)}."
        case Kind.MISSING:
            return f"{_first(response)}{before} lacks {names}; expected {_value(expected)}."
        case Kind.FURTHER:
            return f"{_first(response)}{before} unexpectedly includes {names}."
        case Kind.ORDER:
            return f"{_first(response)}{before} orders its JSON fields differently from nats-server."
        case Kind.VALUE:
            location = names or "the content"
            return f"In {response}{before}, {location} is {_value(actual)} but should be {_value(expected)}."


def _request(step: Step | None) -> str:
    """Return a short description of a request, including its notable fields and headers."""
    name = endpoint(step)
    words = _DOES.get(name, name)
    if isinstance(step, Ack):
        return f"an ack `{short(step.text, _SHOWN)}`"
    if not isinstance(step, Request):
        return words
    parts = [*_members(step.json), *(f"{header}: {short(value, _SHOWN)}" for header, value in step.headers.items())]
    if len(parts) > _FEW:
        parts = [*parts[:_FEW], "..."]
    return f"{words} with {', '.join(parts)}" if parts else words


def _members(body: Json) -> Iterator[str]:
    if not isinstance(body, dict):
        return
    for name, value in body.items():
        if name == "config" and isinstance(value, dict):
            yield from _members(value)
        elif name not in _KNOWN and value not in ("", None):
            yield f"{name} {short(value, _SHOWN)}"


def _before(deviation: Deviation, step: Step | None) -> str:
    """Describe what preceded a step: the stream or consumer settings, and the last request that changed state."""
    steps = deviation.earlier if deviation.trace is None else deviation.trace.steps
    earlier = [each for each in steps if step is None or each.at < step.at]
    setting = _setting(earlier)
    if step is None or not endpoint(step).endswith(_LOOKS):
        return setting
    changes = [each for each in earlier if not endpoint(each).endswith(_LOOKS)]
    if not changes or endpoint(changes[-1]) in _CREATES:
        return setting
    if isinstance(changes[-1], Restart):
        return f"{setting} after a {'kill' if changes[-1].kill else 'restart'}"
    return f"{setting} after {_request(changes[-1])}"


def _setting(steps: Sequence[Step]) -> str:
    """Describe the notable settings of the most recently created stream or consumer."""
    for step in reversed(steps):
        if isinstance(step, Request) and endpoint(step) in _CREATES:
            parts = list(_members(step.json))[:_SETTINGS]
            if parts:
                return f" ({endpoint(step).partition('.')[0].lower()} with {' and '.join(parts)})"
    return ""


def _expected_summary(answer: Json) -> str:
    """Return a short description of a response."""
    if isinstance(answer, list) and answer:
        return _expected_summary(answer[0])
    error = error_of(answer)
    if error or not isinstance(answer, dict):
        return error or _value(answer)
    for name in ("text", "json"):
        if name in answer:
            return _value(answer[name]) if answer[name] else "an empty message"
    return _value(answer)


def _value(value: Json) -> str:
    return short(value, _SHOWN) if value != "" else "an empty string"


def _first(text: str) -> str:
    return text[:1].upper() + text[1:]
