"""The ``/raftz`` page, and the meta group details that other monitoring pages include (EVT-MON-009)."""

from typing import Final

from refjs.core.api_json.cluster_json import replicas_json
from refjs.core.broker.monitoring.page_options import PageOptions
from refjs.core.broker.monitoring.page_source import PageSource
from refjs.core.engine.cluster_state import GroupView, MemberView
from refjs.core.types.json_members import Members
from refjs.core.types.json_text import quote
from refjs.core.types.peer_id import peer_id
from refjs.core.types.records import NEVER, PeerInfo
from refjs.core.types.time_text import format_duration

META: Final = "_meta_"
"""The name of the Raft group that replicates the JetStream metadata."""


def raftz(source: PageSource, given: PageOptions) -> str:
    """Return the ``/raftz`` page, which lists this server's Raft groups of one account (EVT-MON-017).

    The default is the system account, which has the meta group.
    Raise ``BadOptionError`` if an option is invalid.
    """
    account, wanted = (
        given.get_string("acc", "account") or source.engine.accounts.system.name,
        given.get_string("group"),
    )
    named = _account_raft_groups(source, account)
    groups = [f"{quote(name)}:{_group_json(source, named[name])}" for name in sorted(named) if wanted in ("", name)]
    return f"{{{quote(account)}:{{{','.join(groups)}}}}}" if groups else "{}"


def _account_raft_groups(source: PageSource, account: str) -> dict[str, GroupView]:
    """Return an account's replicated groups by public name. A consumer is shown with the group of its stream."""
    views = {group.name: group for group in source.raft_groups()}
    if account == source.engine.accounts.system.name:
        return {META: views[META]} if META in views else {}
    streams = None if source.jetstream is None or not views else source.jetstream.streams.get(account)
    if streams is None:
        return {}
    from refjs.core.broker.monitoring.assets import LocalStream  # noqa: PLC0415 - imports the stream modules

    named: dict[str, GroupView] = {}
    for host in streams.hosts.values():
        local, view = LocalStream(source, host), views.get(host.assignment.group)
        if view is not None and local.is_replicated():
            named[local.group_name] = view
            for consumer in local.replicated_consumers():
                named[local.consumer_raft_group_name(consumer)] = view
    return named


def _group_json(source: PageSource, group: GroupView) -> str:
    members = Members()
    members.text("id", peer_id(source.engine.options.server_name))
    members.text("state", group.state)
    members.number("size", group.size)
    members.number("quorum_needed", group.quorum)
    members.number("committed", group.committed)
    members.number("applied", group.applied)
    members.add_string_if_set("leader", _peer_id_or_empty(group.leader))
    if group.leader_since:
        members.add_timestamp("leader_since", group.leader_since)
    members.add_bool_if_true("ever_had_leader", value=group.last_index > 0)
    members.number("term", group.term)
    members.add_string_if_set("voted_for", _peer_id_or_empty(group.vote))
    members.number("pterm", group.last_term)
    members.number("pindex", group.last_index)
    members.add_bool("system_account", value=True)
    members.text("traffic_account", source.engine.accounts.system.name)
    for queue in ("proposal", "entry", "resp", "apply"):
        members.number(f"ipq_{queue}_len", 0)
    members.add_string_if_set("write_error", group.fault)
    log = Members()
    log.number("messages", max(0, group.last_index - group.first_index + 1))
    log.number("bytes", group.log_bytes)
    log.number("first_seq", group.first_index)
    log.number("last_seq", group.last_index)
    members.add_raw_json("wal", log.to_json())
    peers = sorted([(peer_id(member.name), member) for member in group.members], key=lambda pair: pair[0])
    members.add_raw_json(
        "peers", "{" + ",".join([f"{quote(name)}:{_peer_json(source, peer)}" for name, peer in peers]) + "}"
    )
    return members.to_json()


def _peer_id_or_empty(server: str) -> str:
    return peer_id(server) if server else ""


def _peer_json(source: PageSource, peer: MemberView) -> str:
    members = Members()
    members.text("name", peer.name)
    members.add_bool("known", value=True)
    members.add_int_if_nonzero("last_replicated_index", peer.match)
    if peer.heard_at:
        members.text("last_seen", format_duration(source.engine.now - peer.heard_at))
    return members.to_json()


def meta_group_view(source: PageSource) -> GroupView | None:
    """Return the meta group, or None on a standalone server."""
    return next((group for group in source.raft_groups() if group.name == META), None)


def meta_group_json(source: PageSource, *, brief: bool = False) -> str:
    """Return the meta group as JSON, or an empty string on a standalone server.

    With ``brief``, only the meta leader reports the cluster's name and the replicas.
    """
    meta = meta_group_view(source)
    if meta is None:
        return ""
    brief = brief and meta.leader != source.engine.options.server_name
    members = Members()
    members.text("name", META if brief else source.engine.options.cluster_name)
    members.add_string_if_set("leader", meta.leader)
    members.add_string_if_set("peer", _peer_id_or_empty(meta.leader))
    if not brief:
        members.add_raw_json_if_set("replicas", _replicas_json(source, meta))
    members.number("cluster_size", meta.size)
    members.number("quorum_needed", meta.quorum)
    if meta.rescued:
        members.add_bool("rescue", value=True)
    members.number("pending", meta.committed - meta.applied)
    members.number("pending_requests", 0)
    members.number("pending_infos", 0)
    snapshot = Members()
    snapshot.number("pending_entries", max(0, meta.last_index - meta.first_index + 1))
    snapshot.number("pending_size", meta.log_bytes)
    snapshot.add_timestamp("last_time", meta.compacted_at or NEVER)
    members.add_raw_json("snapshot", snapshot.to_json())
    return members.to_json()


def _replicas_json(source: PageSource, group: GroupView) -> str:
    """Return the other members of a Raft group as a JSON array (EVT-MON-014).

    If the Raft group has no leader, the array also includes this server.
    """
    known = {each.name: each for each in source.engine.cluster_view.members(group.name)}
    shown: list[PeerInfo] = []
    for member in group.members:
        peer = known[member.name]
        active = source.engine.now - member.heard_at if member.heard_at else 0
        shown.append(PeerInfo(member.name, member.current and not peer.offline, peer.offline, active, peer.lag))
    if not group.leader:
        shown.append(PeerInfo(source.engine.options.server_name, current=True))
    shown.sort(key=lambda each: each.name)
    return replicas_json(shown) if shown else ""
