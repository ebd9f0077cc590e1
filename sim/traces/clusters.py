"""Accounts for the documented differences between a cluster and a standalone server.

``adapt_trace_to_cluster`` removes the parts of a trace that only one of them accepts. ``as_standalone_responses``
converts the responses in which a refjs cluster follows a nats-server cluster.
"""

import re
from collections import Counter
from collections.abc import Collection
from typing import Final

import msgspec
from msgspec.structs import replace

from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import Observations, arrival_time_ms, get_message_subject, json_body_of
from refjs.conform.traces.replication import map_stream_config
from refjs.conform.traces.run import refjs_replies_or_error
from refjs.conform.traces.setup import Account, Setup
from refjs.conform.traces.trace import Request, Restart, Step, Trace, Upload, has_restarts
from sim.traces.adaptation import has_timers

_STREAM_REQUEST: Final = re.compile(
    r"\$JS\.API\.(?:STREAM\.(?:INFO|PURGE|MSG\.GET|MSG\.DELETE)|CONSUMER\.UNPIN)\.([^.]+)"
)
"""Matches the requests for which a cluster looks for the stream before it validates the body (STR-INF-006)."""
_UNPIN: Final = re.compile(r"\$JS\.API\.CONSUMER\.UNPIN\.([^.]+\.[^.]+)")
_CREATE: Final = re.compile(r"\$JS\.API\.STREAM\.CREATE\.([^.]+)")
_ABOUT_PEERS: Final = re.compile(r"\$JS\.API\.((STREAM|CONSUMER)\.(LEADER|PEER|CANCEL_MOVE)|SERVER|META)\.")
_CONSUMER_CREATE: Final = ("$JS.API.CONSUMER.CREATE.", "$JS.API.CONSUMER.DURABLE.CREATE.")
_UPDATE: Final = "$JS.API.STREAM.UPDATE."
_NEW_YEAR: Final = b" 0 0 1 JAN"
"""Every simulation starts at midnight on 1 January, so a schedule for that minute can fire during a slow restart."""
_PLACING: Final = ("num_replicas", "placement", "persist_mode")
_CONSUMER_CREATED: Final = "$JS.EVENT.ADVISORY.CONSUMER.CREATED."
_NOT_FOUND: Final = {"STREAM": (404, 10059), "CONSUMER": (404, 10014)}
_BAD_REQUEST: Final = 400


def comparable_step_indexes(trace: Trace, replicas: int, *, has_exact_clocks: bool) -> list[int]:
    """Return the indexes of the steps to which a cluster must respond as a standalone server does.

    Requests about leaders and peers are left out. The result ends before the first step after which the states may
    differ.
    """
    positions: list[int] = []
    for position, step in enumerate(trace.steps):
        written = msgspec.json.encode(step)
        if _NEW_YEAR in written or (b"{@" in written and not has_exact_clocks):
            break
        if isinstance(step, Restart) and step.setup is not None and step.setup.needs_operator_mode:
            break
        if isinstance(step, Restart) and has_timers(replace(trace, steps=trace.steps[:position])):
            break  # The timers of a cluster would fire during its elections.
        is_update = isinstance(step, Request) and step.subject.startswith(_UPDATE)
        if is_update and replicas > 1 and _may_leave_unmatched(trace, position):
            break  # A new leader removes those messages, and a standalone server keeps them (STR-RET-005).
        if not (isinstance(step, Request) and _ABOUT_PEERS.match(step.subject)):
            positions.append(position)
    return positions


def _may_leave_unmatched(trace: Trace, position: int) -> bool:
    """Return whether an update changes a stream to interest retention, after a consumer with a filter was created."""
    step = trace.steps[position]
    if not (isinstance(step, Request) and isinstance(step.json, dict) and step.json.get("retention") == "interest"):
        return False
    info = Request(at=step.at, account=step.account, lane="before", subject=step.subject.replace("UPDATE", "INFO", 1))
    before = refjs_replies_or_error(replace(trace, steps=[*trace.steps[:position], info])).get("before", ())
    was_limits = any(b'"retention":"limits"' in msgspec.json.encode(json_body_of(each)) for each in before)
    creations = [each for each in trace.steps[:position] if isinstance(each, Request)]
    filters = [each for each in creations if each.subject.startswith(_CONSUMER_CREATE)]
    return was_limits and b'"filter_subject' in msgspec.json.encode(filters)


def adapt_trace_to_cluster(trace: Trace, replicas: int) -> Trace:
    """Return a trace without the settings that mean something else in a cluster whose streams have ``replicas``.

    A cluster restores memory streams after a restart, so a trace with restarts gets file storage. Every replica counts
    towards an account's storage limits, so replicated streams get accounts without those limits.
    """
    restarts = has_restarts(replace(trace, steps=trace.steps[1:]))
    return replace(trace, steps=[_adapt_step_for_cluster(step, replicas, in_files=restarts) for step in trace.steps])


