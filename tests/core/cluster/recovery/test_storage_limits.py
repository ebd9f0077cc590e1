"""A follower that is over its own ``max_file_store`` or ``max_memory_store``."""

import random
from typing import Final

import pytest

from refjs.core.engine.events import LimitsChanged
from refjs.core.engine.server_quota import JetStreamBounds
from refjs.core.types.units import MILLISECOND, SECOND
from tests.support.cluster_net import Client, ClusterNet, cluster

LIMIT: Final = 200_000
NEAR: Final = LIMIT * 5 // 4
PAYLOAD: Final = bytes(10_000)
BEHIND: Final = (503, "JetStream stream '$G > S' is not current: group node unhealthy")


def start_cluster(limits: dict[str, int], storage: str = "file", **options: int) -> tuple[ClusterNet, Client]:
    """Return a cluster whose servers have ``limits``, and a client. The server ``n1`` leads the stream S."""
    net = cluster(**options)
    for name, limit in limits.items():
        net.bounds[name] = JetStreamBounds(max_memory=limit, max_storage=limit)
        net.reconnect(name)
        net.run(3 * SECOND)
    client = net.connect("n1")
    create_stream(net, client, "S", storage)
    return net, client


def create_stream(net: ClusterNet, client: Client, name: str, storage: str = "file") -> None:
    """Create a stream with three replicas, and make ``n1`` its leader."""
    client.api(f"STREAM.CREATE.{name}", {"name": name, "subjects": [name], "num_replicas": 3, "storage": storage})
    net.crown("n1", f"/{name}-")


def fill(client: Client, stream: str = "S", count: int = 100) -> None:
    """Publish ``count`` messages, each of which must be acknowledged."""
    for _ in range(count):
        assert "error" not in client.store(stream, PAYLOAD)


def size_on(net: ClusterNet, server: str, stream: str = "S") -> int:
    """Return the size of a server's replica."""
    store = net.stored(server, stream)
    return 0 if store is None else store.bytes


def assert_recovers(net: ClusterNet, client: Client) -> None:
    """Assert that all servers become healthy and store the next message."""
    assert net.run_until(lambda: all(net.health(name)[0] == 200 for name in net.names), 30 * SECOND)
    fill(client, count=1)
    net.run(2 * SECOND)
    assert len(net.digests("S")) == 3
    assert len(set(net.digests("S"))) == 1
    net.check()


@pytest.mark.req("CLU-REC-009")
@pytest.mark.parametrize("storage", ["file", "memory"])
@pytest.mark.parametrize("compact_entries", [10_000, 10], ids=["log", "snapshot"])
@pytest.mark.parametrize("remedy", ["purge", "larger limit"])
def test_a_follower_over_its_limit_waits_for_space(storage: str, compact_entries: int, remedy: str) -> None:
    """The follower stays near its limit, acknowledges only what it has, and reports 503 until it has space again."""
    net, client = start_cluster({"n3": LIMIT}, storage, compact_entries=compact_entries, retain_entries=2)
    advisories = net.connect("n2")
    advisories.sub("$JS.EVENT.ADVISORY.STREAM.QUORUM_LOST.>")
    fill(client)
    net.run(5 * SECOND)
    sent = len(net.sent)
    net.run(20 * SECOND)
    assert len(net.sent) - sent < 1000, "the leader must not resend the discarded entries in a loop"
    assert LIMIT <= size_on(net, "n3") <= NEAR
    assert [net.health(name) for name in net.names] == [(200, ""), (200, ""), BEHIND]
    groups = net.find_raft_groups("/S-")
    assert groups["n1"].raft.state.progress[groups["n3"].raft.me].match <= groups["n3"].raft.last_index
    assert (net.leader("/S-"), advisories.take()) == ("n1", [])
    assert ("n3", f"JetStream {storage} resource limits exceeded for server") in [(n, x.text) for n, x in net.lines]

    if remedy == "purge":
        assert client.api("STREAM.PURGE.S")["purged"] == 100
    else:
        bounds = JetStreamBounds(max_memory=10 * LIMIT, max_storage=10 * LIMIT)
        net.step("n3", LimitsChanged(1 << 20, 4096, 1000, 120 * SECOND, 2, bounds))
    assert_recovers(net, client)


