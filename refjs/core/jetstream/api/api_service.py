"""Dispatch of one account's ``$JS.API.>`` requests to their handlers (STR-API-005, CON-API-001).

Every server receives every API request, but only one server replies. The stream leader replies to requests about a
single stream. The metadata leader replies to the API requests that no stream leader handles, such as creating or
listing streams. A request on an unknown API subject gets no reply (ERR-GEN-006).
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final, final

from refjs.core.account.sharing_rules import local_service_subject
from refjs.core.account.subscription import Subscription
from refjs.core.engine.decider import ANY_LEADER, Decider
from refjs.core.engine.engine import Engine
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.api.metadata_log import MetadataLog
from refjs.core.jetstream.api.request_order import bind_request_to_sender
from refjs.core.jetstream.api.request_owner import RequestOwner
from refjs.core.jetstream.api_level import requires_higher_level
from refjs.core.subject.grammar import matches
from refjs.core.types.message import Message
from refjs.core.types.units import Subject

if TYPE_CHECKING:
    from refjs.core.jetstream.api.handlers import Handlers
    from refjs.core.jetstream.api.request import ApiRequest

type Handler = "Callable[[ApiRequest], None]"

_WHOLE: Final = b"$JS.API.>"
_INFO_REQUEST: Final = b"$JS.API.INFO"
"""An account that imports ``$JS.API.INFO`` uses the JetStream API of the exporting account."""
_PREFIX_TOKENS: Final = 2  # $JS.API
_UNSERVED: Final = (b"$JS.API.CONSUMER.MSG.NEXT.", b"$JS.API.DIRECT.GET")
"""The API subject prefixes that consumers and streams subscribe to directly.

