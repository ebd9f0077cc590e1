"""The ``Nats-Request-Info`` header, which identifies the requester to an imported service (PRO-ACC-003)."""

import json
from typing import Final, final

from refjs.core.engine.client_info import client_type, jwt_and_issuer, jwt_tags_of, redacted_login_user
from refjs.core.engine.connection import Connection, LeafOrigin
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.json_members import Members
from refjs.core.types.message import Client, Message
from refjs.core.types.units import Subject
from refjs.core.wire import headers

HEADER: Final = b"Nats-Request-Info"
FAST_BATCH: Final = b".$FI"
"""The suffix of the reply subject that identifies a fast batch message (STR-FST-001)."""
_LINE: Final = b"\r\nNats-Request-Info:"


@final
class RequestInfo:
    """The details about a requesting client that service imports pass on to the exporting account."""

    __slots__ = ("_connection", "_importer", "_includes_server", "_origin", "_server", "_shared", "account", "reply")

    def __init__(self, origin: Client | None, importer: str, server: BrokerOptions, *, share: bool) -> None:
        """Describe a request as it enters its first service import.

        ``importer`` is the requesting account, and ``server`` describes this server. ``origin`` is None if the
        request came from neither a client nor a leaf node connection.
        """
        self._origin = origin
        direct = origin.connection if isinstance(origin, LeafOrigin) else origin
        self._connection = direct if isinstance(direct, Connection) else None
        self.account = importer
        """The account in which the request originated."""
        self.reply: Subject = b""
        """The requester's own reply subject, if it controls a fast batch (STR-FST-001)."""
        self._importer = ""
        self._server = server
        self._shared = share
        self._includes_server = share

    def forwarded_by_account(self, importer: str, *, share: bool) -> RequestInfo:
        """Return a copy of the requester's details for a request that the account ``importer`` forwards again."""
        further = RequestInfo(self._origin, self.account, self._server, share=self._shared)
        further._importer, further.reply = importer, self.reply
        further._includes_server = self._includes_server or share
        return further

    def include_server_name(self) -> None:
        """Include the name of the server that received the request."""
        self._includes_server = True

    @property
    def connection(self) -> Connection | None:
        """The requesting client's connection, or None if the request did not come from a client."""
        return self._connection

    @property
    def rtt(self) -> int:
        """The round-trip time between the server and the requester in nanoseconds, or 0 if it is unknown."""
        return 0 if self._connection is None else self._connection.rtt

    def json(self, *, with_jwt: bool = True) -> str:
        """Return the header value as JSON, in nats-server's field order and without empty fields."""
        members = Members()
        who = self._connection if self._shared else None
        if who is not None:
            members.add_timestamp("start", who.started)
            members.text("host", who.host)
            members.number("id", who.id)
        members.text("acc", self.account)
        members.add_string_if_set("svc", self._importer)
        if who is not None:
            members.add_string_if_set("user", redacted_login_user(who))
            members.add_string_if_set("name", who.options.name)
            members.add_string_if_set("lang", who.options.lang)
            members.add_string_if_set("ver", who.options.version)
        members.add_int_if_nonzero("rtt", self.rtt)
        if self._includes_server:
            origin = self._origin
            remote_name = origin.remote_name if who is not None and isinstance(origin, LeafOrigin) else ""
            members.text("server", remote_name or self._server.server_name)
            members.add_string_if_set("cluster", self._server.cluster_name)
        if who is not None:
            jwt, issuer_key = jwt_and_issuer(who)
            members.add_string_if_set("jwt", jwt if with_jwt else "")
            members.add_string_if_set("issuer_key", issuer_key)
            if who.admitted is not None and who.admitted.claims is not None:
                members.add_string_if_set("name_tag", who.admitted.claims.claims.name)
            members.add_strings_if_set("tags", jwt_tags_of(who))
            members.text("kind", "Client" if client_type(who.kind) else "Leafnode")
            members.add_string_if_set("client_type", client_type(who.kind))
        members.add_string_if_set("reply", self.reply.decode(errors="replace"))
        return members.to_json()


def client_json(connection: Connection, server: BrokerOptions, *, with_jwt: bool = True) -> str:
    """Return the full details of a client of ``server`` as JSON."""
    return RequestInfo(connection, connection.account.name, server, share=True).json(with_jwt=with_jwt)


def with_request_info(info: RequestInfo, block: bytes) -> bytes:
    """Return the header block of a request with ``info`` as its last header."""
    return headers.with_headers(headers.without_headers(block, [HEADER]), [(HEADER, info.json().encode())])


def with_requester_account(request: Message, account: str) -> Message:
    """Return a request from a leaf node connection, with ``account`` as the requester's account (LEAF-MSG-006).

    A service trusts that field, and the remote server can speak only for the account that it is connected to.
    """
    block = request.headers()
    value = headers.get(block, HEADER)
    if value is None:
        return request
    fields = _parse_json_object(value)
    if [fields[name] for name in fields if name.lower() == "acc"] == [account]:
        return request
    # Go's decoder ignores the case of a field's name. No genuine field is nested, except for the list of tags.
    kept = {
        name: each
        for name, each in fields.items()
        if name == "acc" or (name.lower() != "acc" and _is_scalar_or_scalar_list(each))
    }
    text = json.dumps(kept | {"acc": account}, separators=(",", ":")).encode()
    return request.with_headers(headers.with_headers(headers.without_headers(block, [HEADER]), [(HEADER, text)]))


def original_reply(request: Message) -> Subject:
    """Return the reply subject of a fast batch message from before a service import, or else the reply subject."""
    value = headers.get(request.headers(), HEADER) if request.reply.startswith(b"_R_.") else None
    reply = _parse_json_object(value).get("reply") if value and FAST_BATCH in value else None
    return reply.encode(errors="replace") if isinstance(reply, str) else request.reply


def _parse_json_object(value: bytes) -> dict[str, object]:
    try:
        parsed: object = json.loads(value.decode("utf-8", "replace"))
    except ValueError, RecursionError:
        parsed = None
    return parsed if isinstance(parsed, dict) else {}


def _is_scalar_or_scalar_list(value: object) -> bool:
    items: list[object] = value if isinstance(value, list) else [value]
    return all(isinstance(item, str | int) for item in items)


def without_request_info(block: bytes) -> bytes:
    """Return the header block without its ``Nats-Request-Info`` header."""
    return headers.without_headers(block, [HEADER]) if block.partition(_LINE)[1] else block
