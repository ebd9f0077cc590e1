"""Names the harm that a failure does to an application, which is the headline of its finding."""

import re
from enum import StrEnum, unique
from typing import Final

from refjs.conform.deviation import Deviation, Severity
from refjs.conform.language.matching import Json
from refjs.conform.reports.contrast import (
    ENDINGS,
    Contrast,
    Kind,
    classify_deviation,
    failing_step,
    format_truncated,
    is_read_only,
    list_diverged_fields,
    operation_name_of_step,
)
from refjs.conform.reports.steps import plain
from refjs.conform.reports.summary import describe_failure
from refjs.conform.reports.triggers import list_shared_settings
from refjs.conform.traces.compare import json_body_of
from refjs.conform.traces.trace import (
    Ack,
    Disrupt,
    Operate,
    Request,
    Restart,
    Step,
    Subscribe,
    Upload,
    describe_cluster_step,
)
from refjs.support.wording import capitalise_first_letter


@unique
class Harm(StrEnum):
    """The harms that several symptoms can show, with the gravest first."""

    NO_STREAM = "a stream is missing"
    LOST = "stored messages are missing"
    DUPLICATE = "a retried publish is stored twice"
    KEPT = "a stream holds messages that it should not"
    NO_CONSUMER = "a consumer is missing"
    CHANGED = "a message has the wrong content"
    MISSED = "messages are not delivered"
    UNWANTED = "messages are delivered that should not be"
    DELIVERY_COUNT = "a consumer miscounts the deliveries of a message"
    TOO_FEW_PENDING = "a consumer counts too few pending messages"
    TOO_MANY_PENDING = "a consumer counts too many pending messages"
    POSITION = "a consumer reports a wrong position"
    SEQUENCE = "a stream uses wrong sequence numbers"
    SIZE = "a stream reports a wrong size"
    COPYING = "a mirror or source reports a wrong state"
    ADVISORY = "an advisory is missing, unexpected or wrong"


_DECISIONS: Final = (Kind.ACCEPTED, Kind.REFUSED, Kind.OTHER_ERROR)
_ERROR_SHOWN: Final = 80
_SETTINGS_SHOWN: Final = 4
_READS: Final = ("STREAM.MSG.GET", "DIRECT.GET", "STREAM.MSG.DELETE")
_DELIVERIES: Final = ("CONSUMER.MSG.NEXT", "subscription")
_NOT_FOUND: Final = {"10059": Harm.NO_STREAM, "10014": Harm.NO_CONSUMER}
_BY_FIELD: Final = (
    # A field, the harm if its value is too low or missing, and the harm otherwise.
    (r"state\.(messages|num_subjects)", Harm.LOST, Harm.KEPT),
    ("purged", Harm.KEPT, Harm.LOST),
    ("duplicate", Harm.DUPLICATE, Harm.LOST),
    (r"message\.(data|hdrs|subject)|text|base64|size|header_block", Harm.CHANGED, Harm.CHANGED),
    ("num_pending|num_ack_pending", Harm.TOO_FEW_PENDING, Harm.TOO_MANY_PENDING),
    ("num_redelivered", Harm.DELIVERY_COUNT, Harm.DELIVERY_COUNT),
    (r"(delivered|ack_floor)\..*", Harm.POSITION, Harm.POSITION),
    (r"seq|(streams\.)?state\.(first|last)_seq", Harm.SEQUENCE, Harm.SEQUENCE),
    (r"state\.bytes|storage|memory", Harm.SIZE, Harm.SIZE),
    (r"(mirror|sources)\..*", Harm.COPYING, Harm.COPYING),
)
_BY_ACK_TOKEN: Final = {
    5: (Harm.UNWANTED, Harm.MISSED),
    4: (Harm.DELIVERY_COUNT, Harm.DELIVERY_COUNT),
    6: (Harm.POSITION, Harm.POSITION),
    8: (Harm.TOO_FEW_PENDING, Harm.TOO_MANY_PENDING),
}
"""The same two harms for each token of an ack subject."""
_BY_KIND: Final = {
    Kind.CLOSED: "the server drops a client, or sends it the wrong protocol errors",
    Kind.NO_ANSWER: "{request} gets no response",
    Kind.TOO_FEW: "{request} gets too few responses",
    Kind.TOO_MANY: "{request} gets an unexpected response",
    Kind.REFUSED: "{request} is refused although it is valid",
    Kind.ACCEPTED: "{request} is accepted although it should be refused",
    Kind.OTHER_ERROR: "{request} fails with the wrong error",
    Kind.TIMING: "the response to {request} has a wrong time",
}
_CHANGES: Final = {
    "STREAM.PURGE": "a purge",
    "STREAM.MSG.DELETE": "a message is deleted",
    "STREAM.UPDATE": "a stream is updated",
    "STREAM.RESTORE": "a restore",
    "CONSUMER.RESET": "a consumer is reset",
    "CONSUMER.PAUSE": "a pause",
    "CONSUMER.DELETE": "a consumer is deleted",
}
_REMOVALS: Final = {"STREAM.PURGE": "purged", "STREAM.MSG.DELETE": "deleted", "ack": "acknowledged"}
_CLUSTER_EVENTS: Final = {
    "lead": "a leader change",
    "scale": "a stream is scaled",
    "remove peer": "a peer is removed",
    "move": "a stream is moved",
    "kill": "a server of the cluster is killed",
    "pause": "a server of the cluster is paused",
    "start": "a server rejoins the cluster",
    "start empty": "a server rejoins the cluster with an empty store",
}


