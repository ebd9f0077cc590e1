"""Decides what is compared after each action, and removes what may differ between two correct clusters.

Leaders are compared by their role. Times, counters of requests and the names of Raft groups are not compared.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, final

from refjs.conform.clusters.actions import Action
from refjs.conform.clusters.operator import API, Operator
from refjs.conform.clusters.views import (
    ADVISORIES,
    HEALTHZ,
    INFO_MESSAGE,
    JSZ,
    UNAVAILABLE,
    Probe,
    group_member_names,
    is_unavailable,
)
from refjs.conform.language.matching import Json, get_nested_field
from refjs.core.types.units import Nanos
from tests.conform.cluster_comparison.overview import Overview

_VARYING: Final = frozenset(
    {
        "ts",
        "time",
        "created",
        "first_ts",
        "last_ts",
        "last_active",
        "active",
        "pause_remaining",
        "metadata",
        "api",
        "lag",
    }
)
_COPY_CONSUMER: Final = re.compile(r"^(JS_MIRROR_|JS_SRC_|\$JS\.[MS]\.)[\w-]+$")
"""Matches the random name and deliver subject of the consumer through which a mirror or source reads (STR-MIR-009)."""
_JSZ_FIELDS: Final = ("streams", "consumers", "messages", "bytes")
_ADVISORY: Final = "$JS.EVENT.ADVISORY."
_CHANGES: Final = ("CREATED", "UPDATED", "DELETED")
_ELECTING: Final = ("STREAM.CREATE", "STREAM.LEADER.STEPDOWN")


def probes_for_cluster(overview: Overview) -> Iterator[Probe]:
    """Yield the probes for a cluster in a given state, with those whose differences say the most at the front."""
    for stream in overview.streams:
        yield Probe(f"{API}STREAM.INFO.{stream}")
    yield Probe(f"{API}STREAM.NAMES")
    for stream, facts in overview.streams.items():
        yield from (Probe(f"{API}CONSUMER.INFO.{stream}.{consumer}") for consumer in facts.consumers)
        yield from (Probe(f"{API}CONSUMER.{listing}.{stream}") for listing in ("NAMES", "LIST"))
    yield Probe(f"{API}STREAM.LIST")
    yield Probe(f"{API}INFO")
    ignored = "consumers" if any(each.has_small_consumer for each in overview.streams.values()) else ""
    yield from (
        Probe(kind, server, ignored) for kind in (HEALTHZ, JSZ, INFO_MESSAGE) for server in overview.running_servers
    )
    yield Probe(ADVISORIES)


@final
class Viewer:
    """Takes views of one cluster after ``action``. ``roles`` renames the leaders of the groups that it concerns."""

    def __init__(self, operator: Operator, action: Action, roles: Mapping[str, Mapping[str, str]]) -> None:
        self._operator = operator
        self._action = action
        self._roles = roles
        self.leaders: dict[str, str] = {}
        """The leader of each stream that a view has named. The empty name stands for the meta group."""

    def collect_views(self, probes: Sequence[Probe], timeout: Nanos) -> dict[Probe, Json]:
        """Return the view of each probe."""
        operator = self._operator
        requests = [each for each in probes if each.subject.startswith(API)]
        conn = operator.ensure_connection(operator.up[self._action.entry % len(operator.up)])
        responses = operator.request_all(conn, [(each.subject, b"") for each in requests], timeout)
        views = {probe: self.normalize_api_response(each) for probe, each in zip(requests, responses, strict=True)}
        for probe, view in views.items():
            if isinstance(view, dict) and probe.name == "CONSUMER.LIST" and view.get("missing"):
                view["missing"] = sorted(map(str, _list_or_empty(view["missing"])))
                view.pop("consumers", None)  # nats-server lists an offline consumer without its name.
            elif isinstance(view, dict) and probe.name == "INFO" and len(operator.up) < len(operator.servers.tags):
                views[probe] = _strip_storage_usage(view)
        return {probe: views[probe] if probe in views else self._run_server_probe(probe) for probe in probes}

    def _run_server_probe(self, probe: Probe) -> Json:
        if probe.subject == ADVISORIES:
            return {"subjects": self._received_advisory_subjects()}
        if probe.subject == INFO_MESSAGE:
            return self._operator.cluster_fields_of_info(probe.server)
        status, page = self._operator.servers.page(probe.server, probe.subject)
        if probe.subject == HEALTHZ or not isinstance(page, dict):
            return {"status": status}
        leader = self._describe_leader_by_role("", get_nested_field(page, "meta_cluster", "leader"))
        meta = {"leader": leader, "cluster_size": get_nested_field(page, "meta_cluster", "cluster_size")}
        return {name: page.get(name) for name in _JSZ_FIELDS if name != probe.ignored} | {"meta_cluster": meta}

    def _received_advisory_subjects(self) -> list[str]:
        kinds = list(_CHANGES)
        if self._action.name in _ELECTING:
            kinds.append("LEADER_ELECTED")
        if self._action.name == "CONSUMER.PAUSE":  # A new leader may or may not repeat this advisory.
            kinds.append("PAUSE")
        topics = [each.removeprefix(_ADVISORY).split(".") for each in self._operator.advisories]
        # The consumers of mirrors and sources have random names.
        wanted = [each for each in topics if each[1:2] and each[1] in kinds and len(each[-1]) == 1]
        # A consumer has elections of its own only in nats-server.
        ours = [each for each in wanted if each[0] == "STREAM" or each[1] != "LEADER_ELECTED"]
        return sorted(map(".".join, ours))

    def normalize_action_reply(self, reply: Json) -> Json:
        """Return the view of the reply to an action.

        A reply may describe a group, a mirror or a source that has not settled yet. Only a standalone nats-server
        includes its domain.
        """
        view = self.normalize_api_response(reply)
        if not isinstance(view, dict):
            return view
        return {name: each for name, each in view.items() if name not in ("cluster", "mirror", "sources", "domain")}

    def normalize_api_response(self, response: Json) -> Json:
        """Return the view of a response to an API request or a publish."""
        code = get_nested_field(response, "error", "err_code")
        if is_unavailable(response):
            return UNAVAILABLE
        return self._strip_varying_fields(response) if code is None else {"error": get_nested_field(response, "error")}

    def _strip_varying_fields(self, value: Json) -> Json:
        if isinstance(value, list):
            return [self._strip_varying_fields(each) for each in value]
        if not isinstance(value, dict):
            return _COPY_CONSUMER.sub(r"\1*", value) if isinstance(value, str) else value
        view = {name: self._strip_varying_fields(each) for name, each in value.items() if name not in _VARYING}
        if isinstance(value.get("cluster"), dict):
            view["cluster"] = self._normalize_cluster_info(value)
        if _COPY_CONSUMER.match(str(value.get("name"))):  # Its consumer sequence depends on leader changes.
            view |= {name: get_nested_field(value, name, "stream_seq") for name in ("delivered", "ack_floor")}
        return view

    def _normalize_cluster_info(self, info: Mapping[str, Json]) -> Json:
        group, is_consumer = info["cluster"], "stream_name" in info
        servers, leader = group_member_names(group, self._operator), get_nested_field(group, "leader")
        if is_consumer:  # A consumer may have any of its stream's servers, and any of them may lead.
            return {"name": get_nested_field(group, "name"), "servers": len(servers), "has_leader": bool(leader)}
        view = {
            "name": get_nested_field(group, "name"),
            "leader": self._describe_leader_by_role(str(get_nested_field(info, "config", "name")), leader),
        }
        if desired := get_nested_field(group, "desired"):
            return view | {"desired": group_member_names(desired, self._operator)}
        replicas = _list_or_empty(get_nested_field(group, "replicas")) if leader else []
        up = [each for each in replicas if get_nested_field(each, "name") in self._operator.up]
        behind = [
            get_nested_field(each, "name")
            for each in up
            if get_nested_field(each, "offline") or not get_nested_field(each, "current")
        ]
        return view | {"servers": servers, "not_current": behind}

    def _describe_leader_by_role(self, stream: str, leader: Json) -> str:
        if not leader:
            return "none"
        if leader not in self._operator.up:
            return "a server that is down"
        self.leaders[stream] = str(leader)
        return self._roles.get(stream, {}).get(str(leader), "a running server")


def _strip_storage_usage(info: Mapping[str, Json]) -> Json:
    """Remove the stored bytes from an account info. nats-server counts what a server had when it went down."""
    kept = {name: each for name, each in info.items() if name not in ("memory", "storage")}
    return {name: _strip_storage_usage(each) if isinstance(each, dict) else each for name, each in kept.items()}


def _list_or_empty(value: Json) -> list[Json]:
    return value if isinstance(value, list) else []
