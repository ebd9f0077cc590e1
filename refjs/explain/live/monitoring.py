"""Reads the monitoring reports of servers, over HTTP or through the system account."""

import base64
import http.client
import ipaddress
import ssl
import urllib.error
import urllib.request
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, NamedTuple, final
from urllib.parse import unquote, urlencode, urlsplit

from refjs.conform.connections.access import TargetError
from refjs.conform.connections.link import describe_connection_error
from refjs.conform.connections.redaction import redact_url
from refjs.core.types.units import SECOND
from refjs.explain.live.fields import Fields
from refjs.explain.live.memory import Memory
from refjs.explain.live.reader import OutOfTimeError, Read, Reader, RequestError
from refjs.explain.live.transport import Route
from refjs.explain_rules.phrases import printable

_PAGE_MAX: Final = 64 << 20
_CLOSED: Final = 1
_PAGES_MAX: Final = 100
"""The most pages of connections that are read from a server. A page holds 1,024."""


class Monitoring(NamedTuple):
    """The sources of monitoring reports. Without the optional ones, a login still sees its account's connections."""

    own: Reader
    system: Reader | None = None
    urls: tuple[str, ...] = ()
    route: Route = Route()
    command_start: str = ""
    """The start of a ``nats`` command that reaches the same server as ``own``."""
    label: str = ""
    memory: Memory | None = None
    """What earlier examinations have seen, if several of them belong together."""

    def read_login(self) -> Fields:
        """Return the account and the permissions of the login, as far as the server tells."""
        with suppress(RequestError):
            # Other servers may answer too, but only the connection's own knows its permissions.
            name = self.own.info.get_string("server_name")
            responses = self.own.request_from_all_servers(Read.USER, {name})
            return max(responses, key=lambda each: each["server"].get_string("name") == name)["data"]
        return Fields()


@final
class Reports:
    """The monitoring reports of one examination. ``list_servers`` returns the servers that are expected to answer."""

    def __init__(self, sources: Monitoring, list_servers: Callable[[], set[str]]) -> None:
        self._sources, self._list_servers = sources, list_servers
        self.errors: dict[str, RequestError] = {}
        """The sources that have failed, which are not asked again."""

    def read_varz(self) -> list[Fields]:
        """Return the ``varz`` report of each server that serves one."""
        if (system := self._sources.system) is None:
            return self._fetch_from_all_urls("varz")
        try:
            return self._request_reports(system, Read.VARZ, {})
        except RequestError as error:
            self.errors["system"] = error
            return []

    def read_connections(self, account: str, *, closed: bool) -> tuple[list[Fields], bool]:
        """Return an account's ``connz`` entries, and whether they are all. Only the latest closed ones are read."""
        found: list[Fields] = []
        offset, servers = 0, 0
        for _ in range(_PAGES_MAX):
            reports = self._read_connz_page(account, offset, closed=closed)
            found += [each for report in reports for each in report.get_object_array("connections")]
            servers = min(servers or len(reports), len(reports))
            offset += max((each.get_integer("limit") for each in reports), default=0)
            if closed or offset <= 0 or all(each.get_integer("total") <= offset for each in reports):
                return found, servers >= len(self._list_servers())
        return found, False

    def _read_connz_page(self, account: str, offset: int, *, closed: bool) -> list[Fields]:
        sources = self._sources
        body: dict[str, object] = {"subscriptions_detail": True} | (
            {"state": _CLOSED, "sort": "stop"} if closed else {}
        )
        page = {"offset": offset} if offset else {}
        # A server does not name the global account in the record of a closed connection.
        owner = {} if closed and account == "$G" else {"acc": account}
        if account and sources.system is not None:
            return self._request_reports(sources.system, Read.CONNZ, {**body, **page, **owner})
        query = {"subs": "detail"} | ({"state": "closed", "sort": "stop"} if closed else {})
        reports = self._fetch_from_all_urls(f"connz?{urlencode({**query, **page, **owner})}") if account else []
        if len(reports) < max(len(self._list_servers()), 1):
            try:
                return self._request_reports(sources.own, Read.OWN_CONNZ, {**body, **page})
            except RequestError:
                if not reports:
                    raise
        return reports

    def _request_reports(self, reader: Reader, kind: Read, body: dict[str, object]) -> list[Fields]:
        responses = reader.request_from_all_servers(kind, self._list_servers(), **body)
        domain = reader.info.get_string("domain")
        # The servers of a leaf node answer too, but their limits and their clients belong to another domain.
        if reports := [
            each["data"] for each in responses if each["data"] and each["server"].get_string("domain") == domain
        ]:
            return reports
        raise RequestError("the server did not send the report")

    def _fetch_from_all_urls(self, page: str) -> list[Fields]:
        reports, own = [], self._sources.own
        for url in [each for each in self._sources.urls if each not in self.errors]:
            # A server that hangs must leave time for the others.
            if not (wait := own.settings.limit_wait(own.settings.timeout, own.link.now(), share=3)):
                self.errors[url] = OutOfTimeError()
                continue
            try:
                reports.append(_fetch_page(url, page, self._sources.route, wait / SECOND))
            except (OSError, ValueError, http.client.HTTPException, TargetError) as error:
                why = _describe_http_error(error)
                self.errors[url] = RequestError(
                    f"{printable(redact_url(url))} did not serve its monitoring pages ({why})"
                )
        return reports