def _adapt_step_for_cluster(step: Step, replicas: int, *, in_files: bool) -> Step:
    if isinstance(step, Restart) and step.setup is not None:
        # The servers learn each other's numbers of connections with a delay.
        setup = replace(step.setup, accounts=tuple(replace(each, max_connections=-1) for each in step.setup.accounts))
        return replace(step, setup=_remove_storage_limits(setup) if replicas > 1 else setup)
    if isinstance(step, Request) and step.subject.startswith(_CONSUMER_CREATE) and isinstance(step.json, dict):
        config = step.json.get("config")
        if isinstance(config, dict):
            unwanted = ("num_replicas", "mem_storage") if in_files else ("num_replicas",)
            return replace(step, json={**step.json, "config": _omit_fields(config, unwanted)})
    return map_stream_config(
        step, lambda config: _omit_fields(config, _PLACING) | ({"storage": "file"} if in_files else {})
    )


def _omit_fields(fields: dict[str, Json], names: Collection[str]) -> dict[str, Json]:
    return {name: value for name, value in fields.items() if name not in names}


def _remove_storage_limits(setup: Setup) -> Setup:
    def relax(account: Account) -> Account:
        return replace(account, limits=account.limits and replace(account.limits, max_memory=-1, max_storage=-1))

    return replace(setup, accounts=tuple(map(relax, setup.accounts)))


def as_standalone_responses(
    trace: Trace, expected: Observations, actual: Observations, replicas: int = 1
) -> Observations:
    """Return a cluster's responses in the form that they have on a standalone server.

    A cluster reports a missing stream or consumer before an invalid body (STR-INF-006), and omits ``did_create`` if the
    stream already exists (STR-CRT-003). Such a response is converted only if the reference server confirms that state.
    A cluster also returns ``[]`` for a page of names that the offset has emptied (STR-INF-010), counts the bytes of
    every replica in an account's usage, and publishes an advisory for each restored consumer (EVT-ADV-003).
    """
    found = dict(actual)
    # The latest upload is first, because a consumer's own advisory can also follow an earlier upload.
    for at in (step.at for step in reversed(trace.steps) if isinstance(step, Upload)):
        found = {lane: _drop_restore_advisories(expected.get(lane, []), heard, at) for lane, heard in found.items()}
    for position, step in enumerate(trace.steps):
        if not isinstance(step, Request) or len(expected.get(step.lane, ())) != 1:
            continue
        match actual.get(step.lane):
            case [dict(message)] if body := json_body_of(message):
                wanted = json_body_of(expected[step.lane][0])
                body = _to_standalone_response(trace, position, wanted, body, replicas)
                found[step.lane] = expected[step.lane] if body is wanted else [{**message, "json": body}]
            case _:
                pass
    return found


def _drop_restore_advisories(expected: list[Json], actual: list[Json], restored_at: int) -> list[Json]:
    """Remove the extra ``CONSUMER.CREATED`` advisory that a cluster publishes for each restored consumer."""
    surplus = set(Counter(map(get_message_subject, actual)) - Counter(map(get_message_subject, expected)))
    kept: list[Json] = []
    for message in actual:
        subject = get_message_subject(message)
        if (
            subject in surplus
            and subject.startswith(_CONSUMER_CREATED)
            and (arrival_time_ms(message) or 0) >= restored_at
        ):
            surplus.remove(subject)
        else:
            kept.append(message)
    return kept


def _to_standalone_response(
    trace: Trace, position: int, wanted: dict[str, Json], body: dict[str, Json], replicas: int
) -> dict[str, Json]:
    step = trace.steps[position]
    assert isinstance(step, Request)
    for kind, request in (("STREAM", _STREAM_REQUEST), ("CONSUMER", _UNPIN)):
        if (named := request.match(step.subject)) and _status_and_error_code(body) == _NOT_FOUND[kind]:
            is_invalid = _status_and_error_code(wanted)[0] == _BAD_REQUEST
            return wanted if is_invalid and _is_missing(trace, position, kind, named[1]) else body
    if (named := _CREATE.match(step.subject)) and "did_create" in wanted and "did_create" not in body:
        return body if _is_missing(trace, position, "STREAM", named[1]) else {**body, "did_create": True}
    if step.subject == "$JS.API.STREAM.NAMES" and body.get("total") and body.get("streams") == []:
        return {**body, "streams": None}
    if step.subject == "$JS.API.INFO":
        sizes = [name for name in ("memory", "storage", "reserved_memory", "reserved_storage") if name in wanted]
        return body | {name: wanted[name] for name in sizes if body.get(name) == int(str(wanted[name])) * replicas}
    return body


def _is_missing(trace: Trace, position: int, kind: str, name: str) -> bool:
    """Return whether the named stream or consumer is missing on the reference server before the given step."""
    step = trace.steps[position]
    info = Request(at=step.at, account=step.account, lane="exists", subject=f"$JS.API.{kind}.INFO.{name}")
    responses = refjs_replies_or_error(replace(trace, steps=[*trace.steps[:position], info])).get("exists", ())
    return any(_status_and_error_code(json_body_of(each)) == _NOT_FOUND[kind] for each in responses)


def _status_and_error_code(body: dict[str, Json]) -> tuple[Json, Json]:
    """Return the status code and the error code of a response, or two Nones."""
    error = body.get("error")
    return (error.get("code"), error.get("err_code")) if isinstance(error, dict) else (None, None)
