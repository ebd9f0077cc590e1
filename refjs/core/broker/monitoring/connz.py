"""The ``/connz`` page, which lists open and closed connections with their statistics (EVT-MON-003, EVT-MON-010)."""

from collections.abc import Callable
from typing import Final, final

from refjs.core.account.config import GLOBAL
from refjs.core.account.subscription import Subscription
from refjs.core.broker.monitoring.page_options import ALL, CLOSED, OPEN, BadOptionError, PageOptions
from refjs.core.broker.monitoring.page_source import (
    PageSource,
    effective_offset_and_limit,
    format_time_span,
    subscription_json,
)
from refjs.core.engine.client_info import (
    certificates_json,
    client_type,
    jwt_and_issuer,
    jwt_tags_of,
    redacted_login_user,
)
from refjs.core.engine.closed_connections import ClosedConnection
from refjs.core.engine.connection import Connection
from refjs.core.lazy_dataclass import dataclass
from refjs.core.subject.grammar import is_valid_pattern, patterns_overlap
from refjs.core.types.json_members import Members, json_array
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import Nanos, Subject

_Shown = Connection | ClosedConnection
type Key = Callable[[_Shown, PageSource], "int | str"]


@final
@dataclass(slots=True)
class ConnzOptions:
    """The filter, sort and detail options of the ``/connz`` page."""

    sort: str = ""
    auth: bool = False
    subs: bool = False
    details: bool = False
    offset: int = 0
    limit: int = 0
    cid: int = 0
    state: int = OPEN
    user: str = ""
    account: str = ""
    filter_subject: str = ""


def read_connz_options(given: PageOptions) -> ConnzOptions:
    """Parse the ``/connz`` options. Raise ``BadOptionError`` if an option is invalid."""
    return ConnzOptions(
        sort=given.get_string("sort"),
        auth=given.get_bool("auth"),
        subs=given.get_bool("subs"),
        details=given.wants_subscription_details(),
        offset=given.get_integer("offset"),
        limit=given.get_integer("limit"),
        cid=given.get_unsigned_integer("cid"),
        state=given.get_connection_state(),
        user=given.get_string("user"),
        account=given.get_string("acc"),
        filter_subject=given.get_body_only_string("filter_subject"),
    )


def connz(source: PageSource, options: ConnzOptions) -> str:
    """Return the ``/connz`` page. Raise ``BadOptionError`` if the sort order or a filter is invalid."""
    sort = options.sort or "cid"
    if sort not in _ORDERS:
        raise BadOptionError(f"invalid sorting option: {sort}")
    if sort in ("stop", "reason") and options.state != CLOSED:
        raise BadOptionError(f"sort by {sort} only valid on closed connections")
    offset, limit = effective_offset_and_limit(options.offset, 1 if options.cid else options.limit)
    if options.filter_subject and not options.account:
        raise BadOptionError("filter by subject only valid with account filtering")
    if options.account and source.engine.accounts.get(options.account) is None:
        return _connz_page_json(source, [], ConnzOptions(), (0, offset, limit), known=False)
    found = [c for c in _connections_in_state(source, options.state) if _matches_account(c, options)]
    if options.filter_subject:
        found = [c for c in found if _has_matching_subscription(c, options.filter_subject.encode())]
    if options.cid:
        found = [c for c in found if c.id == options.cid]
    if options.user:
        found = [c for c in found if _user_name(c) == options.user]
    key, descending = _ORDERS[sort]
    found.sort(key=lambda c: key(c, source), reverse=descending)
    return _connz_page_json(source, found[offset : offset + limit], options, (len(found), offset, limit))


def _connz_page_json(
    source: PageSource,
    shown: list[_Shown],
    options: ConnzOptions,
    position: tuple[int, int, int],
    *,
    known: bool = True,
) -> str:
    members = Members()
    members.text("server_id", source.server_id if known else "")
    members.add_timestamp("now", source.engine.now)
    members.number("num_connections", len(shown))
    for name, value in zip(("total", "offset", "limit"), position, strict=True):
        members.number(name, value)
    members.add_raw_json(
        "connections", json_array([_connection_json(source, c, options) for c in shown]) if known else "null"
    )
    return members.to_json()


def _connections_in_state(source: PageSource, state: int) -> list[_Shown]:
    shown: list[_Shown] = []
    if state in (OPEN, ALL):
        shown += source.connections()
        shown += [link.connection for link in source.leaf_links()]
    if state in (CLOSED, ALL):
        shown += source.clients.closed.list_oldest_first()
    return shown


def _matches_account(connection: _Shown, options: ConnzOptions) -> bool:
    """Return whether a connection passes the account filter."""
    if not options.account:
        return True
    return (
        _account_name(connection) if isinstance(connection, ClosedConnection) else connection.account.name
    ) == options.account


def _has_matching_subscription(connection: _Shown, wanted: Subject) -> bool:
    return is_valid_pattern(wanted) and any(patterns_overlap(s.subject, wanted) for s in _subscriptions(connection))


def _subscriptions(connection: _Shown) -> list[Subscription]:
    """Return a connection's current subscriptions, or its final subscriptions if the connection is closed."""
    return (
        connection.decode_subscriptions()
        if isinstance(connection, ClosedConnection)
        else list(connection.subs.values())
    )


