"""Server-wide and per-account monitoring pages for requests on ``$SYS.REQ.>`` (EVT-REQ-001)."""

from typing import final

from refjs.core.api_json.fields import Record
from refjs.core.broker.monitoring import healthz as health
from refjs.core.broker.monitoring import jsz as jetstream
from refjs.core.broker.monitoring.accounts import account_detail
from refjs.core.broker.monitoring.page_options import BodyOptions
from refjs.core.broker.monitoring.page_source import PageSource
from refjs.core.broker.monitoring.pages import PAGES
from refjs.core.types.json_text import quote


@final
class Pages:
    """Renders monitoring pages for system requests."""

    def __init__(self, source: PageSource) -> None:
        self._source = source

    def render_server_page(self, kind: str, record: Record) -> str:
        """Return the server-wide page ``kind``. Raise ``BadOptionError`` if an option is invalid."""
        given = BodyOptions(record)
        if kind == "HEALTHZ":
            options = health.read_healthz_options(given)
            return health.healthz(self._source, options).text(details=options.details, with_code=True)
        if kind == "PROFILEZ":
            asked = record.get_string("name")
            error = "profiles are not supported by refjs" if asked else "Profile name not specified"
            return f'{{"profile":null,"error":{quote(error)}}}'
        if kind == "EXPVARZ":
            return f'{{"memstats":{{"Alloc":{self._source.process.figures().memory}}}}}'
        return PAGES[kind.lower()](self._source, given)

    def render_account_page(self, kind: str, name: str, record: Record) -> str:
        """Return the page ``kind`` for the account ``name``. Raise ``BadOptionError`` if an option is invalid."""
        match kind:
            case "INFO":
                return account_detail(self._source, name)
            case "JSZ":
                return jetstream.account_jsz(self._source, name, jetstream.read_jsz_options(BodyOptions(record)))
            case "CONNZ":
                record.values["acc"] = name
            case _:
                record.values["account"] = name
                record.values["subscriptions"] = kind == "SUBSZ" or record.get_bool("subscriptions")
        return self.render_server_page(kind, record)
