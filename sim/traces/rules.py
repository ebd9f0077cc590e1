"""The rules by which a correct server may respond to a trace differently from the reference server.

Each rule states a freedom that JetStream leaves to every server. A rule applies only after the steps that use that
freedom. A difference that a correct server could avoid does not belong here.
"""

import re
from collections.abc import Callable, Sequence
from typing import Final

from refjs.conform.language.matching import Json
from refjs.conform.traces.trace import MARK, Request, Restart, Step, Trace
from sim.traces.adaptation import ADDED, STEP_DOWN
from sim.traces.differences import Difference

type _Test = Callable[[Step], bool]

_STATUS_OF_COPY: Final = re.compile(r"(?<!config)\.(?:mirror|sources)(?:\[\d+\])?(?:\.(\w+))?$")
"""Matches the place of a mirror's or source's status in a stream info, and captures the field, if any."""


def is_allowed_difference(faulted: Trace, found: Difference, *, is_recorded: bool) -> bool:
    """Return whether a correct server may show a difference. ``faulted`` is the trace with the simulator's faults."""
    steps, place = [step for step in faulted.steps if step.at <= found.at], found.mismatch.place
    if _has_stored_backup(steps):
        return True
    asked = next((step for step in faulted.steps if getattr(step, "lane", None) == found.mismatch.lane), None)
    if not isinstance(asked, Request):
        return False
    if not is_recorded and _may_be_answered_by_mirror(steps, asked):
        return True
    return _shows_early_retry_of_copy(steps, asked, place) or _quotes_erased_id(steps, asked, place)


def _has_stored_backup(steps: Sequence[Step]) -> bool:
    """Return whether a stream may store a backup, whose bytes depend on times and replicas and cannot be predicted."""
    targets = (str(_read_field(step, "deliver_subject")) for step in steps if _is_request(step, "STREAM.SNAPSHOT"))
    return any(target.startswith(f"{MARK}.") for target in targets)


def _may_be_answered_by_mirror(steps: Sequence[Step], asked: Request) -> bool:
    """Return whether a request is a direct get that either a stream or its mirror may answer."""
    origins = [mirror.get("name") for step in steps if isinstance(mirror := _read_field(step, "mirror"), dict)]
    return _is_request(asked, "DIRECT.GET") and _stream_name_of(asked, "DIRECT.GET") in origins


def _shows_early_retry_of_copy(steps: Sequence[Step], asked: Request, place: str) -> bool:
    """Return whether a difference follows from the time at which a blocked mirror or source retries.

    It retries after a timeout, but at once after a fault. It then learns sooner that its origin is gone, that its
    origin exists again, or how far it lags.
    """

    def deletes(step: Step) -> bool:
        return _is_request(step, "STREAM.DELETE")

    def creates(step: Step) -> bool:
        return _is_request(step, "STREAM.CREATE") or _is_request(step, "STREAM.RESTORE")

    def may_refuse_copies(step: Step) -> bool:
        is_choosy = _read_field(step, "max_msg_size") is not None or _read_field(step, "allow_msg_counter") is True
        return _configures_copy(step) and is_choosy

    status = _STATUS_OF_COPY.search(place)
    if status and status[1] in (None, "active") and _occur_in_order(steps, _configures_copy, deletes, _is_fault):
        return True
    if status and status[1] == "lag" and _occur_in_order(steps, may_refuse_copies, _is_fault):
        return True
    is_recreated = _occur_in_order(steps, _configures_copy, deletes, creates, _is_fault)
    return is_recreated and _is_request(asked, "STREAM.INFO") and _depends_on_copying(steps, asked, place)


def _depends_on_copying(steps: Sequence[Step], asked: Request, place: str) -> bool:
    """Return whether a field of a stream info changes when a copy connects to its origin.

    The origin gains a consumer. If that consumer's acks remove messages, the origin's whole state changes too.
    """
    name = _stream_name_of(asked, "STREAM.INFO")
    own = [step for step in steps if _read_field(step, "name") == name]
    is_affected = any(_configures_copy(step) or _read_field(step, "retention") not in (None, "limits") for step in own)
    return place.endswith(".consumer_count") or (is_affected and ".config" not in place)


def _quotes_erased_id(steps: Sequence[Step], asked: Request, place: str) -> bool:
    """Return whether an error quotes a message ID that a secure deletion has removed from the disk before a fault."""

    def has_id(step: Step) -> bool:
        return isinstance(step, Request) and "Nats-Msg-Id" in step.headers

    def erases(step: Step) -> bool:
        return _is_request(step, "STREAM.MSG.DELETE") and _read_field(step, "no_erase") is not True

    def expects_id(step: Step) -> bool:
        return isinstance(step, Request) and "Nats-Expected-Last-Msg-Id" in step.headers

    is_publish_error = not asked.subject.startswith("$JS.") and place.endswith(".description")
    return is_publish_error and _occur_in_order(steps, has_id, erases, _is_fault, expects_id)


def _occur_in_order(steps: Sequence[Step], *tests: _Test) -> bool:
    left = iter(steps)
    return all(any(map(test, left)) for test in tests)


def _is_fault(step: Step) -> bool:
    return step.client == ADDED if isinstance(step, Restart) else getattr(step, "lane", "").startswith(STEP_DOWN)


def _is_request(step: Step, endpoint: str) -> bool:
    return isinstance(step, Request) and step.subject.startswith(f"$JS.API.{endpoint}.")


def _stream_name_of(request: Request, endpoint: str) -> str:
    return request.subject.removeprefix(f"$JS.API.{endpoint}.").partition(".")[0]


def _configures_copy(step: Step) -> bool:
    return bool(_read_field(step, "mirror") or _read_field(step, "sources"))


def _read_field(step: Step, name: str) -> Json:
    """Return a field of a request's body, or of the configuration that the body contains."""
    body = step.json if isinstance(step, Request) and isinstance(step.json, dict) else {}
    config = body.get("config")
    return body.get(name, config.get(name) if isinstance(config, dict) else None)