def _connection_json(source: PageSource, connection: _Shown, options: ConnzOptions) -> str:
    members = Members()
    members.number("cid", connection.id)
    members.text("kind", "Client" if client_type(connection.kind) else "Leafnode")
    members.add_string_if_set("type", client_type(connection.kind))
    members.text("ip", connection.host)
    members.number("port", connection.port)
    members.add_timestamp("start", connection.started)
    members.add_timestamp("last_activity", connection.active)
    if isinstance(connection, ClosedConnection):
        members.add_timestamp("stop", connection.stopped)
        members.text("reason", connection.reason)
    members.text("rtt", format_duration(connection.rtt))
    members.text("uptime", format_time_span(_uptime(connection, source)))
    members.text("idle", format_time_span(_close_time_or_now(connection, source) - connection.active))
    members.number("pending_bytes", _pending_bytes(connection, source))
    members.number("in_msgs", connection.in_msgs)
    members.number("out_msgs", connection.out_msgs)
    members.number("in_bytes", connection.in_bytes)
    members.number("out_bytes", connection.out_bytes)
    members.number("subscriptions", _num_subs(connection))
    asked = connection if isinstance(connection, ClosedConnection) else connection.options
    members.add_string_if_set("name", asked.name)
    members.add_string_if_set("lang", asked.lang)
    members.add_string_if_set("version", asked.version)
    _add_tls_fields(members, connection, options)
    _add_user_subs_and_jwt(members, connection, options)
    return members.to_json()


def _add_tls_fields(members: Members, connection: _Shown, options: ConnzOptions) -> None:
    if isinstance(connection, ClosedConnection):
        version, cipher, certificates = connection.tls_version, connection.tls_cipher, connection.certificates
    elif connection.tls is not None:
        version, cipher = connection.tls.version, connection.tls.cipher
        certificates = certificates_json(connection.tls) if options.auth else ""
    else:
        return
    members.add_string_if_set("tls_version", version)
    members.add_string_if_set("tls_cipher_suite", cipher)
    members.add_raw_json_if_set("tls_peer_certs", certificates if options.auth else "")


def _add_user_subs_and_jwt(members: Members, connection: _Shown, options: ConnzOptions) -> None:
    """Add a connection's user, subscriptions and JWT to its ``/connz`` entry, if the request asks for them."""
    if options.auth:
        members.add_string_if_set("authorized_user", _user_name(connection))
        members.add_string_if_set("account", _account_name(connection))
    if options.details:
        members.add_raw_json_if_set("subscriptions_list_detail", _subscriptions_json(connection))
    elif options.subs:
        subjects = [s.subject.decode(errors="replace") for s in _subscriptions(connection)]
        members.add_strings_if_set("subscriptions_list", subjects)
    if options.auth:
        _add_user_jwt_fields(members, connection)


def _subscriptions_json(connection: _Shown) -> str:
    """Return a connection's subscriptions as a JSON array, or an empty string if there are no subscriptions.

    If the connection is closed, each subscription entry also includes the account name.
    """
    account = (connection.account, connection.account_tag) if isinstance(connection, ClosedConnection) else None
    shown = [subscription_json(s, connection.id, account) for s in _subscriptions(connection)]
    return json_array(shown) if shown else ""


def _add_user_jwt_fields(members: Members, connection: _Shown) -> None:
    """Add the connection's user JWT, its issuer key, the account's name tag and the user's tags."""
    if isinstance(connection, ClosedConnection):
        jwt, issuer_key, tags = connection.jwt, connection.issuer_key, list(connection.tags)
        tag = connection.account_tag if connection.has_account else ""
    else:
        jwt, issuer_key = jwt_and_issuer(connection)
        tag, tags = connection.account.tag, jwt_tags_of(connection)
    members.add_string_if_set("jwt", jwt)
    members.add_string_if_set("issuer_key", issuer_key)
    members.add_string_if_set("name_tag", tag)
    members.add_strings_if_set("tags", tags)


def _user_name(connection: _Shown) -> str:
    return connection.user if isinstance(connection, ClosedConnection) else redacted_login_user(connection)


def _account_name(connection: _Shown) -> str:
    """Return the name of a connection's account, or an empty string for the global account."""
    if isinstance(connection, ClosedConnection):
        return connection.account if connection.has_account else ""
    return connection.account.name if connection.connected and connection.account.name != GLOBAL else ""


def _num_subs(connection: _Shown) -> int:
    return connection.num_subs if isinstance(connection, ClosedConnection) else len(connection.subs)


def _close_time_or_now(connection: _Shown, source: PageSource) -> Nanos:
    return connection.stopped if isinstance(connection, ClosedConnection) else source.engine.now


def _uptime(connection: _Shown, source: PageSource) -> Nanos:
    return _close_time_or_now(connection, source) - connection.started


def _pending_bytes(connection: _Shown, _source: PageSource) -> int:
    return 0 if isinstance(connection, ClosedConnection) or connection.output is None else connection.output.unwritten


_ORDERS: Final[dict[str, tuple[Key, bool]]] = {
    "cid": (lambda c, _: c.id, False),
    "start": (lambda c, _: c.id, False),
    "subs": (lambda c, _: _num_subs(c), True),
    "pending": (_pending_bytes, True),
    "msgs_to": (lambda c, _: c.out_msgs, True),
    "msgs_from": (lambda c, _: c.in_msgs, True),
    "bytes_to": (lambda c, _: c.out_bytes, True),
    "bytes_from": (lambda c, _: c.in_bytes, True),
    "last": (lambda c, _: c.active, True),
    "idle": (lambda c, _: c.active, False),
    "uptime": (_uptime, False),
    "stop": (lambda c, _: c.stopped, True),
    "reason": (lambda c, _: c.reason, False),
    "rtt": (lambda c, _: c.rtt, True),
}
"""Maps each ``/connz`` sort option to a key function and a flag that selects descending order.

Connections with equal sort keys are listed in the order in which they connected.
"""