def describe_finding(finding: Deviation) -> str:
    """Return the headline of a finding, followed by the comparison if that says more."""
    return " ".join(dict.fromkeys((describe_harm(finding), describe_failure(finding))))


def describe_harm(finding: Deviation) -> str:
    """Return the headline of a finding, such as ``Purged messages return after the server is killed``."""
    if finding.missing or finding.fatal or finding.imitation is not None:
        return describe_failure(finding)
    if finding.severity is Severity.SECURITY:
        return "A client gets access that it should be refused."
    alike = [each for each in finding.failures if each.test is finding.test and each.trace is finding.trace]
    harms = {classify_harm(each) for each in (finding, *alike) if each.imitation is None}
    failed, steps, contrast = failing_step(finding), list(finding.earlier), classify_deviation(finding)
    is_decision = contrast.kind in _DECISIONS and classify_harm(finding) is None
    harm: str = next((each for each in Harm if each in harms and not is_decision), "") or _describe_symptom(finding)
    if failed in steps and operation_name_of_step(failed) not in _DELIVERIES:
        # A purge reports its own effect. Any other request shows that of an earlier step.
        steps = steps[: steps.index(failed) + (1 if finding.place.endswith(".purged") else 0)]
    # A restart that comes first only configures the server.
    event = next(filter(None, map(_describe_outage, reversed(steps[1:]))), "")
    operations = [operation_name_of_step(step) for step in reversed(steps)]
    if harm is Harm.KEPT and (removed := next((_REMOVALS[each] for each in operations if each in _REMOVALS), "")):
        harm = f"{removed} messages {'return' if event else 'stay in the stream'}"
    elif finding.minimal or finding.test is not None:  # Any other trace has steps that do not matter.
        event = event or next((_CHANGES[each] for each in operations if each in _CHANGES), "")
    text = f"{harm} after {event}" if event else harm
    # Many bugs do the same harm, so the error or the trigger tells their headlines apart.
    error = str(contrast.actual) if contrast.kind is Kind.REFUSED else f"expected {contrast.expected}"
    details = [format_truncated(error, _ERROR_SHOWN)] if is_decision else []
    details = details or list_shared_settings(finding.failures or [finding])
    text += f" ({', '.join(details[:_SETTINGS_SHOWN])})." if details else "."
    return plain(f"On the control, {text}" if finding.is_fix else capitalise_first_letter(text))


