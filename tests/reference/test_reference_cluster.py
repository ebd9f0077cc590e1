"""Random operator actions give the same results on a cluster of cores as on the reference's ``Cluster``."""

from copy import deepcopy
from random import Random
from typing import Final

import pytest

from refjs.reference import Cluster
from refjs.reference.cluster import ClusterInfo
from tests.support.wire_cluster import Tags, WireCluster, on_cores

TAGS: Final[Tags] = {"n1": ["a"], "n2": ["a"], "n3": ["a", "b"], "n4": ["b"], "n5": ["b"]}
STREAMS: Final = ("S", "T")
Action = tuple[str, tuple[object, ...]]


def draw_action(rng: Random, model: Cluster) -> Action:
    """Return the name and the arguments of a method. Most actions suit the state, and some do not."""
    name, up = rng.choice(STREAMS), sorted(model.servers.keys() - model.down)
    down = sorted(model.servers.keys() & model.down)
    replicas, tags = rng.choice([1, 2, 3, 3, 4]), rng.choice([[], [], ["a"], ["b"], ["a", "b"]])
    stream = model.streams.get(name)
    actions: list[Action] = [("purge", (name,)), ("remove_peer", (name, rng.choice([*TAGS])))]
    actions += [("stop", (rng.choice(up),))] * 2 * (len(up) > 1)
    actions += [("start", (each,)) for each in down]
    if down and model.has_quorum(model.servers):
        actions.append(("remove_server", (rng.choice([*down, "unknown"]),)))
    if stream is None:
        return rng.choice(actions + [("add_stream", (name, replicas, tags))] * 12)
    updates = [(replicas, stream.tags), (stream.num_replicas, tags), (replicas, tags)]
    actions += [("update_stream", (name, *each)) for each in updates]
    return rng.choice([*actions, ("delete_stream", (name,)), ("remove_peer", (name, rng.choice(stream.servers)))])


def is_modelled(model: Cluster, action: Action, *, has_restarted: bool) -> bool:
    """Return whether the action leaves no change in progress, and does not depend on what a server has forgotten."""
    after = deepcopy(model)
    is_update = getattr(after, action[0])(*action[1]) is None and action[0] == "update_stream"
    if is_update and not model.has_leader(model.streams[str(action[1][0])]):
        return False
    created = [each for name, each in after.streams.items() if name not in model.streams]
    if has_restarted and any(set(each.servers) & model.down for each in created):
        return False
    for name, old in model.streams.items():
        new = after.streams.get(name, old)
        has_quorum = model.has_quorum([each for each in old.servers if each in after.servers])
        if new.servers != old.servers and (not has_quorum or set(new.servers) & model.down):
            return False
    return True


def play(seed: int, actual: WireCluster, steps: int) -> None:
    """Perform random actions on ``actual`` and on the reference, and compare every stream after each action."""
    rng, model, diary = Random(seed), Cluster(TAGS), list[Action]()
    while len(diary) < steps:
        action = draw_action(rng, model)
        if not is_modelled(model, action, has_restarted=any(each[0] == "start" for each in diary)):
            continue
        diary.append(action)
        result, before = getattr(actual, action[0])(*action[1]), deepcopy(model)
        infos = {name: actual.stream_info(name) for name in STREAMS}
        assert result == getattr(model, action[0])(*action[1]), diary
        for name, info in infos.items():  # Each stream may break ties in its own way.
            if isinstance(info, ClusterInfo) and name in model.streams:
                variant = deepcopy(before)
                variant.preferred = info.servers
                getattr(variant, action[0])(*action[1])
                model.streams[name] = variant.streams[name]
        assert infos == {name: model.stream_info(name) for name in STREAMS}, diary
        assert [actual.publish(name) for name in STREAMS] == [model.publish(name) for name in STREAMS], diary
        assert actual.stream_names() == model.stream_names(), diary


@pytest.mark.req("CLU-PLC-001", "CLU-CHG-001", "CLU-CHG-003", "CLU-CHG-005", "CLU-MET-007", "CLU-RD-002", "CLU-RD-004")
@pytest.mark.parametrize("seed", range(8))
def test_cluster_operations_match_the_reference_model(seed: int) -> None:
    """Streams are created, scaled, moved and deleted while servers stop, start and are removed."""
    play(seed, on_cores(TAGS, seed), 20)
