"""Routes monitoring requests (``-m``) by path to the pages in ``refjs.core.broker.monitoring`` (EVT-MON-001)."""

import gc
import json
import re
import sys
import traceback
from collections.abc import Callable, Mapping
from html import escape
from http import HTTPStatus
from typing import Final, NamedTuple, final
from urllib.parse import unquote, unquote_plus

from refjs.core.broker.monitoring.pages import COUNTED, COUNTED_IF_READABLE, Answer
from refjs.server.machine.gauges import Gauges

type Look = Callable[[str, Mapping[str, str]], Answer | None]
"""A function that returns the monitoring page for a page name and query parameters."""

_JSON: Final = "application/json"
_PLAIN: Final = "text/plain; charset=utf-8"
_BROKEN_ESCAPE: Final = re.compile("%(?![0-9A-Fa-f]{2})")
_ALIASES: Final = {"subscriptionsz": "subsz"}
_LISTED: Final = (
    "varz",
    "jsz",
    "connz",
    "accountz",
    "accstatz",
    "subsz",
    "routez",
    "leafz",
    "gatewayz",
    "raftz",
    "healthz",
)
_OF_PROCESS: Final = ("ipqueuesz", "stacksz", "debug/vars")


class Reply(NamedTuple):
    """An HTTP response from the monitoring endpoint.

    ``kind`` is the content type, and is empty for a response without a body. ``shared`` allows cross-origin access
    (CORS). ``location`` is the target of a redirect. ``headers`` holds further header lines.
    """

    status: int
    kind: str
    body: bytes
    shared: bool = True
    location: str = ""
    headers: tuple[str, ...] = ()


@final
class Monitor:
    """Serves monitoring requests with the pages that ``look`` returns. ``base_path`` is the prefix of every URL."""

    def __init__(self, look: Look, gauges: Gauges, base_path: str = "") -> None:
        self._look = look
        self._gauges = gauges
        self._base = "/" + base_path.strip("/") if base_path.strip("/") else ""

    def handle_monitoring_request(self, target: str) -> Reply:
        """Return the response for ``target``, which is a path with an optional query string."""
        path, mark, query = target.partition("?")
        if not path.startswith("/"):
            return _build_not_found_reply()
        if _normalize_path(path) != path:
            return _build_redirect_reply(_normalize_path(path) + mark + query)
        path = unquote(path)
        if not f"{path}/".startswith(self._base + "/"):
            return _build_not_found_reply()
        name = path[len(self._base) + 1 :]
        name = _ALIASES.get(name, name)
        if name == "":
            self._gauges.count_monitoring_request("/")
            return Reply(
                HTTPStatus.OK, "text/html; charset=utf-8", _render_index_page(self._base).encode(), shared=False
            )
        if name == "stacksz":
            return Reply(HTTPStatus.OK, _JSON, _format_thread_stacks().encode())
        if name == "debug/vars":
            return Reply(
                HTTPStatus.OK, "application/json; charset=utf-8", self._render_debug_vars().encode(), shared=False
            )
        return self._serve_page(name, _parse_query_string(query))

    def _serve_page(self, name: str, query: Mapping[str, str]) -> Reply:
        if name in COUNTED:
            self._gauges.count_monitoring_request(
                f"/{name}"
            )  # Count first, so that the page's statistics include this request.
        page = self._look(name, query)
        if page is None:
            return _build_not_found_reply()
        if name in COUNTED_IF_READABLE and not page.unreadable:
            self._gauges.count_monitoring_request(f"/{name}")
        if not page.is_json:
            return Reply(page.status, _PLAIN, page.text.encode(), shared=False)
        return Reply(page.status, _JSON, page.text.encode())

    def _render_debug_vars(self) -> str:
        """Return the ``/debug/vars`` page, with the closest Python equivalents of Go's runtime statistics."""
        memory = self._gauges.figures().memory
        stats = {
            "Alloc": memory,
            "Sys": memory,
            "HeapObjects": len(gc.get_objects()),
            "NumGC": gc.get_stats()[2]["collections"],
        }
        program = sys.argv[:1]  # No rule could tell every secret among the arguments from a harmless value.
        return f'{{\n"cmdline": {json.dumps(program)},\n"memstats": {json.dumps(stats)}\n}}\n'


def _build_not_found_reply() -> Reply:
    return Reply(HTTPStatus.NOT_FOUND, _PLAIN, b"404 page not found\n", shared=False)


def _build_redirect_reply(location: str) -> Reply:
    """Return a redirect to the canonical form of a path that contains double slashes or dot segments."""
    link = f'<a href="{escape(location)}">Temporary Redirect</a>.\n\n'
    kind = "text/html; charset=utf-8"
    return Reply(HTTPStatus.TEMPORARY_REDIRECT, kind, link.encode(), shared=False, location=location)


def _normalize_path(path: str) -> str:
    """Return the path with empty segments removed and dot segments resolved."""
    parts: list[str] = []
    for part in path.split("/"):
        if part == "..":
            parts = parts[:-1]
        elif part not in ("", "."):
            parts.append(part)
    return "/" + "/".join(parts) + ("/" if parts and path.endswith("/") else "")


def _parse_query_string(query: str) -> dict[str, str]:
    """Return the first value of each query parameter.

    As in Go, a parameter that contains a semicolon or an invalid escape is ignored.
    """
    values: dict[str, str] = {}
    for pair in query.split("&"):
        if pair and ";" not in pair and _BROKEN_ESCAPE.search(pair) is None:
            name, _, value = pair.partition("=")
            values.setdefault(unquote_plus(name), unquote_plus(value))
    return values


def _render_index_page(base: str) -> str:
    links = "".join(f"<p><a href={base}/{name}>/{name}</a></p>\n" for name in (*_LISTED, *_OF_PROCESS))
    return f'<html lang="en">\n<head><title>refjs</title></head>\n<body>\n<h1>refjs</h1>\n{links}</body>\n</html>\n'


def _format_thread_stacks() -> str:
    """Return the stack trace of every thread in this process."""
    parts: list[str] = []
    for identity, frame in sys._current_frames().items():  # noqa: SLF001 - documented despite the underscore
        parts.append(f"thread {identity}:\n" + "".join(traceback.format_stack(frame)))
    return "\n".join(parts)
