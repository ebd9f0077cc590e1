"""Extends a sample of the ordinary test cases with a comparison of all visible state, also after restarts and kills.

An ordinary case checks only the responses that its rule is about, usually with memory storage. Its extension uses file
storage, and then reads every stream and consumer, publishes again, and reads them once more. Another
sample also receives the advisories.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final
from zlib import crc32

from msgspec.structs import replace

from refjs.conform import families
from refjs.conform.families.hunted.steps import add_idle_restart_steps
from refjs.conform.language.endpoint import PUBLISH, api_endpoint_of_subject
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, TraceBuilder, has_message_or_id_expiry, has_pause
from refjs.conform.traces.compare import UNORDERED
from refjs.conform.traces.trace import Request, Step, Trace, has_restarts

_ENDINGS: Final[Mapping[str, tuple[bool, ...]]] = {
    "state": (),
    "restart": (False,),
    "kill": (True,),
    "restart and kill": (False, True),
}
"""Whether each restart is a kill. Of two restarts, the first follows the case's first publishes.

A server then has both an index from a clean shutdown and later changes that the index lacks.
"""
_SAMPLE: Final = 14
"""Each ending extends one case in this many."""
_STREAM: Final = "$JS.API.STREAM.CREATE."
_CONFIGURES: Final = (_STREAM, "$JS.API.STREAM.UPDATE.")
_CONSUMER: Final = "$JS.API.CONSUMER.CREATE."
_PAUSE: Final = 12
"""The extra milliseconds between steps in a case with restarts. Such steps do not wait for a consumer to react."""
_UNSUITABLE: Final = ("paging/", "copies/", "consumers/copies/", "consumers/config/filter_subject")
"""Paging can crash old releases, and a copy needs an unpredictable time to catch up.

