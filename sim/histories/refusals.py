"""Matches the errors that clients have received with the requests that servers have carried out (M8).

Every server receives a copy of an API request. The response of a server that acts on a late copy may never reach the
client, so the servers report their responses here directly.
"""

from typing import Final, final

from refjs.core.errors import table
from refjs.core.types.units import Subject
from sim.histories.response import read_response

_OF_READS: Final = (b"_info_response", b"_names_response", b"_list_response", b"_get_response")
_TYPE_MAX: Final = 80
"""The number of bytes at the start of a response that hold its type, and show whether it is an error."""
INDEFINITE_ERRORS: Final = (table.CLUSTER_NOT_AVAIL.code, table.NOT_ENABLED_FOR_ACCOUNT.code)
"""The errors that describe only the server that sends them, so that another server may still serve the request."""


@final
class Refusals:
    """The first outcome of each API request that changes something, by its reply subject."""

    def __init__(self) -> None:
        self._refused: dict[Subject, tuple[str, str, str]] = {}
        self._served: set[Subject] = set()

    def track_received_response(
        self, client: str, request: Subject, inbox: Subject, response: bytes
    ) -> tuple[str, str, str] | None:
        """Note a client's first response. Return the client, the request and the error if the error was wrong."""
        error = read_response(response).error if b'"error":' in response[: _TYPE_MAX + 20] else None
        if error is None or error.err_code in INDEFINITE_ERRORS or not request.startswith(b"$JS.API."):
            self._served.discard(inbox)
            return None
        self._refused[inbox] = client, request.decode(errors="replace"), error.description
        return self._refused.pop(inbox) if inbox in self._served else None

    def track_sent_response(self, inbox: Subject, response: bytes) -> tuple[str, str, str] | None:
        """Note a server's response. Return the client, the request and the error if the request had been refused."""
        kind, _, rest = response[: _TYPE_MAX + 20].partition(b'",')
        if kind.endswith(_OF_READS) or rest.startswith(b'"error":'):
            return None
        self._served.add(inbox)
        return self._refused.pop(inbox, None)
