"""Detects a server whose JetStream API has stalled, although the server still accepts connections.

Every later trace would differ on such a server, and would shrink to one request that a new server answers.
"""

from typing import Final

from refjs.conform.connections.link import SocketLink, TargetError
from refjs.conform.connections.paired_link import generate_name_prefix
from refjs.conform.owned.server import HUNG
from refjs.conform.traces.lockstep import Pace, Patience
from refjs.conform.traces.player import Recording, is_answered_immediately
from refjs.conform.traces.stage import Stage
from refjs.conform.traces.trace import Request, Trace
from refjs.core.types.units import SECOND, Nanos

STALLED: Final = f"{HUNG} its JetStream API no longer responds."
"""The text that a report shows instead of a crash log for a stalled server."""
BUSY_TIMEOUT: Final = 10 * SECOND
IDLE_TIMEOUT: Final = 2 * SECOND
"""The timeout for a server that has nothing else to do. The examination of a stall waits for it many times."""
_CREATE: Final = Request(at=0, lane="ask", subject="$JS.API.STREAM.CREATE.%S", json={"name": "%S", "storage": "memory"})


class StalledError(TargetError):
    """The JetStream API of the server at ``url`` does not respond."""

    def __init__(self, url: str) -> None:
        super().__init__("The server no longer responds to requests that create a stream.")
        self.url = url


def has_api_response(trace: Trace, recording: Recording) -> bool:
    """Return whether the server responded to any JetStream API request of the trace."""
    asked = (step for step in trace.steps if isinstance(step, Request) and is_answered_immediately(step.subject))
    return any(recording.lanes.get(step.lane) for step in asked)


def has_api(url: str) -> bool:
    """Return whether an idle server answers JetStream API requests. A server without JetStream cannot stall."""
    try:
        require_api_responsive(url, IDLE_TIMEOUT)
    except StalledError:
        return False
    return True


def require_api_responsive(url: str, timeout: Nanos = BUSY_TIMEOUT) -> None:
    """Raise ``StalledError`` unless a request to create a stream gets a response, which may be an error."""
    stage = Stage(SocketLink(url))
    pace = Pace(
        Trace(steps=[_CREATE], end=0), generate_name_prefix(), {_CREATE.lane: [{"at": "@0"}]}, Patience(0, timeout)
    )
    try:
        stage.open_trace_connection(pace)
        while not stage.advance_traces():
            pass
        stage.abort_and_clean_up(timeout)
    finally:
        stage.link.close_all()
    if not pace.player.recording.errors and not pace.player.recording.lanes[_CREATE.lane]:
        raise StalledError(url)
