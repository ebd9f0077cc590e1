"""The server description that is included in system events and responses (EVT-SYS-007)."""

from typing import Final, final

from refjs.core.broker.monitoring.page_source import PageSource
from refjs.core.engine.process_info import ServerFacts
from refjs.core.types.json_members import Members
from refjs.core.types.json_text import quote

_JETSTREAM_FLAGS: Final = 7
"""The bit mask of server capabilities that is reported when JetStream is enabled.

The three capability bits stand for JetStream, binary stream snapshots, and Raft traffic in ordinary accounts.
"""

_FEATURES: Final = (
    ("js_ack_fc_v2", False),
    ("js_api_reply_v2", False),
    ("js_raft_delete_range", True),
    ("js_snapshot_sources", False),
)
"""The feature flags of the emulated nats-server release, with their default values (EVT-SYS-007)."""


@final
class ServerDescription:
    """Renders the ``server`` field of system events as JSON, with a sequence number that increases on each use."""

    def __init__(self, source: PageSource) -> None:
        self._source = source
        self._seq = 0

    def idz_json(self) -> str:
        """Return the server's name, host and ID, which form the response to an IDZ request."""
        members = Members()
        self._add_identity_fields(members)
        return members.to_json()

    def next(self) -> str:
        """Return the server description with the next sequence number."""
        self._seq += 1
        options, facts = self._source.engine.options, self._source.process.facts()
        members = Members()
        self._add_identity_fields(members)
        members.add_string_if_set("cluster", options.cluster_name)
        members.add_string_if_set("domain", options.domain)
        members.text("ver", options.profile.release)
        members.add_strings_if_set("tags", list(facts.tags))
        members.add_map_if_set("metadata", dict(facts.metadata))
        members.add_raw_json("feature_flags", feature_flags(facts))
        enabled = self._source.jetstream is not None
        members.add_bool("jetstream", value=enabled)
        members.number("flags", _JETSTREAM_FLAGS if enabled else 0)
        members.number("seq", self._seq)
        members.add_timestamp("time", self._source.engine.now)
        return members.to_json()

    def _add_identity_fields(self, members: Members) -> None:
        options = self._source.engine.options
        members.text("name", options.server_name)
        members.text("host", options.host)
        members.text("id", self._source.server_id)


def feature_flags(facts: ServerFacts) -> str:
    """Return the server's effective feature flags as JSON."""
    flags = dict(_FEATURES) | dict(facts.feature_flags)
    return "{" + ",".join([f"{quote(name)}:{'true' if flags[name] else 'false'}" for name in sorted(flags)]) + "}"
