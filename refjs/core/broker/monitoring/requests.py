"""System requests about servers and accounts on ``$SYS.REQ.>`` (EVT-REQ-001 to EVT-REQ-006)."""

# ruff: noqa: PLC0415 - the request handling modules are imported on the first request

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.broker.monitoring.events import SystemEvents
from refjs.core.broker.monitoring.page_source import PageSource
from refjs.core.broker.monitoring.server_info import ServerDescription
from refjs.core.broker.monitoring.subscriber_count import SubscriberCount
from refjs.core.engine.accounts import AccountWatcher
from refjs.core.engine.events import Reload
from refjs.core.types.json_members import Members
from refjs.core.types.json_text import quote
from refjs.core.types.message import Message
from refjs.core.types.units import Subject

if TYPE_CHECKING:
    from refjs.core.api_json.fields import Record
    from refjs.core.broker.monitoring.requested_pages import Pages

type Answer = "Callable[[Record], str]"

_PING: Final = "PING"
_OF_SERVERS: Final = (
    *("IDZ", "STATSZ", "VARZ", "SUBSZ", "CONNZ", "ROUTEZ", "GATEWAYZ", "LEAFZ", "ACCOUNTZ", "JSZ", "HEALTHZ"),
    *("PROFILEZ", "EXPVARZ", "IPQUEUESZ", "RAFTZ"),
)
_OF_ACCOUNTS: Final = ("SUBSZ", "CONNZ", "LEAFZ", "JSZ", "INFO", "STATZ", "CONNS")
_OF_ONE_SERVER: Final = ("RELOAD", "KICK", "LDM")
_ACCOUNT_TOKEN: Final = 3
_BAD_REQUEST: Final = 400
_TOO_MANY: Final = 429
_FAILED: Final = 500
_NO_CLIENT: Final = "no such client id"
_NO_CLIENT_OR_LEAF: Final = "no such client or leafnode id"


