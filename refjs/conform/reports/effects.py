"""Says which check a failure lacks or adds, and which state it shows to be wrong."""

import re
from typing import Final, Literal, NamedTuple

from refjs.conform.deviation import Deviation
from refjs.conform.language.matching import Json
from refjs.conform.reports.contrast import (
    Kind,
    classify_deviation,
    error_text_of_response,
    failing_step,
    is_read_only,
    list_diverged_fields,
    operation_name_of_step,
)
from refjs.conform.reports.harm import Harm, classify_harm
from refjs.conform.reports.identity import GENERIC_CODES, symptom_of
from refjs.conform.reports.triggers import is_delivery
from refjs.conform.traces.trace import Disrupt, Operate

_OF_STATE: Final = frozenset({"404", "408", "10014", "10037", "10059", "10071"})
"""Errors that describe the state of the server. They say nothing about how it got into that state."""
_NUMBER: Final = re.compile(r"\d+")
_STATE_FIELD: Final = re.compile(
    r"(state|delivered|ack_floor|message|mirror|sources)\b.*|num_\w+|seq|purged|duplicate|total|limit|storage|memory"
    r"|text|base64|size|subject|reply|headers\.Nats-(Subject|Sequence|Last-Sequence|Num-Pending)"
)
_SURPLUS: Final = {
    **dict.fromkeys((Harm.KEPT, Harm.DUPLICATE, Harm.UNWANTED, Harm.TOO_MANY_PENDING), 1),
    **dict.fromkeys((Harm.LOST, Harm.MISSED, Harm.TOO_FEW_PENDING, Harm.NO_STREAM, Harm.NO_CONSUMER), -1),
}


class Check(NamedTuple):
    """The check that gives a request an error. A vector may leave ``description`` empty."""

    request: str
    code: str
    description: str

    def matches(self, other: Check) -> bool:
        """Return whether two errors come from one check."""
        is_open = self.code not in GENERIC_CODES and not (self.description and other.description)
        return self[:2] == other[:2] and (is_open or self.description == other.description != "")


class Effect(NamedTuple):
    """What a failure shows. ``skipped`` is the error that it lacks, and ``added`` is the one that it should lack."""

    skipped: Check | None = None
    added: Check | None = None
    scope: Literal["", "stream", "consumer"] = ""
    """Whose state is wrong, or becomes wrong. It is empty if the failure says nothing about messages."""
    surplus: int = 0
    """1 if there are too many messages, -1 if there are too few, and 0 if that is not known."""

    def can_lead_to(self, other: Effect, *, is_concise: bool, needs_consumers: bool) -> bool:
        """Return whether a bug with this effect can show as ``other``.

        A stream affects its consumers, but a long trace has too many other ways to do that. Consumers affect a
        stream only if it ``needs_consumers`` to copy messages or to remove them.
        """
        if not self.scope or not other.scope:
            return False
        if self.scope == other.scope:
            # A redelivery too many or too few shifts all later ones, so a long trace can show either direction.
            return self.surplus * other.surplus >= 0 or (self.scope == "consumer" and not is_concise)
        if self.scope == "consumer":
            return needs_consumers and is_concise
        return self.surplus == other.surplus != 0 or (is_concise and not self.surplus)


def find_effect(failure: Deviation) -> Effect:
    """Return the effect of a failure that is not a crash."""
    step, contrast, symptom = failing_step(failure), classify_deviation(failure), symptom_of(failure)
    kind, name = contrast.kind, operation_name_of_step(step)
    if diverged := list_diverged_fields(failure):
        return Effect(scope="stream" if diverged[0].startswith("stream") else "consumer")
    if step is None and failure.place.startswith("(expect") and kind in {Kind.NO_ANSWER, Kind.TOO_FEW}:
        return Effect(scope="consumer", surplus=-1)  # The vector waits for several subscriptions.
    if step is None or isinstance(step, Operate | Disrupt) or kind in {Kind.CLOSED, Kind.ORDER}:
        return Effect()
    request = "pull" if is_delivery(step) else symptom.request
    skipped, added = (None if contrast.members else _find_check(request, each) for each in contrast[2:])
    if request == "pull" and kind is Kind.ACCEPTED:  # A message has arrived in place of the status.
        skipped = None
    if added is not None and added.code == "404":  # That status has come in place of a message.
        added = None
    surplus = _SURPLUS.get(classify_harm(failure) or Harm.CHANGED, 0)
    if name == "publish" and kind is Kind.ACCEPTED:
        surplus = 1
    elif name == "publish" and added is not None and skipped is None:
        surplus = -1
    is_about_messages = _STATE_FIELD.fullmatch(symptom.field) if symptom.field else not request.endswith(".CONFIG")
    if not is_about_messages and not (is_delivery(step) and kind is Kind.TIMING):
        return Effect(skipped, added)
    is_of_consumer = is_delivery(step) or name == "ack" or name.startswith("CONSUMER")
    return Effect(skipped, added, "consumer" if is_of_consumer else "stream", surplus)


def _find_check(request: str, response: Json) -> Check | None:
    text = (
        response if isinstance(response, str) and re.match(r"\d{3,5}\b", response) else error_text_of_response(response)
    )
    code, _, description = text.partition(" ")
    # The 404 that ends a pull request is a decision, unlike that of a get.
    if not code.isdecimal() or code == "503" or (code in _OF_STATE and (request, code) != ("pull", "404")):
        return None
    return Check(request, code, "" if description.startswith(("any ", "text ")) else _NUMBER.sub("", description))


def changes_later_state(failure: Deviation) -> bool:
    """Return whether a failure proves that the server holds other messages than it should from then on."""
    symptom = symptom_of(failure)
    is_wrong_decision = symptom.kind in {Kind.ACCEPTED, Kind.REFUSED} and not is_read_only(failing_step(failure))
    return is_wrong_decision or (symptom.field, symptom.kind) == ("state.messages", Kind.VALUE)