nats-server does not count new messages after an update removes a consumer's filter (docs/lists/nats-server-bugs.md).
"""
_OVERLAPPING: Final = '["%.x.*","%.*.a"]'
"""nats-server counts a new message twice if it matches both of these filters (docs/lists/nats-server-bugs.md)."""
_NOT_RECOVERED: Final = (
    "{@",
    "-NAK",
    "backoff",
    "last_per_subject",
    "CONSUMER.RESET",
    "pinned_client",
    "opt_start_seq",
)
"""Times and consumer features that nats-server does not fully restore at a restart (docs/lists/nats-server-bugs.md)."""
_RACING: Final = ("consumers/pulls/", "consumers/waiting/")
"""The cases whose pull requests wait, which a restart ends."""
_LIMITS: Final = frozenset({"max_msgs", "max_msgs_per_subject", "max_bytes"})


def cases() -> Iterator[Case]:
    """Yield the extension of each sampled case."""
    endings = list(_ENDINGS.items())
    for case in (case for family in families.FAMILIES for case in family()):
        number = crc32(case.name.encode(errors="replace")) % _SAMPLE
        if number < len(endings) and _can_audit_case(case, endings[number][1]):
            yield _derive_state_audit_case(case, *endings[number])
        elif (number == len(endings) or "/batches/" in case.name) and _is_observable(case):
            yield _derive_advisory_audit_case(case)


def _can_audit_case(case: Case, kills: Sequence[bool]) -> bool:
    trace = case.trace
    if has_restarts(trace) or has_pause(trace) or has_message_or_id_expiry(trace) or case.name.startswith(_UNSUITABLE):
        return False
    if _OVERLAPPING in case.name:
        return False
    return not kills or not (case.name.startswith(_RACING) or _is_mishandled(trace, kills))


def _is_observable(case: Case) -> bool:
    """Exclude filtered purges, for which nats-server can publish an additional advisory.

    See docs/lists/nats-server-bugs.md.
    """
    return _can_audit_case(case, ()) and not case.name.startswith("consumers/purges/")


def _is_mishandled(trace: Trace, kills: Sequence[bool]) -> bool:
    """Return whether the restarts would trigger a known bug or difference of nats-server.

    See docs/lists/nats-server-bugs.md.
    """
    requests = [step for step in trace.steps if isinstance(step, Request)]
    stream = {name for step in requests if step.subject.startswith(_CONFIGURES) for name in _field_names(step.json)}
    updated = {name for step in requests if step.subject.startswith(_CONFIGURES[1]) for name in _field_names(step.json)}
    headers = {name for step in requests for name in step.headers}
    consumers = [step.json for step in requests if step.subject.startswith(_CONSUMER) and isinstance(step.json, dict)]
    text = str(trace)
    return (
        any(each in text for each in _NOT_RECOVERED)
        or any("durable_name" not in _field_names(body.get("config")) for body in consumers)
        or stream >= {"sealed", "allow_msg_schedules"}
        or not stream.isdisjoint({"mirror", "sources"})
        or (any(kills) and not (stream.isdisjoint({*_LIMITS, "persist_mode"}) and "first_seq" not in updated))
        or (len(kills) > 1 and not headers.isdisjoint({"Nats-Msg-Id", "Nats-Batch-Id"}))
        or (len(kills) > 1 and any(step.lane.startswith("fast") for step in requests))
    )


def _field_names(body: Json) -> list[str]:
    return list(body) if isinstance(body, dict) else []


def _derive_state_audit_case(case: Case, ending: str, kills: Sequence[bool]) -> Case:
    trace, steps = TraceBuilder(), [_convert_to_file_storage(step) for step in case.trace.steps]
    middle = _index_after_publishes(steps) if len(kills) > 1 else None
    delay = 0
    for index, step in enumerate(steps):
        if index == middle:
            add_idle_restart_steps(trace, kill=kills[0])
            delay = trace.now - step.at
        if kills:
            delay += _PAUSE
        trace.now = step.at + delay
        trace.add(replace(step, at=trace.now))
    requests = [step for step in steps if isinstance(step, Request)]
    if kills:
        add_idle_restart_steps(trace, kill=kills[-1])
    _add_state_read_requests(trace, requests)
    for subject in list(dict.fromkeys(step.subject for step in requests if _is_publish(step)))[:2]:
        trace.publish(subject, "next", "audit")
    if kills:
        trace.wait(3 * _PAUSE)
    for consumer in _consumer_names(requests) if kills else ():
        trace.ask(f"CONSUMER.MSG.NEXT.{consumer}", {"no_wait": True}, "audit")
    _add_state_read_requests(trace, requests)
    rules = ("STR-SEQ-004", *case.rules) if kills else case.rules
    title = f"The state survives a {ending} after this case: {case.title}" if kills else case.title
    return trace.case(f"audits/{ending}/{case.name}", title, *rules)


def _derive_advisory_audit_case(case: Case) -> Case:
    """Return a copy of a case that also receives the advisories about its first stream and that stream's consumers."""
    trace = TraceBuilder()
    trace.subscribe("$JS.EVENT.ADVISORY.STREAM.*.%S", lane=f"{UNORDERED} stream events")
    trace.subscribe("$JS.EVENT.*.CONSUMER.*.%S.*", lane=f"{UNORDERED} consumer events")
    delay = trace.now
    for step in case.trace.steps:
        trace.now = step.at + delay
        trace.add(replace(step, at=trace.now))
    return trace.case(f"audits/advisories/{case.name}", case.title, "EVT-GEN-001", *case.rules)


def _convert_to_file_storage(step: Step) -> Step:
    if isinstance(step, Request) and isinstance(step.json, dict) and step.json.get("storage") == "memory":
        return replace(step, json={**step.json, "storage": "file"})
    return step


def _is_publish(step: Step) -> bool:
    return (
        isinstance(step, Request) and api_endpoint_of_subject(step.subject) == PUBLISH and step.subject.startswith("%")
    )


def _index_after_publishes(steps: Sequence[Step]) -> int:
    """Return the index of the first other step after a publish, or the middle of a case that has no such step."""
    ends = (at for at in range(1, len(steps)) if _is_publish(steps[at - 1]) and not _is_publish(steps[at]))
    return next(ends, len(steps) // 2)


def _add_state_read_requests(trace: TraceBuilder, requests: Sequence[Request]) -> None:
    for stream in _extract_unique_subject_suffixes(requests, _STREAM):
        trace.request_stream_info(stream, "audit")
        trace.ask(f"STREAM.MSG.GET.{stream}", {"seq": 1, "next_by_subj": ">"}, "audit")
        trace.ask(f"STREAM.MSG.GET.{stream}", {"last_by_subj": "%.a"}, "audit")
    for consumer in _consumer_names(requests):
        trace.ask(f"CONSUMER.INFO.{consumer}", None, "audit")


def _consumer_names(requests: Sequence[Request]) -> list[str]:
    return [name for name in _extract_unique_subject_suffixes(requests, _CONSUMER) if name.count(".") == 1]


def _extract_unique_subject_suffixes(requests: Sequence[Request], prefix: str) -> list[str]:
    return list(
        dict.fromkeys(step.subject.removeprefix(prefix) for step in requests if step.subject.startswith(prefix))
    )
