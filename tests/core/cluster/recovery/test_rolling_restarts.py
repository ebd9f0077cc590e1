"""Random rolling restarts under load, in which each restart waits for ``/healthz`` of the previous server."""

import json
import random
from typing import Final

import pytest

from refjs.core.cluster.groups.logs import META
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from tests.support.cluster_net import Client, ClusterNet, cluster

PATIENCE: Final[Nanos] = 60 * SECOND
"""How long a restarted server may take to become healthy."""


class RollingRestart:
    """A cluster with random streams and publishers, and a record of everything that it has acknowledged."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        choice = self.random.choice
        self.net: ClusterNet = cluster(
            size=choice([3, 3, 5]), seed=seed, compact_entries=choice([20, 10_000]), retain_entries=choice([2, 256])
        )
        self.net.jitter = choice([0, MILLISECOND, 20 * MILLISECOND])
        self.streams: dict[str, list[str]] = {}
        """The servers that hold each stream."""
        self.acked: dict[str, dict[int, bytes]] = {}
        self._clients: dict[str, Client] = {}
        self._waiting: list[tuple[Client, bytes, str, bytes]] = []
        self._published = 0

    def connect(self) -> Client:
        """Return a client of a random running server."""
        server = self.random.choice(sorted(self.net.nodes))
        if server not in self._clients or self._clients[server].closed:
            self._clients[server] = self.net.connect(server)
        return self._clients[server]

    def create_stream(self) -> None:
        """Try to create a stream. The attempt can fail while a server is down."""
        name, choice = f"S{self.random.getrandbits(32)}", self.random.choice
        replicas = choice([2, 3, 3, len(self.net.names)])
        config = {"name": name, "subjects": [name], "num_replicas": replicas, "storage": choice(["file", "memory"])}
        created = self.connect().api(f"STREAM.CREATE.{name}", config, timeout=SECOND)
        if created is not None and "error" not in created:
            info = created["cluster"]
            self.streams[name] = [info["leader"], *[each["name"] for each in info["replicas"]]]
            self.acked[name] = {}

    def publish(self, count: int) -> None:
        """Send ``count`` messages to random streams without waiting for their acknowledgements."""
        client = self.connect()
        for stream in self.random.choices(sorted(self.streams), k=count):
            self._published += 1
            payload = b"%d " % self._published + bytes(self.random.choice([0, 0, 100, 40_000]))
            self._waiting.append((client, client.ask(stream, payload), stream, payload))

    def collect_acks(self) -> None:
        """Record the acknowledgements that have arrived."""
        waiting, self._waiting = self._waiting, []
        for client, inbox, stream, payload in waiting:
            answer = client.answer(inbox)
            if answer is None:
                self._waiting.append((client, inbox, stream, payload))
            elif b'"seq"' in answer.payload and b'"error"' not in answer.payload:
                assert self.acked[stream].setdefault(json.loads(answer.payload)["seq"], payload) == payload

    def restart(self, server: str) -> None:
        """Restart a server, with or without its disk, and judge it at the first moment at which it is healthy."""
        net, choice = self.net, self.random.choice
        net.stop(server)
        if choice([True, False]):
            net.wipe_disk(server)
        net.run(50 * MILLISECOND)  # messages to the old process must not reach the new one
        if choice([True, False, False]):
            self.create_stream()
        self.publish(choice([0, 5, 80]))
        net.run(choice([10 * MILLISECOND, 300 * MILLISECOND, 3 * SECOND]))
        self.collect_acks()
        committed = {stream: max(acked, default=0) for stream, acked in self.acked.items()}
        net.start_server_with_routes(server)
        load, deadline = choice([0, 3]), net.now + PATIENCE
        while not net.run_until(lambda: net.health(server)[0] == 200, 200 * MILLISECOND):
            assert net.now < deadline, net.health(server)
            self.publish(load)
        self.assert_ready(server, committed)

    def assert_ready(self, server: str, committed: dict[str, int]) -> None:
        """Assert that a server has all its streams up to the sequences in ``committed``, and that it may vote."""
        held = [stream for stream in committed if server in self.streams[stream]]
        for stream in held:
            store = self.net.stored(server, stream)
            assert store is not None, f"{server} is healthy without {stream}"
            assert store.last_seq >= committed[stream], f"{server} is healthy although {stream} is behind"
        for name in [META, *[f"/{stream}-" for stream in held]]:
            raft = self.net.find_raft_groups(name)[server].raft
            assert (raft.fenced, server in raft.peers) == (False, True), f"{server} cannot vote in {name}"

    def assert_steady(self, seconds: int) -> None:
        """Assert that all servers become healthy, and then stay healthy after every event under load."""
        net = self.net

        def unhealthy() -> list[tuple[int, str]]:
            return [health for health in map(net.health, net.names) if health[0] != 200]

        assert net.run_until(lambda: not unhealthy(), PATIENCE), unhealthy()
        for _ in range(2 * seconds):
            self.publish(2)
            assert not net.run_until(lambda: bool(unhealthy()), SECOND // 2), unhealthy()

    def assert_nothing_lost(self) -> None:
        """Assert that every replica has every acknowledged message."""
        self.net.run(3 * SECOND)
        self.collect_acks()
        for stream, servers in self.streams.items():
            for server in servers:
                store = self.net.stored(server, stream)
                assert store is not None
                found = {seq: store.get(seq) for seq in self.acked[stream]}
                assert {seq: each and each.body for seq, each in found.items()} == self.acked[stream]
        self.net.check()


@pytest.mark.req("CLU-REC-008")
@pytest.mark.parametrize("seed", [*range(8), *[pytest.param(seed, marks=pytest.mark.slow) for seed in range(8, 300)]])
def test_a_rolling_restart_that_waits_for_healthz_loses_nothing(seed: int) -> None:
    """A server that reports 200 has everything that was committed before it started, and it stays healthy."""
    run = RollingRestart(seed)
    for _ in range(run.random.randint(1, 4)):
        run.create_stream()
    run.publish(run.random.choice([10, 100]))
    run.net.run(run.random.choice([100 * MILLISECOND, 12 * SECOND]))
    for server in run.random.sample(run.net.names, len(run.net.names)):
        run.restart(server)
    run.assert_steady(2)
    run.assert_nothing_lost()
