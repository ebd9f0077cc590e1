"""The ``/raftz`` page, and the meta group details that other monitoring pages include (EVT-MON-009)."""

from __future__ import annotations

from typing import Final

from refjs.broker.monitoring.page_options import PageOptions
from refjs.broker.monitoring.page_source import PageSource
from refjs.engine.cluster_state import GroupView, MemberView
from refjs.types.json_members import Members, array
from refjs.types.json_text import quote
from refjs.types.peer_id import peer_id
from refjs.types.time_text import format_duration

META: Final = "_meta_"
"""The name of the Raft group that replicates the JetStream metadata."""


def raftz(source: PageSource, given: PageOptions) -> str:
    """Return the ``/raftz`` page, which lists this server's Raft groups under the system account's name.

    Raise ``BadOptionError`` if an option is invalid.
    """
    account, wanted = given.text("acc", "account"), given.text("group")
    system = source.engine.accounts.system.name
    shown = [group for group in source.groups() if wanted in ("", group.name)]
    if not shown or account not in ("", system):
        return "{}"
    groups = [f"{quote(group.name)}:{_group(source, group)}" for group in shown]
    return f"{{{quote(system)}:{{{','.join(groups)}}}}}"


def _group(source: PageSource, group: GroupView) -> str:
    members = Members()
    members.text("id", peer_id(source.engine.options.server_name))
    members.text("state", group.state)
    members.number("size", group.size)
    members.number("quorum_needed", group.quorum)
    members.number("committed", group.committed)
    members.number("applied", group.applied)
    members.some_text("leader", _id(group.leader))
    members.some_flag("ever_had_leader", value=group.last_index > 0)
    members.number("term", group.term)
    members.some_text("voted_for", _id(group.vote))
    members.number("pterm", group.last_term)
    members.number("pindex", group.last_index)
    members.flag("system_account", value=True)
    members.text("traffic_account", source.engine.accounts.system.name)
    for queue in ("proposal", "entry", "resp", "apply"):
        members.number(f"ipq_{queue}_len", 0)
    members.some_text("write_error", group.fault)
    log = Members()
    log.number("messages", max(0, group.last_index - group.first_index + 1))
    log.number("first_seq", group.first_index)
    log.number("last_seq", group.last_index)
    members.raw("wal", log.done())
    peers = sorted([(peer_id(member.name), member) for member in group.members], key=lambda pair: pair[0])
    members.raw("peers", "{" + ",".join([f"{quote(name)}:{_peer(source, peer)}" for name, peer in peers]) + "}")
    return members.done()


def _id(server: str) -> str:
    return peer_id(server) if server else ""


def _peer(source: PageSource, peer: MemberView) -> str:
    members = Members()
    members.text("name", peer.name)
    members.flag("known", value=True)
    members.some_number("last_replicated_index", peer.match)
    if peer.heard_at:
        members.text("last_seen", format_duration(source.engine.now - peer.heard_at))
    return members.done()


def meta_of(source: PageSource) -> GroupView | None:
    """Return the meta group, or None on a standalone server."""
    return next((group for group in source.groups() if group.name == META), None)


def meta_json(source: PageSource, *, brief: bool = False) -> str:
    """Return the meta group as JSON, or an empty string on a standalone server. ``brief`` omits the replicas."""
    meta = meta_of(source)
    if meta is None:
        return ""
    members = Members()
    members.text("name", META if brief else source.engine.options.cluster_name)
    members.some_text("leader", meta.leader)
    members.some_text("peer", _id(meta.leader))
    if not brief:
        members.some_raw("replicas", replicas_json(source, meta))
    members.number("cluster_size", meta.size)
    members.number("quorum_needed", meta.quorum)
    if meta.rescued:
        members.flag("rescue", value=True)
    members.number("pending", meta.committed - meta.applied)
    members.number("pending_requests", 0)
    members.number("pending_infos", 0)
    members.raw("snapshot", f'{{"pending_entries":{max(0, meta.last_index - meta.first_index + 1)},"pending_size":0}}')
    return members.done()


def replicas_json(source: PageSource, group: GroupView) -> str:
    """Return the other members of a Raft group as a JSON array (EVT-MON-014).

    If the Raft group has no leader, the array also includes this server.
    """
    shown = group.members.copy()
    if not group.leader:
        shown.append(MemberView(source.engine.options.server_name, source.engine.now, current=True))
    shown.sort(key=lambda each: each.name)
    away = _offline(source, group)
    return array([_replica(source, each, offline=each.name in away) for each in shown]) if shown else ""


def _offline(source: PageSource, group: GroupView) -> set[str]:
    return {each.name for each in source.engine.cluster_view.members(group.name) if each.offline}


def _replica(source: PageSource, peer: MemberView, *, offline: bool) -> str:
    members = Members()
    members.text("name", peer.name)
    members.flag("current", value=peer.current and not offline)
    members.some_flag("offline", value=offline)
    members.number("active", source.engine.now - peer.heard_at if peer.heard_at else 0)
    members.text("peer", peer_id(peer.name))
    return members.done()
