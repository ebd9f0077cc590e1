"""Names the views of a cluster, and reads their fields.

A *view* is a response, a monitoring page, an INFO message or the list of advisories. A cluster that cannot serve a
request may return any of several errors, or nothing.
"""

from typing import Final, NamedTuple

from refjs.conform.clusters.operator import API, NO_RESPONDERS, Operator
from refjs.conform.language.endpoint import api_endpoint_of_subject
from refjs.conform.language.matching import Json, get_nested_field
from refjs.core.types.peer_id import peer_id

HEALTHZ: Final = "/healthz"
JSZ: Final = "/jsz"
INFO_MESSAGE: Final = "the INFO message"
ADVISORIES: Final = "the advisories"
UNAVAILABLE: Final = {"error": {"code": 503, "err_code": 10008, "description": "unavailable, offline or no response"}}

_UNAVAILABLE_CODES: Final = (10008, 10118, 10119)


class Probe(NamedTuple):
    """The source of a view: the subject of a request, or else a kind of view and the server that has it."""

    subject: str
    server: str = ""
    ignored: str = ""
    """A field of a monitoring page that may differ."""

    @property
    def name(self) -> str:
        """The kind of view, such as ``STREAM.INFO``."""
        return api_endpoint_of_subject(self.subject) if self.subject.startswith(API) else self.subject

    @property
    def target_name(self) -> str:
        """The server, stream or consumer that the view describes, if any."""
        return self.server or self.subject.removeprefix(API).removeprefix(self.name).strip(".")


def is_unavailable(response: Json) -> bool:
    """Return whether a response is missing, or says only that the cluster cannot serve the request now."""
    error = get_nested_field(response, "error")
    return (
        response is None
        or error == {"code": NO_RESPONDERS}
        or get_nested_field(error, "err_code") in _UNAVAILABLE_CODES
    )


def group_member_names(group: Json, operator: Operator) -> list[str]:
    """Return the sorted names of the leader and the replicas in the cluster info of a stream or consumer."""
    by_id = {peer_id(name): name for name in operator.servers.tags}  # A restarted nats-server may know only the ID.
    replicas = [
        by_id.get(str(get_nested_field(each, "peer")), get_nested_field(each, "name"))
        for each in _list_or_empty(get_nested_field(group, "replicas"))
    ]
    return sorted({str(name) for name in (get_nested_field(group, "leader"), *replicas) if name})


def _list_or_empty(value: Json) -> list[Json]:
    return value if isinstance(value, list) else []
