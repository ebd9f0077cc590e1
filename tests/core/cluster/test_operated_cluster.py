"""No server crashes under any requests during leader changes, and replicas with the same applied index are equal.

A leader's proposals are still applied after it has stepped down or after their target has changed. The operations here
arrive faster than the group commits them, and the leader's messages are often dropped.
"""

import json
from random import Random
from typing import Final

import pytest

from refjs.core.cluster.routes.messages import GroupMessage, PeerMessage
from refjs.core.types.units import MILLISECOND, SECOND
from tests.support.cluster_net import LATENCY, Client, cluster

STEPS: Final = 150
PAUSES: Final = (0, 0, LATENCY // 2, LATENCY, 3 * LATENCY, 20 * LATENCY, SECOND // 4, SECOND)


class Operators:
    """Clients on all servers that operate at random on stream S, its consumers, and stream M, which sources S."""

    def __init__(self, seed: int) -> None:
        self.rng = Random(seed)
        self.net = cluster(seed=seed, haste=2, compact_entries=self.rng.choice([20, 10_000]))
        self.clients = [self.net.connect(name) for name in self.net.names]
        for client in self.clients:
            client.sub("got")
        self.clients[0].api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
        self.clients[0].api("STREAM.CREATE.M", {"name": "M", "sources": [{"name": "S"}], "num_replicas": 3})

    def anybody(self) -> Client:
        return self.rng.choice(self.clients)

    def ask(self, endpoint: str, body: object = None) -> None:
        """Send an API request without waiting for the response."""
        self.anybody().ask(f"$JS.API.{endpoint}", b"" if body is None else json.dumps(body).encode())

    def publish(self) -> None:
        client = self.anybody()
        for _ in range(self.rng.choice([1, 5, 20])):
            client.pub("s", b"x")

    def consume(self) -> None:
        """Create a consumer, or update it."""
        name, rng = self.rng.choice("ab"), self.rng
        config: dict[str, object] = {"durable_name": name, "ack_policy": rng.choice(["explicit", "all", "none"])}
        config |= {"ack_wait": rng.choice([100 * MILLISECOND, SECOND]), "max_ack_pending": rng.choice([2, 100])}
        config |= {"deliver_subject": "got"} if rng.random() < 0.3 else {}
        self.ask(f"CONSUMER.DURABLE.CREATE.S.{name}", {"stream_name": "S", "config": config})

    def pull(self) -> None:
        wish = {"batch": self.rng.choice([1, 3, 10]), "expires": self.rng.choice([SECOND // 10, 5 * SECOND])}
        subject = f"$JS.API.CONSUMER.MSG.NEXT.S.{self.rng.choice('ab')}"
        self.anybody().pub(subject, json.dumps(wish).encode(), "got")

    def settle(self) -> None:
        """Ack, nak or terminate the messages that one client has received."""
        client = self.anybody()
        messages, client.messages = [each for each in client.messages if each.reply], []
        for message in messages:
            client.pub(message.reply.decode(), self.rng.choice([b"+ACK", b"+ACK", b"-NAK", b"+TERM"]))

    def change_consumer(self) -> None:
        name, until = self.rng.choice("ab"), self.rng.choice(["2033-01-01T00:00:00Z", "2001-01-01T00:00:00Z"])
        what, body = self.rng.choice([("DELETE", None), ("PAUSE", {"pause_until": until}), ("RESET", {"seq": 0})])
        self.ask(f"CONSUMER.{what}.S.{name}", body)

    def change_copy(self) -> None:
        origin = {"name": "S", "opt_start_seq": self.rng.randrange(1, 4)}
        self.ask("STREAM.UPDATE.M", {"name": "M", "sources": [origin], "num_replicas": 3})

    def hand_over(self) -> None:
        self.ask(f"STREAM.LEADER.STEPDOWN.{self.rng.choice('SSM')}")

    def remove(self) -> None:
        if self.rng.random() < 0.5:
            self.ask("STREAM.PURGE.S", {"keep": self.rng.randrange(5)})
        else:
            self.ask("STREAM.MSG.DELETE.S", {"seq": self.rng.randrange(1, 30)})

    def silence(self) -> None:
        """Drop all Raft messages from the leader of S, or stop dropping messages."""
        silent = self.rng.choice([self.net.leader("/S-"), ""])

        def is_lost(source: str, _target: str, message: PeerMessage) -> bool:
            return source == silent and isinstance(message, GroupMessage)

        self.net.loses = is_lost

    def operate(self) -> None:
        often = [self.publish, self.pull, self.settle]
        seldom = [self.consume, self.change_consumer, self.change_copy, self.hand_over, self.remove, self.silence]
        for _ in range(STEPS):
            self.rng.choice(often + seldom)()
            self.net.run(self.rng.choice(PAUSES))
        self.net.loses = lambda _source, _target, _message: False
        self.net.run(15 * SECOND)

    def states(self, stream: str) -> dict[int, set[bytes]]:
        """Return the digests of a stream's replicas, grouped by applied index."""
        found: dict[int, set[bytes]] = {}
        for name, group in self.net.find_raft_groups(f"/{stream}-").items():
            found.setdefault(group.raft.state.applied, set()).add(self.net.nodes[name].stream_replica_digests()[stream])
        return found


@pytest.mark.req("CLU-CON-001", "CLU-CON-004", "CLU-CHG-006")
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.long
def test_replicas_stay_consistent_under_concurrent_operations(seed: int) -> None:
    """After many concurrent operations, every server is running, keeps its invariants and agrees with the others."""
    operators = Operators(seed)
    operators.operate()
    operators.net.check()
    assert [len(same) for stream in "SM" for same in operators.states(stream).values() if len(same) > 1] == []
