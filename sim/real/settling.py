"""Decides whether a real cluster has recovered, so that a run can end early."""

from collections.abc import Collection, Mapping

from sim.clients.info_responses import Placement
from sim.histories.history import History
from sim.histories.records import Completed, Invoked, Requested
from sim.real.monitoring import Jsz, StreamDetail


def has_open_requests(history: History) -> bool:
    """Return whether a publish or an API request has no outcome yet, and may therefore still change the replicas."""
    sent = {each.operation for each in history.records if isinstance(each, Invoked | Requested)}
    return bool(sent - {each.operation for each in history.of(Completed)})


def has_all_leaders_and_replicas(pages: Mapping[str, Jsz | None]) -> bool:
    """Return whether the servers agree on the leader of every group, and every stream has all its replicas."""
    if not all(pages.values()) or not _has_agreed_leader([page.meta_cluster for page in pages.values() if page]):
        return False
    for replicas in _group_replicas_by_stream(pages).values():
        consumers: dict[str, list[Placement]] = {}
        for replica in replicas:
            for consumer in replica.consumer_detail:
                consumers.setdefault(consumer.name, []).append(consumer.cluster)
        if any(each.config.num_replicas != len(replicas) for each in replicas):
            return False
        if not all(map(_has_agreed_leader, [[each.cluster for each in replicas], *consumers.values()])):
            return False
    return True


def has_converged(pages: Mapping[str, Jsz | None], consumers: Collection[str], origins: Mapping[str, str]) -> bool:
    """Return whether all replicas have equal counters, and no work is left for ``consumers`` or for a copy.

    ``origins`` maps each mirror or sourcing stream to its origin.
    """
    streams = _group_replicas_by_stream(pages)
    for name, replicas in streams.items():
        if len({(each.state.last_seq, each.state.messages) for each in replicas}) > 1:
            return False
        if any(each.state.last_seq > replicas[0].state.last_seq for each in streams.get(origins.get(name, ""), ())):
            return False
        served = [each for one in replicas for each in one.consumer_detail if f"{name}/{each.name}" in consumers]
        if any(each.num_pending or each.num_ack_pending for each in served):
            return False
        # The servers remove an acknowledged message some time after the ack, and may take until the deadline (W3).
        if served and replicas[0].config.retention != "limits" and replicas[0].state.messages:
            return False
    return has_all_leaders_and_replicas(pages)


def _has_agreed_leader(views: list[Placement]) -> bool:
    leaders = {view.leader for view in views}
    return len(leaders) == 1 and "" not in leaders


def _group_replicas_by_stream(pages: Mapping[str, Jsz | None]) -> dict[str, list[StreamDetail]]:
    streams: dict[str, list[StreamDetail]] = {}
    for page in filter(None, pages.values()):
        for name, replica in page.streams_by_name().items():
            streams.setdefault(name, []).append(replica)
    return streams
