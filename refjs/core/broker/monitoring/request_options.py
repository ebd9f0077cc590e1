"""The fields of system request bodies, including the filters that select which servers respond (EVT-REQ-002)."""

from typing import Final, final

from refjs.core.api_json.fields import (
    DURATION,
    FLAG,
    INT,
    TEXT,
    TEXTS,
    UINT64,
    Integer,
    Kind,
    Record,
    Struct,
    Text,
    decode_leniently,
)
from refjs.core.broker.monitoring.page_source import PageSource
from refjs.core.lazy_dataclass import dataclass

_INT64_MAX: Final = (1 << 63) - 1
_FILTER: Final[dict[str, Kind]] = {
    "server_name": TEXT,
    "cluster": TEXT,
    "host": TEXT,
    "exact_match": FLAG,
    "tags": TEXTS,
    "domain": TEXT,
}
_CONNZ: Final[dict[str, Kind]] = {
    "sort": Text("server.SortOpt"),
    "auth": FLAG,
    "subscriptions": FLAG,
    "subscriptions_detail": FLAG,
    "offset": INT,
    "limit": INT,
    "cid": UINT64,
    "mqtt_client": TEXT,
    "state": Integer("server.ConnState", -_INT64_MAX - 1, _INT64_MAX),
    "user": TEXT,
    "acc": TEXT,
    "filter_subject": TEXT,
}
_JSZ: Final[dict[str, Kind]] = {
    "account": TEXT,
    "accounts": FLAG,
    "streams": FLAG,
    "consumer": FLAG,
    "direct_consumer": FLAG,
    "config": FLAG,
    "leader_only": FLAG,
    "offset": INT,
    "limit": INT,
    "raft": FLAG,
    "stream_leader_only": FLAG,
}
_HEALTHZ: Final[dict[str, Kind]] = {
    "js-enabled": FLAG,
    "js-enabled-only": FLAG,
    "js-server-only": FLAG,
    "js-meta-only": FLAG,
    "operators-valid": FLAG,
    "account": TEXT,
    "stream": TEXT,
    "consumer": TEXT,
    "details": FLAG,
}
_GATEWAYZ: Final[dict[str, Kind]] = {
    "name": TEXT,
    "accounts": FLAG,
    "account_name": TEXT,
    "subscriptions": FLAG,
    "subscriptions_detail": FLAG,
}


def _request_options_schema(name: str, fields: dict[str, Kind] | None = None) -> Struct:
    return Struct(f"server.{name}EventOptions", {**(fields or {}), **_FILTER})


REQUESTS: Final = {
    "STATSZ": _request_options_schema("Statsz"),
    "VARZ": _request_options_schema("Varz"),
    "SUBSZ": _request_options_schema(
        "Subsz", {"offset": INT, "limit": INT, "subscriptions": FLAG, "account": TEXT, "test": TEXT}
    ),
    "CONNZ": _request_options_schema("Connz", _CONNZ),
    "ROUTEZ": _request_options_schema("Routez", {"subscriptions": FLAG, "subscriptions_detail": FLAG}),
    "GATEWAYZ": _request_options_schema("Gatewayz", _GATEWAYZ),
    "LEAFZ": _request_options_schema("Leafz", {"subscriptions": FLAG, "account": TEXT}),
    "ACCOUNTZ": _request_options_schema("Accountz", {"account": TEXT}),
    "ACCSTATZ": _request_options_schema("AccountStatz", {"accounts": TEXTS, "include_unused": FLAG}),
    "INFO": _request_options_schema("AccInfo"),
    "JSZ": _request_options_schema("Jsz", _JSZ),
    "HEALTHZ": _request_options_schema("Healthz", _HEALTHZ),
    "PROFILEZ": _request_options_schema("Profilez", {"name": TEXT, "debug": INT, "duration": DURATION}),
    "EXPVARZ": _request_options_schema("Expvarz"),
    "IPQUEUESZ": _request_options_schema("Ipqueuesz", {"all": FLAG, "filter": TEXT}),
    "RAFTZ": _request_options_schema("Raftz", {"account": TEXT, "group": TEXT}),
}
CLIENT: Final = Struct("server.KickClientReq", {"cid": UINT64})
"""The body of a KICK or LDM request, which identifies the target client (EVT-REQ-004)."""


def parse_request_body(body: bytes, request: Struct) -> Record | str:
    """Parse a request body into a record, or return an error message. An empty body gives an empty record."""
    return decode_leniently(body, request) if body else Record()


@final
@dataclass(frozen=True, slots=True)
class RequestOptions:
    """The filter in a system request that selects which servers respond.

    A server responds to a system request only if the server matches every criterion in the filter.
    """

    record: Record

    def matches_server(self, source: PageSource) -> bool:
        """Return whether this server matches the request's filter."""
        options, record = source.engine.options, self.record
        exact = record.get_bool("exact_match")
        for given, ours in (
            (record.get_string("server_name"), options.server_name),
            (record.get_string("cluster"), options.cluster_name),
            (record.get_string("host"), options.host),
        ):
            if given and (given != ours if exact else given not in ours):
                return False
        domain = record.get_string("domain")
        if domain and domain != options.domain:
            return False
        tags = [tag.lower() for tag in source.process.facts().tags]
        return all(tag.lower() in tags for tag in record.get_strings("tags"))
