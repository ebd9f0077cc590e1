"""Which page is whose: by the name that a URL has, and that a request has (EVT-MON-001, EVT-REQ-001)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple, TypeAlias

from refjs.broker.monitoring import connz as connections
from refjs.broker.monitoring import healthz as health
from refjs.broker.monitoring import subsz as subscriptions
from refjs.broker.monitoring.accounts import accountz, accstatz
from refjs.broker.monitoring.other_servers import NO_RAFT, gatewayz, ipqueuesz, leafz, read_leafz_options, routez
from refjs.broker.monitoring.page_options import BadOptionError, PageOptions
from refjs.broker.monitoring.page_source import PageSource
from refjs.broker.monitoring.raft import raftz
from refjs.broker.monitoring.varz import varz
from refjs.types.json_members import laid_out
from refjs.types.log_line import Level

Write: TypeAlias = Callable[[PageSource, PageOptions], str]

OK: Final = 200
_BAD_REQUEST: Final = 400
_NOT_FOUND: Final = 404
_WIDE: Final = "   "


class Answer(NamedTuple):
    """What HTTP answers: a status and a text, which is JSON or a plain sentence.

    ``unreadable`` are options that could not be read at all, so that the page was not even looked for.
    """

    status: int
    text: str
    is_json: bool = True
    unreadable: bool = False


def _jsz(source: PageSource, given: PageOptions) -> str:
    from refjs.broker.monitoring import jsz as jetstream  # noqa: PLC0415 - knows all that streams consist of

    return jetstream.jsz(source, jetstream.read_options(given))


PAGES: Final[dict[str, Write]] = {
    "varz": lambda source, _: varz(source),
    "connz": lambda source, given: connections.connz(source, connections.read_options(given)),
    "routez": routez,
    "gatewayz": gatewayz,
    "leafz": lambda source, given: leafz(source, read_leafz_options(given)),
    "subsz": lambda source, given: subscriptions.subsz(source, subscriptions.read_options(given)),
    "accountz": lambda source, given: accountz(source, given.text("acc", "account")),
    "accstatz": lambda source, given: accstatz(
        source, given.body_texts("accounts"), unused=given.flag("unused", "include_unused")
    ),
    "jsz": _jsz,
    "ipqueuesz": ipqueuesz,
    "raftz": raftz,
}
"""The pages whose text is the same for HTTP and for requests."""

COUNTED: Final = frozenset(("varz", "gatewayz", "leafz", "subsz", "accountz", "accstatz", "jsz", "healthz"))
"""The pages that ``http_req_stats`` counts whenever they are asked for (EVT-MON-002)."""

COUNTED_IF_READABLE: Final = frozenset(("connz", "routez"))
"""Those that it does not count where an option cannot be read."""


def by_http(source: PageSource, name: str, given: PageOptions) -> Answer | None:
    """Return the page ``name`` as HTTP shows it, laid out for readers; None where there is none."""
    if name not in PAGES and name != "healthz":
        return None
    try:
        if name == "healthz":
            options = health.read_options(given)
            verdict = health.healthz(source, options)
            if verdict.code != OK:
                source.engine.log(Level.WARN, f"Healthcheck failed: {verdict.in_short(details=options.details)}")
            return Answer(verdict.code, verdict.text(details=options.details))
        text = PAGES[name](source, given)
    except BadOptionError as error:
        return Answer(_BAD_REQUEST, str(error), is_json=False, unreadable=error.unreadable)
    if name == "raftz" and text == "{}":
        return Answer(_NOT_FOUND, NO_RAFT, is_json=False)
    return Answer(OK, laid_out(text, _WIDE) if name == "ipqueuesz" else laid_out(text))
