"""Converts vector steps to trace steps, so that the reporting code can handle vectors and traces alike."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import msgspec

from refjs.conform.language.matching import ABSENT
from refjs.conform.language.vector import Pub, Repeat, Stop, Sub, Vector
from refjs.conform.language.vector import Request as VectorRequest
from refjs.conform.language.vector import Restart as VectorRestart
from refjs.conform.language.vector import Step as VectorStep
from refjs.conform.traces.trace import MARK, Ack, Request, Restart, Step, Subscribe
from refjs.support.frames import encode_utf8_lossless, parse_headers

_PACE: Final = 12
_REPEATS: Final = 2000
"""A repeated payload is cut short, because a report needs to know only that it is large."""
_ACKS: Final = ("+", "-")


def as_trace_steps(vector: Vector) -> Sequence[Step]:
    """Convert a vector's steps to trace steps, each named after its location in the vector.

    The converted steps are sufficient for describing the vector in a report, but they cannot be played as a trace.
    """
    steps = list(_convert_to_trace_steps(vector.steps, "steps"))
    asked = {step.reply: step for step in vector.steps if isinstance(step, Pub) and step.reply}
    inboxes = {
        step.sub: asked[step.subject] for step in vector.steps if isinstance(step, Sub) and step.subject in asked
    }
    answered = {id(step): name for name, step in inboxes.items()}
    renamed = {f"steps[{index}]": answered[id(step)] for index, step in enumerate(vector.steps) if id(step) in answered}
    kept = (step for step in steps if not (isinstance(step, Subscribe) and step.lane in inboxes))
    return [_assign_reply_subscription(step, renamed) for step in kept]


def trace_steps_up_to_index(steps: Sequence[Step], index: int) -> Sequence[Step]:
    """Return those of the converted ``steps`` that come from the vector's steps up to and including ``index``."""
    return [step for step in steps if step.at <= index * _PACE]


def _assign_reply_subscription(step: Step, renamed: Mapping[str, str]) -> Step:
    """Return ``step`` with its ``lane`` field set to the name of the subscription that receives its responses."""
    lane = renamed.get(str(getattr(step, "lane", "")))
    return msgspec.structs.replace(step, lane=lane) if lane and isinstance(step, Request | Ack) else step


def _convert_to_trace_steps(steps: Sequence[VectorStep], location: str, start: int | None = None) -> Iterator[Step]:
    for number, step in enumerate(steps):
        lane, at = f"{location}[{number}]", number * _PACE if start is None else start
        if isinstance(step, Repeat):
            yield from _convert_to_trace_steps(step.steps, f"{lane} #1", at)
        elif isinstance(step, Pub | VectorRequest | Sub):
            yield as_trace_step(step, lane, at)
        elif isinstance(step, VectorRestart | Stop) and getattr(step, "config", None) is None:
            yield Restart(at=at, kill=step.kill)


def as_trace_step(step: Pub | VectorRequest | Sub, lane: str = "", at: int = 0) -> Step:
    """Convert one vector step that publishes or subscribes."""
    if isinstance(step, Sub):
        return Subscribe(at=at, lane=step.sub, subject=_convert_prefix_placeholder(step.subject), queue=step.queue)
    text = _convert_prefix_placeholder(step.text or "") * min(step.repeat, _REPEATS)
    if step.subject.startswith("{{") and not step.subject.startswith("{{u}}") and text.startswith(_ACKS):
        return Ack(at=at, lane=lane, consumer="", nth=0, text=text)
    headers = {name: str(value) for name, value in step.headers.items()}
    headers |= {
        name: values[0] for name, values in parse_headers(encode_utf8_lossless(step.header_block or "")).items()
    }
    body = None if step.json is ABSENT else step.json
    return Request(
        at=at, lane=lane, subject=_convert_prefix_placeholder(step.subject), headers=headers, json=body, text=text
    )


def _convert_prefix_placeholder(text: str) -> str:
    return text.replace("{{u}}", MARK)
