"""Reads the monitoring reports of servers, over HTTP or through the system account."""

from __future__ import annotations

import http.client
import urllib.request
from contextlib import suppress
from typing import Final, NamedTuple
from urllib.parse import urlencode

from refjs.conform.redaction import redact_url
from refjs.core.types.units import SECOND
from refjs.explain.live.fields import Fields
from refjs.explain.live.reader import Read, Reader, RequestError
from refjs.explain.rules.phrases import printable

_PAGE_MAX: Final = 64 << 20
_CLOSED: Final = 1


class Monitoring(NamedTuple):
    """The sources of monitoring reports. Without the optional ones, a login still sees its account's connections."""

    own: Reader
    system: Reader | None = None
    urls: tuple[str, ...] = ()

    def read_varz_reports(self) -> list[Fields]:
        """Return the ``varz`` report of each visible server. Raise ``RequestError`` if a source fails."""
        if self.system is not None:
            return _extract_report_data(self.system.request_from_all_servers(Read.VARZ))
        return [self._fetch_monitoring_endpoint(url, "varz") for url in self.urls]

    def read_connz_reports(self, account: str, *, closed: bool = False) -> list[Fields]:
        """Return each server's ``connz`` report for an account. Raise ``RequestError`` if a source fails."""
        body: dict[str, object] = {"state": _CLOSED, "sort": "stop"} if closed else {"subscriptions_detail": True}
        if not account or (self.system is None and not self.urls):
            return _extract_report_data(self.own.request_from_all_servers(Read.OWN_CONNZ, **body))
        # A server does not name the global account in the record of a closed connection.
        owner = {} if closed and account == "$G" else {"acc": account}
        if self.system is not None:
            return _extract_report_data(self.system.request_from_all_servers(Read.CONNZ, **body, **owner))
        query = {"state": "closed", "sort": "stop"} if closed else {"subs": "detail"}
        return [self._fetch_monitoring_endpoint(url, f"connz?{urlencode(query | owner)}") for url in self.urls]

    def read_account_name(self) -> str:
        """Return the account of the login, or an empty string if the server does not tell."""
        with suppress(RequestError):
            return self.own.request(Read.USER)["data"].get_string("account")
        return ""

    def _fetch_monitoring_endpoint(self, url: str, page: str) -> Fields:
        try:
            with urllib.request.urlopen(  # noqa: S310 - the command accepts only HTTP URLs
                f"{url.rstrip('/')}/{page}", timeout=self.own.settings.timeout / SECOND
            ) as reply:
                if found := Fields.from_json(reply.read(_PAGE_MAX)):
                    return found
        except (OSError, ValueError, http.client.HTTPException):
            pass  # The error may quote a password from the URL.
        raise RequestError(f"{printable(redact_url(url))} did not serve its monitoring pages")


def _extract_report_data(responses: list[Fields]) -> list[Fields]:
    if reports := [each["data"] for each in responses if each["data"]]:
        return reports
    raise RequestError("the server did not send the report")
