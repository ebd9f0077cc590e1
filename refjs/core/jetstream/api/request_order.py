"""Queuing of a client's API requests while the response to an earlier request is being built incrementally.

nats-server processes each client's requests sequentially, so clients receive responses in request order.
"""

from collections import deque
from collections.abc import Callable
from typing import final

from refjs.core.engine.router import Router
from refjs.core.types.message import Client, Message


def bind_request_to_sender(router: Router, message: Message, take: Callable[[Message], object]) -> Callable[[], None]:
    """Return a function that passes ``message`` to ``take`` as if its client had just sent it."""
    speaker, requester, remote_speaker = router.speaker, router.requester, router.remote_speaker

    def ask() -> None:
        router.speaker, router.requester, router.remote_speaker = speaker, requester, remote_speaker
        take(message)
        router.speaker, router.requester, router.remote_speaker = None, None, ""

    return ask


@final
class RequestOrder:
    """The queued API requests of one account, by client.

    All API requests that other servers have forwarded share one queue, as if a single client had sent them.
    """

    def __init__(self) -> None:
        self._waiting: dict[Client | None, deque[Callable[[], None]]] = {}

    def hold_requests(self, client: Client | None) -> None:
        """Start queuing the API requests of ``client``."""
        self._waiting.setdefault(client, deque())

    def queue_if_client_waits(self, router: Router, message: Message, take: Callable[[Message], object]) -> bool:
        """Queue a request if its client is waiting for an earlier response, and return whether the request was queued.

        A queued request is later passed to ``take`` as if the client had just sent it.
        """
        if message.origin not in self._waiting:
            return False
        self._waiting[message.origin].append(bind_request_to_sender(router, message, take))
        return True

    def release_all_requests(self) -> None:
        """Process the queued API requests of every client."""
        for client in list(self._waiting):
            self.process_queued_requests(client)

    def process_queued_requests(self, client: Client | None) -> None:
        """Process a client's queued API requests in order, stopping at a request whose response takes several steps."""
        waiting = self._waiting.pop(client, None)
        while waiting and client not in self._waiting:
            waiting.popleft()()
        if waiting:
            self._waiting[client] = waiting
