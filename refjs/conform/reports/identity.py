"""Computes the symptom and the ID of a failure.

Users store IDs in baseline files. An ID therefore depends only on the failed test and on the kind of difference. It
does not depend on the wording of rules or messages, or on which other tests ran. ``test_findings.py`` pins some IDs.
"""

import json
import re
from hashlib import sha256
from typing import Final, NamedTuple

from refjs.conform.deviation import Deviation
from refjs.conform.language.imitation import Imitation
from refjs.conform.reports.contrast import (
    Contrast,
    Kind,
    classify_deviation,
    failing_step,
    leading_error_code,
    list_diverged_fields,
    operation_name_of_step,
)
from refjs.conform.reports.features import feature_used_by
from refjs.conform.reports.settings import settings_used_by_steps

GENERIC_CODES: Final = frozenset({"400", "10003", "10012", "10025", "10052", "some"})
"""The error codes that many unrelated checks share, such as "invalid stream configuration"."""
_OBJECTS: Final = re.compile(r"(STREAM|CONSUMER)\.(?:DURABLE\.CREATE|CREATE|UPDATE|INFO|LIST)")
_CONFIGURES: Final = re.compile(r"(STREAM|CONSUMER)\.(?:DURABLE\.CREATE|CREATE|UPDATE)")
_STATUS: Final = re.compile(r"NATS/1\.0 (\d{3})")
_MAP_KEY: Final = re.compile(r"\b(subjects|metadata)\..*", re.DOTALL)
_BY_FIELD: Final = frozenset({Imitation.EXTRA_FIELD, Imitation.OMITTED_DEFAULT, Imitation.SERVER_DETAIL})
_NOT_IN_ID: Final = re.compile(r"[^a-z0-9_.]+")
_LONGEST_NAME: Final = 50
_DIGITS: Final = 8


class Symptom(NamedTuple):
    """What went wrong in a test, without the test's names and numbers."""

    request: str
    kind: str
    field: str = ""
    expected: str = ""
    """The expected error code, or the first word of an expected protocol line."""
    actual: str = ""
    """The actual error code, or the direction in which a number is wrong."""


def symptom_of(failure: Deviation) -> Symptom:
    """Return the symptom of a failure."""
    step = failing_step(failure)
    if failure.missing:
        return Symptom(feature_used_by(step), "missing")
    if failure.fatal and failure.test is None:
        return Symptom(operation_name_of_step(failure.earlier[-1]) if failure.earlier else "", "crash")
    if diverged := list_diverged_fields(failure):
        return Symptom("replicas", Kind.VALUE.value, diverged[0])
    contrast = classify_deviation(failure)
    field = _MAP_KEY.sub(r"\1", contrast.members[0]) if contrast.members else ""
    if failure.imitation is not None:
        return Symptom("", failure.imitation.value, field.rpartition(".")[2] if failure.imitation in _BY_FIELD else "")
    if failure.operations is not None:
        return _symptom_of_contrast(
            failure, contrast, failure.lane.removeprefix("the ") or _last_cluster_action_name(failure), field
        )
    return _symptom_of_contrast(failure, contrast, operation_name_of_step(step), field)


def _last_cluster_action_name(failure: Deviation) -> str:
    return "".join(each.name for each in failure.operations.actions[-1:]) if failure.operations else ""


def _symptom_of_contrast(failure: Deviation, contrast: Contrast, request: str, field: str) -> Symptom:
    kind, expected, actual = contrast.kind, contrast.expected, contrast.actual
    if kind in {Kind.REFUSED, Kind.ACCEPTED, Kind.OTHER_ERROR}:
        wanted = "" if kind is Kind.REFUSED else leading_error_code(str(expected))
        got = "" if kind is Kind.ACCEPTED else leading_error_code(str(actual))
        return Symptom(_CONFIGURES.sub(r"\1.CONFIG", request), kind.value, "", wanted, got)
    if kind is Kind.TOO_MANY and (status := _STATUS.search(str(actual[:1] if isinstance(actual, list) else ""))):
        return Symptom(request, kind.value, "", "", status[1])
    if field:  # Several requests return the same object.
        direction = ""
        if type(expected) is int and type(actual) is int:
            direction = "higher" if actual > expected else "lower"
        return Symptom(_OBJECTS.sub(r"\1", request), kind.value, field, "", direction)
    operation = failure.place.strip("()").partition(" ")[0] if failure.place.startswith("(") else ""
    line = re.search(r"[+-]?[A-Z]{2,}", str(failure.expected)) if operation == "recv" else None
    return Symptom(request or operation, kind.value, "", line[0] if line else "")


def id_of_failure(failure: Deviation) -> str:
    """Return the ID of a failure, such as ``stream.purge-purged-3fa9c2d1``."""
    symptom = symptom_of(failure)
    key = json.dumps([*symptom, *_distinguishing_context(failure, symptom)])
    words = (symptom.request, symptom.kind if failure.imitation or not symptom.field else "", symptom.field)
    name = _NOT_IN_ID.sub("-", " ".join(words).lower()).strip("-")[:_LONGEST_NAME]
    return f"{name}-{sha256(key.encode()).hexdigest()[:_DIGITS]}"


def _distinguishing_context(failure: Deviation, symptom: Symptom) -> list[str]:
    """Return what distinguishes a failure from unrelated failures with the same symptom."""
    if failure.missing or failure.imitation is not None:
        return []
    if failure.operations is not None:
        return ["cluster", _last_cluster_action_name(failure)]
    kinds = sorted({" ".join(each.kind) for each in settings_used_by_steps(failure.earlier)})
    if failure.test is None:
        return kinds
    main_rule = failure.test.requirements[0]
    # A rule such as "these settings conflict" covers many checks, which all return the same error.
    return [main_rule, *kinds] if symptom.expected in GENERIC_CODES else [main_rule]
