"""The control API and its static pages on the monitoring port, under ``/refjs/``.

A web page from another origin cannot use the API. A request must be a POST with a JSON content type, which a browser
sends to another origin only with a CORS permission that the server never gives. The server also checks the ``Origin``
header. Without a token, ``Host`` must name the loopback interface, which defeats DNS rebinding.
"""

import json
from collections.abc import Mapping
from http import HTTPStatus
from importlib.resources import files
from typing import Final, Protocol, final

from refjs.control.fields import ControlError, Json
from refjs.control.operations import API_PATH, PAGE_PATH, TOKEN_VARIABLE
from refjs.server.hosts import is_loopback
from refjs.server.listen import split_address
from refjs.server.monitor import Reply

_PAGES: Final = {
    "": ("index.html", "text/html; charset=utf-8"),
    "page.js": ("page.js", "text/javascript; charset=utf-8"),
    "elements.js": ("elements.js", "text/javascript; charset=utf-8"),
    "regions.js": ("regions.js", "text/javascript; charset=utf-8"),
    "selection.js": ("selection.js", "text/javascript; charset=utf-8"),
    "page.css": ("page.css", "text/css; charset=utf-8"),
}
"""The file in the folder ``page`` and the content type for each path under ``/refjs/``."""
_JSON: Final = "application/json"
_BODY_MAX: Final = 1 << 29
"""The size limit of a request, which is large enough for a snapshot of 400 MB in base64."""
_HEADERS: Final = (
    "Cache-Control: no-store",
    "Content-Security-Policy: default-src 'self'; img-src 'self' data:; frame-ancestors 'none'",
    "Cross-Origin-Resource-Policy: same-origin",
)


class PageApi(Protocol):
    """The operations behind the page: those of a test server, or those of ``refjs explain --web``."""

    has_token: bool

    def check_auth_token(self, header: bytes) -> None:
        """Raise ``ControlError`` if the ``Authorization`` header lacks a required token."""

    async def handle_control_request(self, receiver: str, name: str, body: bytes, /) -> Json:
        """Perform an authorized request, and return the reply or the error."""


@final
class HttpApi:
    """Serves the paths under ``/refjs/`` for one server. It implements ``refjs.server.monitor_http.Mount``."""

    prefix = PAGE_PATH

    def __init__(self, api: PageApi, receiver: str, *, is_local_only: bool = False, body_max: int = _BODY_MAX) -> None:
        self._api = api
        self._receiver = receiver
        self._is_local_only = is_local_only
        self._body_max = body_max

    def body_read_limit(self, headers: Mapping[str, str]) -> int:
        """Return how many bytes of a request's body to read. The body of an unauthorized request is not kept."""
        try:
            self._check_host_and_origin(headers)
            self._check_token_and_content_type(headers)
        except ControlError:
            return 0
        return self._body_max

    async def handle_http_request(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes | None
    ) -> Reply:
        """Return the response to a request. ``body`` is None if it is larger than ``body_read_limit``."""
        try:
            self._check_host_and_origin(headers)
            if not path.startswith(API_PATH):
                return _serve_page(path.removeprefix(PAGE_PATH))
            _raise_control_error_unless(
                method == "POST", "a control request must use the method POST", HTTPStatus.METHOD_NOT_ALLOWED
            )
            self._check_token_and_content_type(headers)
            _raise_control_error_unless(body is not None, f"a request must be at most {self._body_max} bytes", 413)
        except ControlError as error:
            return _build_json_reply(error.reply())
        return _build_json_reply(
            await self._api.handle_control_request(self._receiver, path.removeprefix(API_PATH), body or b"")
        )

    def _check_host_and_origin(self, headers: Mapping[str, str]) -> None:
        host = headers.get("host", "")
        is_local = is_loopback(split_address(host, 0)[0])
        rule = "the URL must name localhost or 127.0.0.1"
        _raise_control_error_unless(is_local or not self._is_local_only, rule, HTTPStatus.FORBIDDEN)
        _raise_control_error_unless(
            is_local or self._api.has_token, f"without {TOKEN_VARIABLE}, {rule}", HTTPStatus.FORBIDDEN
        )
        is_own = headers.get("origin") in (None, f"http://{host}", f"https://{host}")
        _raise_control_error_unless(
            is_own, "a web page from another origin cannot use the control API", HTTPStatus.FORBIDDEN
        )

    def _check_token_and_content_type(self, headers: Mapping[str, str]) -> None:
        self._api.check_auth_token(headers.get("authorization", "").encode("latin-1"))
        is_json = headers.get("content-type", "").partition(";")[0].strip().lower() == _JSON
        _raise_control_error_unless(is_json, f'a control request needs the header "Content-Type: {_JSON}"', 415)


def _raise_control_error_unless(condition: bool, message: str, code: int) -> None:  # noqa: FBT001 - a condition, not an option
    if not condition:
        raise ControlError(message, int(code))


def _serve_page(name: str) -> Reply:
    file_name, kind = _PAGES.get(name, ("", ""))
    file = files("refjs.control") / "page" / file_name
    _raise_control_error_unless(
        file.is_file(), f"there is no such page; send control requests to {API_PATH}OPERATION", 404
    )
    return Reply(HTTPStatus.OK, kind, file.read_bytes(), shared=False, headers=_HEADERS)


def _build_json_reply(reply: Json) -> Reply:
    status = reply["error"]["code"] if "error" in reply else HTTPStatus.OK
    return Reply(status, _JSON, json.dumps(reply).encode() + b"\n", shared=False, headers=_HEADERS)