If a pull request or a direct get request reaches no consumer or stream, the client gets a "no responders" status
(CON-PUL-016).
"""


_DIRECTIVES: Final = ("META.", "SERVER.", "ACCOUNT.PURGE.", "ACCOUNT.STREAM.")
"""The subject prefixes of the API requests that only the system account may send."""

_ANSWERED_BY_STREAM_LEADER: Final = ("stream_create_response", "stream_update_response", "stream_restore_response")
"""The responses that any server may have to send and audit, although the meta leader handles the request."""

_READING: Final = ("INFO", "NAMES", "LIST", "GET")
"""The last words of the requests that change nothing, which any leader may answer."""

_ANY_NUMBER: Final = -1


@final
class _Endpoint:
    """An API endpoint: its fixed subject tokens, the number of argument tokens, its response type and its handler."""

    __slots__ = ("arguments", "handler", "kind", "words")

    def __init__(self, words: str, arguments: int, kind: str, handler: Callable[[Handlers], Handler]) -> None:
        self.words = words.split(".")
        self.arguments = arguments
        self.kind = kind
        self.handler = handler


_INFO: Final = _Endpoint("INFO", 0, "account_info_response", lambda by: by.account.handle_account_info)

_OF_ALL_STREAMS: Final = (
    _Endpoint("STREAM.CREATE", 1, "stream_create_response", lambda by: by.stream.create),
    _Endpoint("STREAM.UPDATE", 1, "stream_update_response", lambda by: by.stream.update),
    _Endpoint("STREAM.DELETE", 1, "stream_delete_response", lambda by: by.stream.delete),
    _Endpoint("STREAM.NAMES", 0, "stream_names_response", lambda by: by.stream.names),
    _Endpoint("STREAM.LIST", 0, "stream_list_response", lambda by: by.stream.list),
    _Endpoint("STREAM.RESTORE", 1, "stream_restore_response", lambda by: by.backup.restore),
)
_OF_ONE_STREAM: Final = (
    _Endpoint("STREAM.INFO", 1, "stream_info_response", lambda by: by.stream.handle_stream_info),
    _Endpoint("STREAM.PURGE", 1, "stream_purge_response", lambda by: by.stream.purge),
    _Endpoint("STREAM.MSG.GET", 1, "stream_msg_get_response", lambda by: by.stream.get_message),
    _Endpoint("STREAM.MSG.DELETE", 1, "stream_msg_delete_response", lambda by: by.stream.delete_message),
    _Endpoint("STREAM.SNAPSHOT", 1, "stream_snapshot_response", lambda by: by.backup.snapshot),
    _Endpoint("CONSUMER.DURABLE.CREATE", 2, "consumer_create_response", lambda by: by.consumer.create_durable),
    _Endpoint("CONSUMER.CREATE", _ANY_NUMBER, "consumer_create_response", lambda by: by.consumer.create),
    _Endpoint("CONSUMER.NAMES", 1, "consumer_names_response", lambda by: by.consumer.names),
    _Endpoint("CONSUMER.LIST", 1, "consumer_list_response", lambda by: by.consumer.list),
    _Endpoint("CONSUMER.INFO", 2, "consumer_info_response", lambda by: by.consumer.handle_consumer_info),
    _Endpoint("CONSUMER.DELETE", 2, "consumer_delete_response", lambda by: by.consumer.delete),
    _Endpoint("CONSUMER.PAUSE", 2, "consumer_pause_response", lambda by: by.consumer.pause),
    _Endpoint("CONSUMER.UNPIN", 2, "consumer_unpin_response", lambda by: by.control.unpin_client),
    _Endpoint("CONSUMER.RESET", 2, "consumer_reset_response", lambda by: by.control.reset_delivery_position),
)
_OF_LEADERS: Final = (
    _Endpoint("STREAM.LEADER.STEPDOWN", 1, "stream_leader_stepdown_response", lambda by: by.cluster.step_down),
    _Endpoint("CONSUMER.LEADER.STEPDOWN", 2, "consumer_leader_stepdown_response", lambda by: by.cluster.step_down),
    _Endpoint("CONSUMER.PEER.REMOVE", 2, "consumer_remove_peer_response", lambda by: by.cluster.remove_consumer_peer),
    _Endpoint(
        "CONSUMER.PEER.EVACUATE", 2, "consumer_evacuate_peer_response", lambda by: by.cluster.remove_consumer_peer
    ),
)
_OF_KEEPERS: Final = (
    _Endpoint("STREAM.PEER.REMOVE", 1, "stream_remove_peer_response", lambda by: by.cluster.remove_peer),
    _Endpoint("STREAM.PEER.EVACUATE", 1, "stream_evacuate_peer_response", lambda by: by.cluster.remove_peer),
    _Endpoint("STREAM.CANCEL_MOVE", 1, "stream_cancel_move_response", lambda by: by.cluster.cancel_move),
)
_OF_CLUSTERS: Final = (*_OF_LEADERS, *_OF_KEEPERS)
"""The endpoints that change a stream's leader or peer set, which a standalone server rejects."""
_OF_OPERATORS: Final = (
    _Endpoint("ACCOUNT.STREAM.MOVE", 2, "stream_update_response", lambda by: by.cluster.move_stream),
    _Endpoint(
        "ACCOUNT.STREAM.CANCEL_MOVE", 2, "stream_cancel_move_response", lambda by: by.cluster.cancel_move_for_account
    ),
)
"""The API endpoints that move a stream to other servers or cancel a move.

An operator can move the streams of any account, and an ordinary account can move only its own streams.
"""

type _Endpoints = tuple[_Endpoint, ...]

_FOR_META: Final[_Endpoints] = (_INFO, *_OF_ALL_STREAMS, *_OF_KEEPERS, *_OF_OPERATORS)
_FOR_STREAM: Final[_Endpoints] = (*_OF_ONE_STREAM, *_OF_LEADERS)
"""The API endpoints that the stream leader handles in a cluster."""
_FOR_META_ONLY: Final[_Endpoints] = (_INFO, *_OF_ALL_STREAMS, *_OF_CLUSTERS)
_FOR_STREAM_ONLY: Final[_Endpoints] = _OF_ONE_STREAM


