"""JetStream API audit advisories, which report each request, its client and the response (EVT-ADV-001).

An API request is recorded only if the audit advisory subject has a subscriber. The audit advisory is published when the
server responds to the API request.
"""

from collections.abc import Callable
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.engine.accounts import Accounts
from refjs.core.engine.event_header import begin_event_json
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.request_info import client_json
from refjs.core.engine.router import Router
from refjs.core.types.message import Message
from refjs.core.types.rng import Rng
from refjs.core.types.units import Nanos, Subject

_SUBJECT: Final = b"$JS.EVENT.ADVISORY.API"
_KIND: Final = "io.nats.jetstream.advisory.v1.api_audit"
_BACKUPS: Final = (b"$JS.API.STREAM.SNAPSHOT.", b"$JS.API.STREAM.RESTORE.")
"""The requests whose own advisories name the client."""
_NOT_AUDITED: Final = (b"$JS.API.CONSUMER.MSG.NEXT.", b"$JS.API.DIRECT.GET.")
_OPEN_MAX: Final = 1024
"""The maximum number of API requests that are recorded while they wait for a response.

When the limit is reached, the oldest request is discarded, so that unanswered requests cannot leak memory.
"""

type _Asked = "tuple[str, str, str]"


@final
class ApiAudit:
    """The API requests that this server has received but not yet responded to, by account and reply subject."""

    def __init__(
        self, options: BrokerOptions, accounts: Accounts, router: Router, rng: Rng, time: Callable[[], Nanos]
    ) -> None:
        self._options = options
        self._accounts = accounts
        self._router = router
        self._rng = rng
        self._time = time
        self._open: dict[tuple[str, Subject], _Asked] = {}
        self.watcher: Callable[[Subject, bytes], None] | None = None
        """Receives the reply subject and the text of every response. Only the simulator sets it."""

    def record_request(self, account: Account, subject: str, reply: Subject, body: bytes) -> None:
        """Record an API request together with the client that sent it."""
        if not account.has_interest(_SUBJECT):
            return
        if len(self._open) >= _OPEN_MAX:
            del self._open[next(iter(self._open))]
        self._open[account.name, reply] = (subject, body.decode(errors="replace"), self.requester_json(account))

    def requester_json(self, account: Account) -> str:
        """Return the requesting client's details as JSON, without its JWT (EVT-GEN-006).

        If the request came through a service import, only the client details that the import shares are included
        (PRO-ACC-003).
        """
        requester = self._router.requester
        if requester is not None:
            return requester.forwarded_by_account(account.name, share=True).json(with_jwt=False)
        speaker = self._router.speaker
        return self._router.remote_speaker if speaker is None else client_json(speaker, self._options, with_jwt=False)

    def client_json_for_peers(self, name: str, request: Message) -> str:
        """Return the client's details for an API request that is routed to other servers, if an advisory needs them."""
        account = self._accounts.get(name)
        if account is None or request.origin is None or request.target.startswith(_NOT_AUDITED):
            return ""
        return (
            self.requester_json(account)
            if request.target.startswith(_BACKUPS) or account.has_interest(_SUBJECT)
            else ""
        )

    def discard_request(self, account: Account, reply: Subject) -> None:
        """Discard a recorded request without publishing an advisory."""
        if self._open:
            self._open.pop((account.name, reply), None)

    def publish_advisory(self, account: Account, reply: Subject, response: bytes) -> None:
        """Publish the audit advisory for a request that has received its response."""
        if self.watcher is not None:
            self.watcher(reply, response)
        asked = self._open.pop((account.name, reply), None) if self._open else None
        if asked is None:
            return
        subject, body, client = asked
        members = begin_event_json(_KIND, self._rng, self._time())
        members.text("server", self._options.server_name)
        members.add_raw_json_if_set("client", client)
        members.text("subject", subject)
        members.add_string_if_set("request", body)
        members.text("response", response.decode())
        members.add_string_if_set("domain", self._options.domain)
        self._router.post(account, _SUBJECT, b"", 0, members.to_json().encode())
