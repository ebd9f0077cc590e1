"""Accounts for one difference between a cluster and a standalone server.

If a malformed request names a stream that does not exist, a standalone server reports the malformed request. A cluster
reports the missing stream, as a nats-server cluster does.
"""

from __future__ import annotations

import re
from typing import Final

from msgspec.structs import replace

from refjs.conform.traces.compare import Observations
from refjs.conform.traces.run import try_here
from refjs.conform.traces.trace import Request, Trace

_STREAM_REQUEST: Final = re.compile(r"\$JS\.API\.STREAM\.(?:INFO|PURGE|MSG\.GET|MSG\.DELETE)\.([^.]+)")
_NOT_FOUND: Final = (404, 10059)
_BAD_REQUEST: Final = 400


def as_on_one_server(trace: Trace, expected: Observations, actual: Observations) -> Observations:
    """Return a cluster's responses, with the standalone response to each malformed request for a missing stream.

    A response is replaced only if the reference server confirms that the stream is missing at that step.
    """
    found = dict(actual)
    for position, step in enumerate(trace.steps):
        if not isinstance(step, Request) or (named := _STREAM_REQUEST.fullmatch(step.subject)) is None:
            continue
        if _error(actual, step.lane) == _NOT_FOUND and _error(expected, step.lane)[0] == _BAD_REQUEST:
            info = replace(step, subject=f"$JS.API.STREAM.INFO.{named[1]}", headers={}, json=None, text="")
            probe = replace(trace, steps=[*trace.steps[:position], info])
            if _error(try_here(probe), step.lane) == _NOT_FOUND:
                found[step.lane] = expected[step.lane]
    return found


def _error(responses: Observations, lane: str) -> tuple[object, object]:
    """Return the status code and the error code of a lane's only response, or two Nones."""
    match responses.get(lane):
        case [{"json": {"error": {"code": code, "err_code": number}}}]:
            return code, number
        case _:
            return None, None