@final
class SystemRequests(AccountWatcher):
    """The services of the system account, and the few system services that are available in every account."""

    def __init__(self, source: PageSource, info: ServerDescription, events: SystemEvents) -> None:
        self._source = source
        self._engine = source.engine
        self._system = source.engine.accounts.system
        self._info = info
        self._events = events
        self.reloads: list[Reload] = []
        """The configuration reloads that clients have requested since the broker last collected this list."""
        self._asked: list[tuple[Account, Subject]] = []
        every, this = f"$SYS.REQ.SERVER.{_PING}", f"$SYS.REQ.SERVER.{source.server_id}"
        of_server = [f"{whom}.{kind}" for kind in _OF_SERVERS for whom in (every, this)]
        of_server += [f"{this}.{kind}" for kind in _OF_ONE_SERVER]
        self._register_handler(self._system, of_server, self._handle_server_request)
        self._register_handler(
            self._system, [f"$SYS.REQ.ACCOUNT.*.{kind}" for kind in _OF_ACCOUNTS], self._handle_account_request
        )
        self._register_handler(self._system, [every], self._answer_ping_with_statsz)
        SubscriberCount(source.engine)
        self._purges = False
        if source.jetstream is not None:
            self.enable_account_purge()
        source.engine.accounts.add_watcher(self)

    def enable_account_purge(self) -> None:
        """Start serving account purge requests, which are available once JetStream is enabled."""
        if not self._purges:
            self._purges = True
            is_local = self._engine.cluster_view.is_standalone
            self._system.add_subscriptions(
                [Subscription(b"$JS.API.ACCOUNT.PURGE.*", sink=self._handle_account_purge, local=is_local)]
            )

    # -- subscriptions ------------------------------------------------------------------------------------------

    def on_account_added(self, account: Account) -> None:
        """Subscribe to the system requests through which an account queries its own data (EVT-REQ-003, EVT-REQ-005)."""
        self._register_handler(account, ["$SYS.REQ.USER.INFO"], self._reply_with_user_info)
        if account is not self._system:
            own = _OwnRequests(self, account)
            self._register_handler(
                account, ["$SYS.REQ.ACCOUNT.PING.CONNZ", "$SYS.REQ.SERVER.PING.CONNZ"], own.answer_connz
            )
            self._register_handler(account, ["$SYS.REQ.ACCOUNT.PING.STATZ"], own.handle_account_statz)

    def on_account_changed(self, account: Account) -> None:
        """Do nothing, because the available system requests do not depend on the account's configuration."""

    def on_account_removed(self, account: Account) -> None:
        """Do nothing, because an account's subscriptions are removed together with the account."""

    def _register_handler(
        self, account: Account, subjects: list[str], handler: Callable[[Account, list[str], Subject, bytes], None]
    ) -> None:
        """Subscribe ``handler`` to ``subjects`` in ``account``."""

        def receive(message: Message) -> bool:
            handler(account, message.subject.decode("utf-8", "replace").split("."), message.reply, message.payload())
            return True

        # In a cluster, advertise the subscriptions so that other servers forward matching requests.
        local = self._engine.cluster_view.is_standalone
        account.add_subscriptions([Subscription(subject.encode(), sink=receive, local=local) for subject in subjects])

    # -- request handlers ---------------------------------------------------------------------------------------

    def _answer_ping_with_statsz(self, account: Account, _tokens: list[str], reply: Subject, body: bytes) -> None:
        self._answer_statsz(account, reply, body)

    def _handle_server_request(self, account: Account, tokens: list[str], reply: Subject, body: bytes) -> None:
        kind = tokens[-1]
        match kind:
            case "IDZ":
                self._post_reply(account, reply, self._info.idz_json())
            case "STATSZ":
                self._answer_statsz(account, reply, body)
            case "KICK" | "LDM":
                self._handle_kick_or_ldm(account, reply, body, kick=kind == "KICK")
            case "RELOAD":
                self.reloads.append(Reload(len(self._asked)))
                self._asked.append((account, reply))
            case _:
                self.respond_with_page(
                    account, reply, kind, body, lambda record: self.page_renderer().render_server_page(kind, record)
                )

    def _answer_statsz(self, account: Account, reply: Subject, body: bytes) -> None:
        from refjs.core.broker.monitoring.request_options import REQUESTS, RequestOptions, parse_request_body

        record = parse_request_body(body, REQUESTS["STATSZ"])
        if isinstance(record, str):
            self._send_error(account, reply, _BAD_REQUEST, record)
        elif RequestOptions(record).matches_server(self._source):
            self._post_reply(account, reply, self._events.statsz_event_json())

    def _handle_account_request(self, account: Account, tokens: list[str], reply: Subject, body: bytes) -> None:
        name, kind = tokens[_ACCOUNT_TOKEN], tokens[-1]
        asked = self._engine.accounts.get(name)
        if kind == "CONNS":
            if asked is not None and asked.connections:
                self._post_reply(account, reply, self._events.account_conns_json(asked))
        elif kind == "STATZ":
            self.respond_with_account_stats(account, reply, body, "" if name == _PING else name)
        else:
            self.respond_with_page(
                account, reply, kind, body, lambda record: self.page_renderer().render_account_page(kind, name, record)
            )

    def respond_with_account_stats(self, account: Account, reply: Subject, body: bytes, name: str) -> None:
        """Respond with the statistics of the account ``name``, or of the accounts listed in the request body.

        No response is sent if there are no account statistics to report.
        """

        def page(record: Record) -> str:
            if name:
                record.values["accounts"] = [name]
            return self.page_renderer().render_server_page("ACCSTATZ", record)

        self.respond_with_page(account, reply, "ACCSTATZ", body, page)

    def respond_with_page(self, account: Account, reply: Subject, kind: str, body: bytes, page: Answer) -> None:
        """Respond to a system request with a monitoring page or an error.

        No response is sent for an account statistics page that lists no accounts.
        """
        from refjs.core.broker.monitoring.request_options import REQUESTS, RequestOptions, parse_request_body

        record = parse_request_body(body, REQUESTS[kind])
        if isinstance(record, str):
            self._send_error(account, reply, _BAD_REQUEST, record)
            return
        if not RequestOptions(record).matches_server(self._source):
            return
        if not self._engine.flow.has_room_for_reply(account, reply):
            self._send_error(account, reply, _TOO_MANY, "too many requests")
        elif kind != "JSZ" or self._is_meta_leader() or not record.get_bool("leader_only"):
            self._send_page(account, reply, kind, record, page)

    def _send_page(self, account: Account, reply: Subject, kind: str, record: Record, page: Answer) -> None:
        from refjs.core.broker.monitoring.page_options import BadOptionError

        try:
            text = page(record)
        except BadOptionError as error:
            self._send_error(account, reply, _FAILED, str(error), data="null")
            return
        if kind != "ACCSTATZ" or not text.endswith('"account_statz":[]}'):
            self._post_reply(account, reply, f'{{"server":{self._info.next()},"data":{text}}}')

    def page_renderer(self) -> Pages:
        """Return the renderer of monitoring pages for system requests."""
        from refjs.core.broker.monitoring.requested_pages import Pages

        return Pages(self._source)

    def _is_meta_leader(self) -> bool:
        """Return whether this server is the meta leader. A standalone JetStream server is its own meta leader."""
        jetstream = self._source.jetstream
        return jetstream is not None and jetstream.leads()

    def _send_error(self, account: Account, reply: Subject, code: int, text: str, data: str = "") -> None:
        members = Members()
        members.add_raw_json("server", self._info.next())
        members.add_raw_json_if_set("data", data)
        members.add_raw_json("error", f'{{"code":{code},"description":{quote(text)}}}')
        self._post_reply(account, reply, members.to_json())

    def _post_reply(self, account: Account, reply: Subject, text: str) -> None:
        if reply:
            self._engine.router.post_unheld(account, reply, b"", 0, text.encode())

    def respond_to_reload(self, ticket: int, error: str) -> None:
        """Respond to a reload request. ``error`` is empty if the reload succeeded."""
        account, reply = self._asked[ticket]
        if error:
            self._send_error(account, reply, _FAILED, error)
        else:
            self._post_reply(account, reply, f'{{"server":{self._info.next()}}}')

    # -- clients ------------------------------------------------------------------------------------------------

    def _handle_kick_or_ldm(self, account: Account, reply: Subject, body: bytes, *, kick: bool) -> None:
        """Disconnect a client or send it a lame duck notice (EVT-REQ-004)."""
        from refjs.core.broker.monitoring.request_options import CLIENT, parse_request_body

        record = parse_request_body(body, CLIENT) if body else ""
        if isinstance(record, str):
            return
        leaves = [link.connection for link in self._source.leaf_links()] if kick else []
        found = [c for c in self._source.connections() + leaves if c.id == record.get_integer("cid")]
        if not found:
            self._send_error(account, reply, _FAILED, _NO_CLIENT_OR_LEAF if kick else _NO_CLIENT)
            return
        if kick:
            found[0].closing = "Kicked"
            self._engine.router.dirty.append(found[0])
        else:
            self._source.clients.send_lame_duck_notice(found[0])
        self._post_reply(account, reply, f'{{"server":{self._info.next()}}}')

    def _reply_with_user_info(self, account: Account, _tokens: list[str], reply: Subject, _body: bytes) -> None:
        """Send a client the details of its own user (EVT-REQ-005)."""
        speaker = self._engine.router.speaker
        if speaker is not None:
            from refjs.core.broker.monitoring.user_info import user_info_json

            data = user_info_json(speaker, self._engine.now)
            self._post_reply(account, reply, f'{{"server":{self._info.next()},"data":{data}}}')

    def _handle_account_purge(self, message: Message) -> bool:
        """Delete all streams of an account (EVT-REQ-007)."""
        jetstream, name = self._source.jetstream, message.subject.decode("utf-8", "replace").rpartition(".")[2]
        if jetstream is None or not jetstream.leads():
            return True
        from refjs.core.api_json import answers
        from refjs.core.errors.table import REQUIRED_API_LEVEL
        from refjs.core.jetstream.api_level import requires_higher_level

        text = '{"type":"io.nats.jetstream.api.v1.account_purge_response","initiated":true}'
        if requires_higher_level(message.headers(), self._engine.profile):
            text = answers.encode_error_response("account_purge_response", REQUIRED_API_LEVEL).decode()
        else:
            jetstream.purge_account(name)
        self._post_reply(self._system, message.reply, text)
        return True


@final
class _OwnRequests:
    """The system requests that an ordinary account may make, which are limited to the account's own data."""

    def __init__(self, requests: SystemRequests, account: Account) -> None:
        self._requests = requests
        self._name = account.name

    def answer_connz(self, account: Account, _tokens: list[str], reply: Subject, body: bytes) -> None:
        pages, name = self._requests.page_renderer(), self._name
        self._requests.respond_with_page(
            account, reply, "CONNZ", body, lambda record: pages.render_account_page("CONNZ", name, record)
        )

    def handle_account_statz(self, account: Account, _tokens: list[str], reply: Subject, body: bytes) -> None:
        self._requests.respond_with_account_stats(account, reply, body, self._name)
