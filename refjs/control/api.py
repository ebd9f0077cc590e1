"""The interface through which sockets hand control requests to the ``Hub``."""

from collections.abc import Coroutine
from typing import Any, Protocol

from refjs.control.fields import Json


class Api(Protocol):
    """The control API of one process."""

    has_token: bool
    host: str
    """The host in the URLs that clients are given."""

    def check_auth_token(self, header: bytes) -> None:
        """Raise ``ControlError`` if a token is required and the ``Authorization`` header does not have it."""

    async def handle_control_request(self, receiver: str, name: str, body: bytes) -> Json:
        """Perform an authorized request that the test server ``receiver`` got, and return the reply or the error."""

    def run_in_background(self, work: Coroutine[Any, Any, None]) -> None:
        """Run ``work`` in the background."""