@final
class ApiService:
    """The JetStream API of one account. Requests are rejected if JetStream is disabled for the account (CFG-JS-004)."""

    def __init__(self, engine: Engine, meta: MetadataLog, streams: AccountStreams, *, enabled: bool = True) -> None:
        self._engine = engine
        self._hears_all = engine.profile.api_always_heard
        self._meta = meta
        self._is_standalone = engine.cluster_view.is_standalone
        """Whether this server runs without a cluster.

        A standalone server rejects requests that need a cluster, and receives no requests from other servers.
        """
        self._streams = streams
        self._enabled = enabled
        self._request_owner = RequestOwner(engine, meta, streams)
        self._handlers: Handlers | None = None
        """The request handlers, which are created on first use because many accounts never send a request."""
        self._for_meta: _Endpoints = (_INFO,)
        self._for_stream: _Endpoints = ()
        if streams.account is not engine.accounts.system:  # The system account supports only the INFO request.
            newer = engine.profile.newer_requests
            self._for_meta = _exclude_endpoints(newer, _FOR_META_ONLY if self._is_standalone else _FOR_META)
            self._for_stream = _exclude_endpoints(newer, _FOR_STREAM_ONLY if self._is_standalone else _FOR_STREAM)
        self._subscriptions: list[Subscription] = []
        self._was_borrowed = not enabled and self._is_api_imported()
        if not self._was_borrowed:  # Otherwise a leaf node would forward requests that have no responder.
            self._add_subscription(Subscription(_WHOLE, sink=self.receive, local=True))
            if not self._is_standalone:
                self._advertise_api_interest()
        if engine.options.domain:
            domain = f"$JS.{engine.options.domain}.API.>".encode()
            self._add_subscription(Subscription(domain, sink=self._receive_domain_request, local=True))

    def _add_subscription(self, subscription: Subscription) -> None:
        self._subscriptions.append(subscription)
        self._streams.account.subscribe(subscription)

    def close(self) -> None:
        """Unsubscribe from all API subjects."""
        for subscription in self._subscriptions:
            self._streams.account.unsubscribe(subscription)
        self._subscriptions = []

    def has_api_import_changed(self) -> bool:
        """Return whether an account without JetStream has added or removed its import of another account's API."""
        return not self._enabled and self._is_api_imported() is not self._was_borrowed

    def _advertise_api_interest(self) -> None:
        """Subscribe to the API subjects so that other servers route API requests to this server.

        The API service does not subscribe to pull requests or direct get requests (``_UNSERVED``). Other servers can
        therefore detect that a pull request or a direct get request has no responder.
        """
        served = [endpoint.words for endpoint in [*self._for_meta, *self._for_stream]]
        for subject in dict.fromkeys([_build_subscription_subject(words) for words in served]):
            self._add_subscription(Subscription(subject, sink=_ignore_request))

    def _receive_domain_request(self, message: Message) -> bool:
        """Handle an API request with a domain prefix that did not come directly from a client (STR-API-019).

        When a directly connected client sends an API request, subject mapping removes the JetStream domain prefix
        before the request is dispatched (PRO-ACC-014).
        """
        account = self._streams.account
        subject = message.subject
        plain = subject if account.mappings is None else account.mappings.map_subject(subject, self._engine.rng)
        if plain == subject:
            return False
        return self._engine.router.publish(account, Message(plain, message.reply, message.header_size, message.body))

    def receive(self, message: Message) -> bool:
        """Dispatch a message on ``$JS.API.>`` to its handler if this server is responsible for replying."""
        if message.subject.startswith(_UNSERVED):
            return self._hears_all
        return self._dispatch_request(message, self._engine.router.find_api_request_decider(message))

    def _dispatch_request(self, message: Message, decider: Decider | None) -> bool:
        """Handle a request. If ``decider`` is None, this server may still name one in the copies that it routes."""
        subject = message.subject
        if not self._enabled and self._is_api_imported():
            return False
        if self._streams.request_order.queue_if_client_waits(
            self._engine.router, message, partial(self._dispatch_request, decider=decider or ANY_LEADER)
        ):
            return True
        tokens = subject.decode("utf-8", "replace").split(".")[_PREFIX_TOKENS:]
        if self._streams.account is self._engine.accounts.system and tokens != ["INFO"]:
            return self._reject_system_account_request(tokens, message)
        for endpoint in self._for_meta:
            if _matches_endpoint(endpoint, tokens):
                self._serve_metadata_request(endpoint, tokens, message, decider)
                return True
        for endpoint in self._for_stream:
            if _matches_endpoint(endpoint, tokens):
                self._serve_stream_request(endpoint, tokens, message, decider)
                break
        return True

    def _serve_metadata_request(
        self, endpoint: _Endpoint, tokens: list[str], message: Message, decider: Decider | None
    ) -> None:
        find = self._request_owner.server_for_meta_request
        decider = decider or self._assign_deciding_server(endpoint, message, find)
        is_allowed = decider.server in ("", self._engine.options.server_name)
        # Any server replies if the cluster has had no metadata leader for a long time (CLU-MET-005).
        if is_allowed and (self._meta.leads() or self._engine.cluster_view.without_leader()):
            self._serve_request(endpoint, tokens, message, None if self._meta.leads() else table.CLUSTER_NOT_AVAIL)
            return
        if endpoint.kind in _ANSWERED_BY_STREAM_LEADER:
            self._record_for_audit(tokens, message)
        if is_allowed and decider.server:
            self._forward_request(message, decider, find)

    def _serve_stream_request(
        self, endpoint: _Endpoint, tokens: list[str], message: Message, decider: Decider | None
    ) -> None:
        owner, words, stream = self._request_owner, ".".join(endpoint.words), tokens[len(endpoint.words)]
        find = partial(owner.server_for_stream_request, stream)
        if decider is None and (error := self._check_leaderless_consumer_create(endpoint, tokens, message)):
            self._engine.router.address(message, Decider(self._engine.options.server_name))
            self._serve_request(endpoint, tokens, message, error)
            return
        decider = decider or self._assign_deciding_server(endpoint, message, find)
        if decider.server not in ("", self._engine.options.server_name):
            return
        host = self._streams.hosts.get(stream)
        if host is not None and host.waiting.must_wait and endpoint in _OF_ONE_STREAM:  # STR-LIM-015
            host.waiting.add(self._bind_retry(message, decider))
        elif host is not None and words == "STREAM.MSG.GET" and not host.may_read():  # CLU-RD-003
            if not host.defer_read(self._bind_retry(message, decider), len(message.body)):
                self._serve_request(endpoint, tokens, message, table.STREAM_TOO_MANY_REQUESTS)
        elif decider.server and (refusal := owner.offline_error(words, stream)):
            self._serve_request(endpoint, tokens, message, refusal)
        elif owner.is_responsible_for(stream):
            self._serve_request(endpoint, tokens, message, owner.why_unable(words, stream, tokens[-1]))
        elif decider.server:
            self._forward_request(message, decider, find)

    def _bind_retry(self, message: Message, decider: Decider) -> Callable[[], None]:
        return bind_request_to_sender(self._engine.router, message, partial(self._retry_request, decider=decider))

    def _retry_request(self, message: Message, decider: Decider) -> None:
        if self._subscriptions:  # Otherwise, the account has lost JetStream while the request waited.
            self._dispatch_request(message, decider)

    def _check_leaderless_consumer_create(
        self, endpoint: _Endpoint, tokens: list[str], message: Message
    ) -> ApiError | None:
        """Return the error in a consumer create request if its stream has lost its quorum, and otherwise None."""
        rest = tokens[len(endpoint.words) :]
        is_create = endpoint.kind == "consumer_create_response" and self._enabled and not self._is_standalone
        if not is_create or not self._request_owner.can_reject_without_leader(rest[0]):
            return None
        from refjs.core.jetstream.api.request import ApiRequest  # noqa: PLC0415 - loaded on first use

        request = ApiRequest(self._engine, self._streams, endpoint.kind, rest, message)
        return self._load_handlers().consumer.find_config_error(request, durable="DURABLE" in endpoint.words)

    def _assign_deciding_server(self, endpoint: _Endpoint, message: Message, find: Callable[[], str]) -> Decider:
        # Error 10039 describes only this server. Any other refusal must keep the others from serving the request.
        is_disabled = not self._enabled and self._requires_jetstream_account(endpoint)
        if self._is_standalone or is_disabled or endpoint.words[-1] in _READING:
            return ANY_LEADER
        decider = Decider(find())
        if decider.server:
            self._engine.router.address(message, decider)
        return decider

    def _forward_request(self, message: Message, decider: Decider, find: Callable[[], str]) -> None:
        """Pass on a request that this server cannot decide. The second server to do so names no decider."""
        self._engine.router.forward_to_decider(
            self._streams.account, message, "" if decider.is_passed_on or not self._enabled else find()
        )

    def _reject_system_account_request(self, tokens: list[str], message: Message) -> bool:
        """Reject a system account request unless it is a cluster administration request (STR-API-003, STR-API-013)."""
        if not ".".join(tokens).startswith(_DIRECTIVES) and not self._streams.account.leafnodes:
            from refjs.core.jetstream.api.request import ApiRequest  # noqa: PLC0415 - loaded on first use

            request = ApiRequest(self._engine, self._streams, "system_response", [], message)
            request.reply_with_error(table.NOT_ENABLED_FOR_ACCOUNT)
        return True

    def _is_api_imported(self) -> bool:
        """Return whether the account imports the JetStream API of another account (PRO-ACC-004)."""
        imports = self._streams.account.config.service_imports
        return any(matches(local_service_subject(item), _INFO_REQUEST) for item in imports)

    def _record_for_audit(self, tokens: list[str], message: Message) -> None:
        self._engine.audit.record_request(
            self._streams.account, f"$JS.API.{'.'.join(tokens)}", message.reply, message.payload()
        )

    def _requires_jetstream_account(self, endpoint: _Endpoint) -> bool:
        """Return whether a request fails with 10039, and not with another error, in an account without JetStream."""
        return endpoint not in _OF_CLUSTERS or not (self._is_standalone or endpoint.words[-1] == "STEPDOWN")

    def _serve_request(
        self, endpoint: _Endpoint, tokens: list[str], message: Message, refusal: ApiError | None
    ) -> None:
        rest, profile, flow = tokens[len(endpoint.words) :], self._engine.profile, self._engine.flow
        self._record_for_audit(tokens, message)
        from refjs.core.jetstream.api import body_errors  # noqa: PLC0415 - loaded on first use
        from refjs.core.jetstream.api.request import ApiRequest  # noqa: PLC0415 - loaded on first use

        request = ApiRequest(self._engine, self._streams, endpoint.kind, rest, message)
        if requires_higher_level(request.block, profile):
            refusal = table.REQUIRED_API_LEVEL
        elif not self._enabled and self._requires_jetstream_account(endpoint):
            account = self._streams.account
            if account.leafnodes or account.remote.leafnodes:  # A leaf node may handle the request (STR-API-012).
                return
            refusal = table.NOT_ENABLED_FOR_ACCOUNT
        elif refusal is not None:
            refusal = body_errors.find_leader_independent_error(endpoint.kind, request.body, profile) or refusal
        if refusal is not None:
            request.reply_with_error(body_errors.find_early_error(endpoint.kind, request.body, profile) or refusal)
        elif self._is_standalone and endpoint in _OF_CLUSTERS:
            request.reply_with_error(table.CLUSTER_REQUIRED)
        elif endpoint.words[-1] in _READING and not flow.has_room_for_reply(request.account, request.reply):
            request.reply_with_error(table.STREAM_TOO_MANY_REQUESTS)
        else:
            endpoint.handler(self._load_handlers())(request)

    def _load_handlers(self) -> Handlers:
        if self._handlers is None:
            from refjs.core.jetstream.api.handlers import Handlers  # noqa: PLC0415 - loads all stream code

            self._handlers = Handlers(self._engine, self._meta, self._streams)
        return self._handlers


def _exclude_endpoints(names: frozenset[str], endpoints: _Endpoints) -> _Endpoints:
    return tuple(each for each in endpoints if ".".join(each.words) not in names) if names else endpoints


def _ignore_request(_message: Message) -> bool:
    """Ignore an API request, because ``ApiService.receive`` handles the same request through another subscription."""
    return False


def _build_subscription_subject(words: list[str]) -> Subject:
    """Return the subject to subscribe to for an endpoint.

    All stream endpoints share one wildcard subject. Each consumer endpoint has its own subject, because one wildcard
    for all consumer endpoints would also match pull requests.
    """
    if len(words) == 1:
        return b"$JS.API." + words[0].encode()
    shared = words[:1] if words[0] == "STREAM" else words[:2]
    return b"$JS.API.%b.>" % ".".join(shared).encode()


def _matches_endpoint(endpoint: _Endpoint, tokens: list[str]) -> bool:
    words = endpoint.words
    if tokens[: len(words)] != words:
        return False
    arguments = len(tokens) - len(words)
    return arguments >= 1 if endpoint.arguments == _ANY_NUMBER else arguments == endpoint.arguments
