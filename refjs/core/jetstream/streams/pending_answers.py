"""Responses to stream create and update requests, deferred until the stream's Raft group has applied the change.

Every replica queues the response to a stream create or update request, but only the current leader sends the response.
"""

from collections.abc import Callable
from typing import final

from refjs.core.account.account import Account
from refjs.core.api_json import answers
from refjs.core.engine.engine import Engine
from refjs.core.jetstream.consumers.advisories import Advisories
from refjs.core.jetstream.consumers.consumer_host import StreamGroup
from refjs.core.types.records import StreamInfo
from refjs.core.types.units import Subject

type _Say = Callable[[], None]


@final
class PendingAnswers:
    """The deferred responses of one stream; the ``info`` callback supplies the stream info for each response."""

    def __init__(
        self,
        engine: Engine,
        account: Account,
        advisories: Advisories,
        info: Callable[[], StreamInfo],
        host: StreamGroup,
    ) -> None:
        self._host = host
        self._engine = engine
        self._account = account
        self._advisories = advisories
        self._info = info
        self._pending_answers: list[_Say] = []

    def queue_create_response(self, reply: Subject) -> None:
        """Queue the "create" advisory and the response to the request that created the stream."""

        def say() -> None:
            self._advisories.stream_action("create")
            self._send_create_response(reply, did_create=True)

        self._pending_answers.append(say)

    def queue_already_exists_response(self, reply: Subject) -> None:
        """Queue the response to a create request for a stream that already exists (STR-CRT-003)."""
        self._pending_answers.append(
            lambda: self._send_create_response(reply, did_create=self._engine.cluster_view.is_standalone)
        )

    def queue_update_response(self, reply: Subject, kind: str) -> None:
        """Queue the "modify" advisory and a response of type ``kind`` to the request that updated the stream."""

        def say() -> None:
            self._advisories.stream_action("modify")
            domain = self._engine.options.domain
            self._send_response(
                reply,
                answers.encode_stream_update_response(self._info(), self._engine.profile, domain=domain, kind=kind),
            )

        self._pending_answers.append(say)

    def send_latest(self) -> None:
        """Send the response that was queued last, for a stream that has lost its quorum (CLU-RD-002)."""
        self._pending_answers.pop()()

    def send_or_discard_queued(self, *, leading: bool) -> None:
        """Send all queued responses and advisories if this replica is the leader, and otherwise discard them."""
        pending_answers, self._pending_answers = self._pending_answers, []
        leadership = self._host.leadership

        def say_all() -> None:
            for say in pending_answers if not leadership.end_reason else []:
                say()

        if leading and pending_answers:
            self._host.waiting.run_or_add(say_all)  # The responses include the stream's state (STR-LIM-015).

    def _send_create_response(self, reply: Subject, *, did_create: bool) -> None:
        self._send_response(
            reply, answers.encode_stream_create_response(self._info(), self._engine.profile, did_create=did_create)
        )

    def _send_response(self, reply: Subject, text: bytes) -> None:
        if reply:
            self._engine.router.post(self._account, reply, b"", 0, text)
        self._engine.audit.publish_advisory(self._account, reply, text)
