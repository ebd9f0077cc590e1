"""The mapping from URL paths and request names to monitoring pages (EVT-MON-001, EVT-REQ-001)."""

from collections.abc import Callable
from typing import Final, NamedTuple

from refjs.core.broker.monitoring import connz as connections
from refjs.core.broker.monitoring import healthz as health
from refjs.core.broker.monitoring import subsz as subscriptions
from refjs.core.broker.monitoring.accounts import accountz, accstatz
from refjs.core.broker.monitoring.other_servers import NO_RAFT, gatewayz, ipqueuesz, leafz, read_leafz_options, routez
from refjs.core.broker.monitoring.page_options import BadOptionError, PageOptions
from refjs.core.broker.monitoring.page_source import PageSource
from refjs.core.broker.monitoring.raft import raftz
from refjs.core.broker.monitoring.varz import varz
from refjs.core.types.json_members import indent_json
from refjs.core.types.log_line import Level

type Write = Callable[[PageSource, PageOptions], str]

OK: Final = 200
_BAD_REQUEST: Final = 400
_NOT_FOUND: Final = 404
_WIDE: Final = "   "


class Answer(NamedTuple):
    """An HTTP monitoring response, consisting of a status code and a JSON or plain text body.

    ``unreadable`` is true if an option could not be parsed, in which case the page was never rendered.
    """

    status: int
    text: str
    is_json: bool = True
    unreadable: bool = False


def _render_jsz(source: PageSource, given: PageOptions) -> str:
    from refjs.core.broker.monitoring import jsz as jetstream  # noqa: PLC0415 - imports the stream modules

    return jetstream.jsz(source, jetstream.read_jsz_options(given))


PAGES: Final[dict[str, Write]] = {
    "varz": lambda source, _: varz(source),
    "connz": lambda source, given: connections.connz(source, connections.read_connz_options(given)),
    "routez": routez,
    "gatewayz": gatewayz,
    "leafz": lambda source, given: leafz(source, read_leafz_options(given)),
    "subsz": lambda source, given: subscriptions.subsz(source, subscriptions.read_subsz_options(given)),
    "accountz": lambda source, given: accountz(source, given.get_string("acc", "account")),
    "accstatz": lambda source, given: accstatz(
        source, given.get_body_only_strings("accounts"), unused=given.get_bool("unused", "include_unused")
    ),
    "jsz": _render_jsz,
    "ipqueuesz": ipqueuesz,
    "raftz": raftz,
}
"""The pages that have the same content over HTTP and over NATS requests."""

COUNTED: Final = frozenset(("varz", "gatewayz", "leafz", "subsz", "accountz", "accstatz", "jsz", "healthz"))
"""The pages for which ``http_req_stats`` counts every request (EVT-MON-002)."""

COUNTED_IF_READABLE: Final = frozenset(("connz", "routez"))
"""The pages for which ``http_req_stats`` counts a request only if its options can be parsed."""


def render_http_page(source: PageSource, name: str, given: PageOptions) -> Answer | None:
    """Return the pretty-printed HTTP response for the page ``name``, or None if no such page exists."""
    if name not in PAGES and name != "healthz":
        return None
    try:
        if name == "healthz":
            options = health.read_healthz_options(given)
            verdict = health.healthz(source, options)
            if verdict.code != OK:
                source.engine.log(
                    Level.WARN, f"Healthcheck failed: {verdict.failure_summary_for_log(details=options.details)}"
                )
            return Answer(verdict.code, verdict.text(details=options.details))
        text = PAGES[name](source, given)
    except BadOptionError as error:
        return Answer(_BAD_REQUEST, str(error), is_json=False, unreadable=error.unreadable)
    if name == "raftz" and not source.raft_groups():
        return Answer(_NOT_FOUND, NO_RAFT, is_json=False)
    return Answer(OK, indent_json(text, _WIDE) if name == "ipqueuesz" else indent_json(text))