def classify_harm(failure: Deviation) -> Harm | None:
    """Return the harm that a failure shows, or None if its symptom is all that is known."""
    step, contrast = failing_step(failure), classify_deviation(failure)
    request, kind = operation_name_of_step(step), contrast.kind
    if step is None or isinstance(step, Operate | Disrupt) or kind in {Kind.CLOSED, Kind.TIMING}:
        return None
    if getattr(step, "subject", "").startswith("$JS.EVENT."):
        return Harm.ADVISORY
    counts = [_count_stored_messages(each[0]) for each in (failure.reference, failure.answer) if each]
    if None not in counts and len(set(counts)) > 1:
        return Harm.LOST if (counts[1] or 0) < (counts[0] or 0) else Harm.KEPT
    error = str(contrast.actual if kind is Kind.REFUSED else contrast.expected).partition(" ")[0]
    if kind is Kind.REFUSED and error in _NOT_FOUND:
        return _NOT_FOUND[error]
    if request in _READS and error in {"10037", "10057", "404"} and kind in {Kind.REFUSED, Kind.ACCEPTED}:
        return Harm.LOST if kind is Kind.REFUSED else Harm.KEPT
    is_delivery = isinstance(step, Subscribe) or request == "CONSUMER.MSG.NEXT"
    return _classify_delivery(contrast) if is_delivery else _classify_field(contrast)


def _count_stored_messages(message: Json) -> int | None:
    state = json_body_of(message).get("state")
    return count if isinstance(state, dict) and isinstance(count := state.get("messages"), int) else None


def _classify_delivery(contrast: Contrast) -> Harm | None:
    if contrast.members == ("reply",):
        ours, theirs = (dict(enumerate(str(each).split("."))) for each in (contrast.expected, contrast.actual))
        for index, harms in _BY_ACK_TOKEN.items():
            right, wrong = ours.get(index, ""), theirs.get(index, "")
            if right != wrong and right.isdecimal() and wrong.isdecimal():
                return harms[int(wrong) > int(right)]
    # The status that ends a pull request is not a message.
    is_expected, is_received = (not re.search(r"^\d{3} |NATS/1\.0 \d", str(each)) for each in contrast[2:])
    if contrast.kind in {Kind.NO_ANSWER, Kind.TOO_FEW, Kind.REFUSED} and is_expected:
        return Harm.MISSED
    return (
        Harm.UNWANTED if contrast.kind in {Kind.TOO_MANY, Kind.ACCEPTED} and is_received else _classify_field(contrast)
    )


def _classify_field(contrast: Contrast) -> Harm | None:
    kind, members, expected, actual = contrast
    is_low = kind is Kind.MISSING or (isinstance(expected, int) and isinstance(actual, int) and actual < expected)
    found = (low if is_low else high for field, low, high in _BY_FIELD if re.fullmatch(field, "".join(members[:1])))
    is_absent = kind in {Kind.MISSING, Kind.FURTHER} and not members[0].startswith(("duplicate", "message."))
    return None if is_absent else next(found, None)


def _describe_symptom(failure: Deviation) -> str:
    step, contrast = failing_step(failure), classify_deviation(failure)
    if diverged := list_diverged_fields(failure):
        owner, _, field = diverged[0].partition(" ")
        what = "their consumers" if owner == "the" else f"`{field}` of a {owner}"
        return f"replicas differ in {what}"
    if isinstance(step, Operate | Disrupt):
        return f'the cluster fails at the step "{describe_cluster_step(step)}"'
    name = (
        operation_name_of_step(step) if isinstance(step, Request) else "a restore" if isinstance(step, Upload) else ""
    )
    name = "an ack" if isinstance(step, Ack) else name
    request = {"publish": "a publish", "CONSUMER.MSG.NEXT": "a pull request", "": "a client"}.get(name, name)
    if contrast.kind is Kind.CLOSED and failure.came in ENDINGS:
        return f"the server closes the connection{f' after {name}' if name else ''}"
    if contrast.kind in _BY_KIND:
        return _BY_KIND[contrast.kind].format(request=request)
    if not contrast.members:
        return "the server breaks the client protocol" if step is None else f"{request} gets a wrong response"
    field = contrast.members[0]
    if field.startswith("config."):
        return f"a {'consumer' if name.startswith('CONSUMER') else 'stream'} has the wrong `{field[7:]}` setting"
    amount = {Kind.MISSING: "no", Kind.FURTHER: "an unexpected"}.get(contrast.kind, "a wrong")
    return f"{request} gets {amount} `{field}`"


def _describe_outage(step: Step) -> str:
    if isinstance(step, Restart):
        return "the server is killed" if step.kill else "a restart with new settings" if step.setup else "a restart"
    if is_read_only(step):
        return ""
    name = step.action if isinstance(step, Operate) else step.fault if isinstance(step, Disrupt) else ""
    return name and _CLUSTER_EVENTS.get(name, "a server of the cluster stops")
