"""JSON for the ``cluster`` field of stream and consumer infos, and for the replica lists in advisories."""

from refjs.core.api_json.config_json import placement_json
from refjs.core.types.json_members import Members, json_array
from refjs.core.types.peer_id import peer_id
from refjs.core.types.records import DesiredInfo, GroupInfo, PeerInfo


def cluster_info_json(group: GroupInfo, *, shows_accounts: bool = True) -> str:
    """Encode the leader and replicas of a stream or consumer as JSON (CLU-INF-001)."""
    members = Members()
    members.add_string_if_set("name", group.cluster)
    members.add_string_if_set("raft_group", group.group)
    members.add_string_if_set("leader", group.leader)
    if shows_accounts:
        if group.leader_since:
            members.add_timestamp("leader_since", group.leader_since)
        members.add_bool_if_true("system_account", value=bool(group.traffic_account))
        members.add_string_if_set("traffic_account", group.traffic_account)
    if group.replicas:
        members.add_raw_json("replicas", replicas_json(group.replicas))
    if group.desired is not None:
        members.add_raw_json("desired", _desired_placement_json(group.desired, group.cluster))
    return members.to_json()


def replicas_json(replicas: list[PeerInfo]) -> str:
    """Encode the replicas of a Raft group as a JSON array (EVT-ADV-018)."""
    return json_array([_peer_json(each) for each in replicas])


def _peer_json(peer: PeerInfo) -> str:
    members = Members()
    members.text("name", peer.name)
    members.add_bool("current", value=peer.current)
    members.add_bool_if_true("offline", value=peer.offline)
    members.number("active", peer.active)
    members.add_int_if_nonzero("lag", peer.lag)
    members.text("peer", peer_id(peer.name))
    return members.to_json()


def _desired_placement_json(desired: DesiredInfo, cluster: str) -> str:
    members = Members()
    members.add_timestamp("created", desired.created)
    members.add_string_if_set("name", cluster)
    named = []
    for peer in desired.peers:
        each = Members()
        each.text("name", peer)
        each.text("peer", peer_id(peer))
        named.append(each.to_json())
    members.add_raw_json("replicas", json_array(named))
    if desired.origin_replicas:
        origin = Members()
        origin.number("replicas", desired.origin_replicas)
        if desired.origin_placement is not None:
            origin.add_raw_json("placement", placement_json(desired.origin_placement))
        members.add_raw_json("origin", origin.to_json())
    if desired.stage:
        status = Members()
        status.text("description", desired.description)
        status.text("type", desired.stage)
        members.add_raw_json("status", status.to_json())
    return members.to_json()
