"""Decides how much a failure matters, based on what the official clients read from a server.

``language.imitation`` recognises the differences that no client acts on. This module classifies all others.
"""

import re
from typing import Final

from refjs.conform.deviation import Deviation, Severity
from refjs.conform.language.vector import Expect, Pub, Vector
from refjs.conform.levels import Level, levels_needed_by_vector
from refjs.conform.reports.contrast import (
    Contrast,
    Kind,
    classify_deviation,
    failing_step,
    leading_error_code,
    list_diverged_fields,
    operation_name_of_step,
)
from refjs.conform.reports.harm import Harm, classify_harm
from refjs.conform.running.interpreter import NOTHING_RECEIVED
from refjs.conform.traces.trace import Disrupt, Operate, Restart

MEANINGS: Final = {
    Severity.SECURITY: "breaks access control",
    Severity.DATA: "loses or corrupts data",
    Severity.CLIENTS: "breaks official clients",
    Severity.APPLICATION: "may matter to an application",
    Severity.IMITATION: "only imitates nats-server",
}
ORDER: Final = {severity: number for number, severity in enumerate(Severity)}

_READ_CODES: Final = frozenset({"10014", "10037", "10039", "10058", "10059", "10071", "10076", "10164"})
"""The API error codes on which a client's own logic branches, for example to detect a conflict."""
_EXPECTED_LINE: Final = re.compile(r'(?:"|\{"\$regex": "|text matching )(-ERR|INFO)')
_REFUSAL: Final = re.compile(r"-ERR .(Authorization|Authentication|Permissions) ")
_DELIVERY: Final = re.compile(r'"H?MSG (\S+)')
_STATUS_DIGITS: Final = 3
_MESSAGE_NOT_FOUND: Final = frozenset({"10037", "404"})
_NOT_FOUND: Final = frozenset({"10014", "10059"})
_GETS: Final = ("STREAM.MSG.GET", "DIRECT.GET")
_DELIVERIES: Final = ("CONSUMER.MSG.NEXT", "subscription")
_CONTENT: Final = re.compile(r"text|base64|size|header_block|message(\.(data|hdrs|subject))?")
_LOSS_IF_LOWER: Final = frozenset({"state.messages", "state.last_seq"})
_READ_FIELDS: Final = re.compile(
    r"info\.(max_payload|headers|proto|version|nonce|jetstream|auth_required|tls_required)"
    r"|reply|subject|sub|description|stream|seq|duplicate|success|num_pending|message\.(seq|time)"
    r"|headers\.Nats-(Stream|Subject|Sequence|Time-Stamp|Pending-\w+|Last-Consumer|Consumer-Stalled|Pin-Id)"
)
"""The values that clients use themselves, as opposed to passing them on to the application."""
_REQUIRED_FIELDS: Final = re.compile(
    r"config|state|name|stream_name|created|paused|memory|storage|streams|consumers|(limits|api)(\..*)?"
    r"|state\.(messages|bytes|first_seq|last_seq|consumer_count)|(delivered|ack_floor)\.(consumer|stream)_seq"
)
"""The fields without which nats-py cannot decode a response."""


def severity_of(failure: Deviation) -> Severity:
    """Return the severity of a single failure."""
    if failure.imitation is not None:
        return Severity.IMITATION
    if failure.missing or failure.fatal:
        return Severity.CLIENTS
    contrast, request = classify_deviation(failure), operation_name_of_step(failing_step(failure))
    if _is_access_control_failure(failure, contrast):
        return Severity.SECURITY
    if _is_data_loss(failure, contrast, request):
        return Severity.DATA
    return Severity.CLIENTS if _breaks_clients(failure, contrast) else Severity.APPLICATION


def _is_access_control_failure(failure: Deviation, contrast: Contrast) -> bool:
    """Return whether a vector about logins, permissions or accounts saw no refusal, or saw a forbidden message."""
    vector, actual = failure.test, str(failure.came)
    if vector is None or Level.AUTHENTICATION not in levels_needed_by_vector(vector):
        return False
    if contrast.kind is Kind.CLOSED or "-ERR" in actual:
        return False
    if failure.place == "(recv)":
        subjects = [found[1] for each in (failure.expected, actual) if (found := _DELIVERY.match(str(each)))]
        return _REFUSAL.search(str(failure.expected)) is not None or len(set(subjects)) > 1
    if failure.place == "(closed)" or contrast.kind is Kind.TOO_MANY:
        return actual != str([NOTHING_RECEIVED])
    # In a queue group, a forbidden message shows as a delivery to the wrong member.
    if contrast.members == ("sub",):
        return True
    return contrast.members == ("text",) and actual in _find_payloads_not_to_deliver(vector)


def _find_payloads_not_to_deliver(vector: Vector) -> set[str]:
    """Return the payloads that a vector publishes, but expects no subscriber to receive."""
    expected = [each.text for step in vector.flat_steps if isinstance(step, Expect) for each in step.messages]
    return {
        step.text for step in vector.flat_steps if isinstance(step, Pub) and step.text and step.text not in expected
    }


def _is_data_loss(failure: Deviation, contrast: Contrast, request: str) -> bool:
    expected, actual = contrast.expected, contrast.actual
    if "stream messages" in list_diverged_fields(failure):
        return True
    restarted = any(isinstance(step, Restart | Operate | Disrupt) for step in failure.earlier)
    if restarted and classify_harm(failure) in {Harm.LOST, Harm.KEPT, Harm.DUPLICATE}:  # Any request can show these.
        return True
    if contrast.kind is Kind.REFUSED:
        code = leading_error_code(str(actual))
        return (code in _MESSAGE_NOT_FOUND and request in _GETS) or (code in _NOT_FOUND and restarted)
    field = contrast.members[0] if contrast.members else ""
    if type(expected) is int and type(actual) is int and field != "size":
        return actual < expected if field in _LOSS_IF_LOWER else field == "purged" and actual > expected
    return request in (*_GETS, *_DELIVERIES) and _CONTENT.fullmatch(field) is not None


def _breaks_clients(failure: Deviation, contrast: Contrast) -> bool:
    field = contrast.members[0] if contrast.members else ""
    match contrast.kind:
        case Kind.CLOSED | Kind.NO_ANSWER | Kind.REFUSED | Kind.TOO_FEW:
            return not _is_optional_for_clients(failure)
        case Kind.ACCEPTED:
            return leading_error_code(str(contrast.expected)) in _READ_CODES
        case Kind.OTHER_ERROR:
            codes = {leading_error_code(str(contrast.expected)), leading_error_code(str(contrast.actual))}
            return any(code in _READ_CODES or len(code) == _STATUS_DIGITS for code in codes)
        case Kind.TOO_MANY | Kind.TIMING | Kind.ORDER:
            return False
        case Kind.MISSING | Kind.FURTHER | Kind.VALUE:
            if not field:  # The protocol itself is violated.
                return not _is_optional_for_clients(failure)
            is_required = contrast.kind is Kind.MISSING and _REQUIRED_FIELDS.fullmatch(field) is not None
            return is_required or _READ_FIELDS.fullmatch(field) is not None


def _is_optional_for_clients(failure: Deviation) -> bool:
    """Return whether official clients work without the protocol line or the disconnect that a step expected.

    They do not wait for a later INFO, and they never send the invalid protocol that a server should reject.
    """
    expected = _EXPECTED_LINE.match(str(failure.expected))
    is_missing = expected is not None and not str(failure.came).startswith(f'"{expected[1]}')
    return is_missing or failure.place == "(closed)"