def _fetch_page(url: str, page: str, route: Route, seconds: float) -> Fields:
    parts = urlsplit(url)
    login, _, address = parts.netloc.rpartition("@")
    request = urllib.request.Request(f"{parts.scheme}://{address}{parts.path.rstrip('/')}/{page}")  # noqa: S310 - only HTTP
    if login:
        request.add_unredirected_header("Authorization", f"Basic {base64.b64encode(unquote(login).encode()).decode()}")
    # An HTTP proxy would take a loopback address for its own.
    is_direct = route.socks_proxy or _is_loopback(parts.hostname or "")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({} if is_direct else None), _RoutedHandler(route))
    with opener.open(request, timeout=seconds) as reply:
        if found := Fields.from_json(reply.read(_PAGE_MAX)):
            return found
    raise TargetError("the response is not a JSON object")


@final
class _RoutedHandler(urllib.request.HTTPHandler, urllib.request.HTTPSHandler):
    """Opens HTTP connections with the proxy and the TLS files of the NATS connection."""

    def __init__(self, route: Route) -> None:
        urllib.request.AbstractHTTPHandler.__init__(self)
        self._route = route

    def http_open(self, req: urllib.request.Request) -> http.client.HTTPResponse:
        return self._open(http.client.HTTPConnection, req)

    def https_open(self, req: urllib.request.Request) -> http.client.HTTPResponse:
        return self._open(http.client.HTTPSConnection, req, context=self._route.build_tls_context())

    def _open(
        self, kind: type[http.client.HTTPConnection], req: urllib.request.Request, **more: ssl.SSLContext
    ) -> http.client.HTTPResponse:
        def build(*args: Any, **settings: Any) -> http.client.HTTPConnection:  # noqa: ANN401
            connection = kind(*args, **settings)
            vars(connection)["_create_connection"] = lambda address, seconds, _: self._route.open_socket(
                address, seconds
            )
            return connection

        return self.do_open(build, req, **more)


def _is_loopback(host: str) -> bool:
    with suppress(ValueError):
        return ipaddress.ip_address(host).is_loopback
    return host == "localhost"


def _describe_http_error(error: Exception) -> str:
    """Return the reason for a failure. The text of some errors is left out, because it may quote the URL's password."""
    if isinstance(error, urllib.error.HTTPError):
        error.close()
        return f"HTTP status {error.code}"
    cause = error.reason if isinstance(error, urllib.error.URLError) else error
    if isinstance(cause, OSError):
        return printable(describe_connection_error(cause))
    return str(cause).rstrip(".") if isinstance(cause, TargetError) else "the URL or the response is not valid HTTP"
