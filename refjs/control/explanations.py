"""The operations that answer questions from the record of a test server's decisions (``refjs.explain_rules``)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from refjs import explain_rules as explaining
from refjs.control.fields import ControlError, Json
from refjs.explain_rules import Decision, Question, QuestionError, Recorder
from refjs.explain_rules.answer import format_decision
from refjs.explain_rules.overview import Selection, describe_test_server

if TYPE_CHECKING:
    from refjs.control.sandbox import Sandbox


def _format_decisions(decisions: list[Decision], otherwise: str) -> list[str]:
    return [line for each in decisions for line in format_decision(each).split("\n")] or [otherwise]


def _update_recorder_faults(sandbox: Sandbox) -> Recorder:
    """Return the recorder, after telling it which servers a fault currently stops or isolates."""
    faults = sandbox.recorder.servers.faults = {}
    for identity, outage in sandbox.outages.items():
        said, change = f"Fault {identity} (`{outage}`) is in force.", f"End the fault with `heal {identity}`."
        members = [] if outage.kind == "slow_disk" else outage.members
        if outage.kind == "disk_full":
            members = [each for each in members if each.broker.jetstream and each.broker.jetstream.fault]
            said += " A write has failed, so JetStream is disabled there."
        faults.update({each.name: Decision("server_fault", said, change=change) for each in members})
    return sandbox.recorder


def explain(sandbox: Sandbox, **fields: Any) -> Json:  # noqa: ANN401 - the fields of ``Question``
    """Handle the operation ``explain``."""
    question = Question(**{name: value for name, value in fields.items() if value is not None})
    try:
        answer = explaining.explain(_update_recorder_faults(sandbox), question)
    except QuestionError as error:
        raise ControlError(str(error)) from None
    return answer.to_json() | {
        "text": str(answer).split("\n") if answer.reasons else ["The record holds nothing about this."]
    }


def warnings(sandbox: Sandbox) -> Json:
    """Handle the operation ``warnings``."""
    found = sandbox.recorder.warnings()
    return {
        "warnings": [each.to_json() for each in found],
        "text": _format_decisions(found, "No client has made a mistake."),
    }


def problems(sandbox: Sandbox) -> Json:
    """Handle the operation ``problems``."""
    found = explaining.suspicious(_update_recorder_faults(sandbox))
    return {
        "problems": [each.to_json() for each in found],
        "text": _format_decisions(found, "Nothing looks suspicious."),
    }


def overview(sandbox: Sandbox, **fields: Any) -> Json:  # noqa: ANN401 - the fields of ``Selection``
    """Handle the operation ``overview``."""
    selection = Selection(**{name: value for name, value in fields.items() if value is not None})
    found: Json = describe_test_server(_update_recorder_faults(sandbox), selection)
    text = [f"Stream {each['name']}: {' '.join(each['subjects'])}" for each in found["streams"]]
    text += [f"Client {each['name']}: {each['subscriptions']} subscriptions" for each in found["connections"]]
    return found | {"text": text or ["The server has no streams and no clients."]}