@pytest.mark.req("CLU-REC-009")
def test_a_follower_catches_up_after_another_stream_is_deleted() -> None:
    """The limit covers all streams of a server, so deleting one stream makes room for the others."""
    net, client = start_cluster({"n3": LIMIT})
    create_stream(net, client, "T")
    fill(client, "T")
    fill(client, count=10)
    net.run(SECOND)
    assert size_on(net, "n3") + size_on(net, "n3", "T") <= NEAR
    client.api("STREAM.DELETE.T")
    assert_recovers(net, client)


@pytest.mark.req("CLU-REC-009")
def test_an_empty_follower_refuses_a_snapshot_that_does_not_fit() -> None:
    """A follower that is below its limit does not install a snapshot that would take it far beyond the limit."""
    net, client = start_cluster({"n3": LIMIT}, compact_entries=10, retain_entries=2)
    net.stop("n3")
    net.wipe_disk("n3")
    fill(client, count=200)
    client.api("STREAM.MSG.DELETE.S", {"seq": 1})  # after an erasure, the leader has no old log entries to send
    net.start_server_with_routes("n3")
    net.run(25 * SECOND)
    assert (size_on(net, "n3"), net.health("n3")) == (0, BEHIND)
    client.api("STREAM.PURGE.S", {"keep": 5})
    assert_recovers(net, client)


@pytest.mark.req("CLU-REC-009")
def test_followers_with_the_leaders_limit_stay_healthy_when_it_is_reached() -> None:
    """The leader rejects publishes first, so the followers store everything that it has accepted."""
    net, client = start_cluster(dict.fromkeys(("n1", "n2", "n3"), LIMIT))
    answers = [client.store("S", PAYLOAD) for _ in range(30)]
    assert answers[-1]["error"]["err_code"] == 10023
    assert not net.run_until(lambda: any(net.health(name)[0] != 200 for name in net.names), 6 * SECOND)


@pytest.mark.req("CLU-REC-009")
@pytest.mark.parametrize("seed", [*range(4), *[pytest.param(seed, marks=pytest.mark.slow) for seed in range(4, 200)]])
def test_a_stream_can_be_purged_although_a_majority_is_over_its_limit(seed: int) -> None:
    """With random limits, no acknowledged message is lost, and a purge makes every server healthy again."""
    choice = random.Random(seed).choice
    limits = {"n1": choice([LIMIT, 100 * LIMIT]), "n2": choice([LIMIT, 2 * LIMIT]), "n3": LIMIT}
    storage, compact_entries = choice(["file", "memory"]), choice([10, 10_000])
    net, client = start_cluster(limits, storage, seed=seed, compact_entries=compact_entries, retain_entries=2)
    inboxes = []
    for _ in range(40):
        inboxes += [client.ask("S", PAYLOAD) for _ in range(choice([1, 4]))]
        net.run(choice([5, 50]) * MILLISECOND)
    assert all(size_on(net, name) <= limits[name] * 5 // 4 + 4 * len(PAYLOAD) for name in net.names)
    answers = [client.answer(inbox) for inbox in inboxes]
    acked = len([each for each in answers if each is not None and b"error" not in each.payload])
    sizes = sorted(size_on(net, name) for name in net.names)
    assert sizes[1] >= (acked - 4) * len(PAYLOAD), "a majority must have all but the latest acknowledged messages"

    deadline = net.now + 15 * SECOND
    while "success" not in (purged := try_purge(net, client)):
        assert net.now < deadline, purged
    assert purged["purged"] >= acked
    assert_recovers(net, client)


def try_purge(net: ClusterNet, client: Client) -> dict[str, int]:
    """Purge the stream S, and return the response, or an empty dictionary if there is none."""
    net.run(SECOND)
    answer = client.api("STREAM.PURGE.S", timeout=SECOND)
    return {} if answer is None else dict(answer)
