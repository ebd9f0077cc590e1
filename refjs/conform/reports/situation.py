"""Names the input and the connection options that led to the failure of a vector."""

from typing import Final

from refjs.conform.deviation import Deviation
from refjs.conform.language import vector
from refjs.conform.reports.contrast import format_truncated
from refjs.conform.reports.steps import describe_value, step_noun_phrase
from refjs.conform.reports.vector_steps import as_trace_step
from refjs.conform.running.interpreter import step_index_from_location

_SHOWN: Final = 120
_OPERATIONS: Final = {vector.Reload: "a reload", vector.Restart: "a restart", vector.Stop: "a shutdown"}


def describe_last_action(failure: Deviation) -> str:
    """Return a noun phrase for the last action before a failure, or an empty string if there is none."""
    steps = _steps_up_to_failure(failure)
    return next((phrase for step in reversed(steps) if (phrase := _describe_sent_input(step))), "")


def relies_on_default_echo(failure: Deviation) -> bool:
    """Return whether a failed step expects messages that its own connection published without setting ``echo``."""
    steps = _steps_up_to_failure(failure)
    if not steps or not isinstance(last := steps[-1], vector.Expect):
        return False
    subscribers = {step.on for step in steps if isinstance(step, vector.Sub) and step.sub == last.sub}
    publishers = {step.on for step in steps if isinstance(step, vector.Pub)}
    connects = (step for step in steps if isinstance(step, vector.Connect) and step.on in subscribers & publishers)
    return any(step.options is not None and "echo" not in step.options for step in connects)


def _steps_up_to_failure(failure: Deviation) -> list[vector.Step]:
    index = step_index_from_location(failure.lane)
    return [] if failure.test is None or index is None else failure.test.steps[: index + 1]


def _describe_sent_input(step: vector.Step) -> str:
    match step:
        case vector.Send(text=str(text)):
            # The last lines are the ones that should get the response, and a CONNECT before them can be long.
            lines = text.removesuffix("\r\n").split("\r\n")
            while len(lines) > 1 and len(" ".join(lines)) > _SHOWN:
                del lines[0]
            data = format_truncated("\r\n".join(lines), _SHOWN)
            return f"the input `{data}`" + (f" ({step.repeat:,} times)" if step.repeat > 1 else "")
        case vector.Send():
            return f"the input {describe_value(step.base64 or step.json)}"
        case vector.Pub() | vector.Request():
            return f"{step_noun_phrase(as_trace_step(step))} to {step.subject}"
        case vector.Sub():
            return f"a subscription to {step.subject}"
        case vector.Connect() if step.options is not None:
            return f"a CONNECT with {format_truncated(dict(step.options), _SHOWN)}"
        case vector.Open() | vector.Connect():
            return "a new connection"
        case _:
            return _OPERATIONS.get(type(step), "")
