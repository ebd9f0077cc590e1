"""Finds the steps of a trace before which a mirror is behind the first sequence of its origin.

A mirror gets into that state if it filters out or refuses a message that the origin then removes. When the mirror next
starts copying, it skips the removed sequences (STR-MIR-014). A restart or a new leader therefore changes its state.
"""

import re
from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from refjs.conform.language.matching import Json, get_nested_field
from refjs.conform.traces.run import refjs_replies_or_error
from refjs.conform.traces.trace import Request, Step, Trace

_PLAIN_NAME: Final = re.compile(r"[%\w-]{1,255}")


def find_lagging_mirror_positions(trace: Trace) -> set[int]:
    """Return the positions at which a mirror would skip sequences, according to the reference server."""
    steps: list[Step] = []
    probes: list[tuple[int, str, str]] = []
    mirrors: dict[tuple[str, str, str], Request] = {}
    for position, step in enumerate(trace.steps):
        for (_, name, origin), creation in mirrors.items():
            pair = [_build_info_request(creation, each, step.at, len(probes)) for each in (name, origin)]
            probes.append((position, pair[0].lane, pair[1].lane))
            steps += pair
        steps.append(step)
        if isinstance(step, Request):
            mirrors |= {(step.account, *names): step for names in _extract_mirror_and_origin_names(step)}
    if not probes:
        return set()
    heard = refjs_replies_or_error(replace(trace, steps=steps))
    responses = {lane: get_nested_field(events[0], "json") for lane, events in heard.items() if events}
    return {
        position
        for position, mirror, origin in probes
        if _is_mirror_behind_origin_start(responses.get(mirror), responses.get(origin))
    }


def _extract_mirror_and_origin_names(request: Request) -> Iterator[tuple[str, str]]:
    name, origin = get_nested_field(request.json, "name"), get_nested_field(request.json, "mirror", "name")
    if (
        isinstance(name, str)
        and isinstance(origin, str)
        and _PLAIN_NAME.fullmatch(name)
        and _PLAIN_NAME.fullmatch(origin)
    ):
        yield name, origin


def _build_info_request(creation: Request, stream: str, at: int, number: int) -> Request:
    subject, lane = f"$JS.API.STREAM.INFO.{stream}", f"probe {number} {stream}"
    return Request(at=at, account=creation.account, client=creation.client, lane=lane, subject=subject)


def _is_mirror_behind_origin_start(mirror: Json, origin: Json) -> bool:
    last, first = get_nested_field(mirror, "state", "last_seq"), get_nested_field(origin, "state", "first_seq")
    is_mirror = get_nested_field(mirror, "config", "mirror") is not None
    return is_mirror and isinstance(last, int) and isinstance(first, int) and last + 1 < first
