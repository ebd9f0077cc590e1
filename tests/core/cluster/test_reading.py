"""Reads through any server of a cluster get exactly one response."""

import json

import pytest

from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from tests.support.cluster_net import cluster


@pytest.mark.req("STR-MGET-007", "STR-DIR-013")
def test_each_read_is_answered_once() -> None:
    """Message get and direct get work through every server, and cause no API audit advisory."""
    net = cluster()
    clients = [net.connect(name) for name in net.names]
    config = {"name": "S", "subjects": ["s.>"], "num_replicas": 3, "allow_direct": True, "allow_atomic": True}
    assert "error" not in clients[0].api("STREAM.CREATE.S", config)
    assert clients[0].store("s.a", b"hello")["seq"] == 1
    clients[0].sub("$JS.EVENT.ADVISORY.API")
    net.run(SECOND)
    for client in clients:
        inbox = client.sub("reads.>")
        client.pub("$JS.API.STREAM.MSG.GET.S", b'{"last_by_subj":"s.a"}', "reads.leader")
        client.pub("$JS.API.DIRECT.GET.S", b'{"seq":1}', "reads.direct")
        net.run(SECOND)
        answers = client.take()
        client.unsub(inbox)
        assert len(answers) == 2
        assert json.loads(next(each for each in answers if each.startswith(b"{")))["message"]["seq"] == 1
        assert b"hello" in answers
    assert clients[0].take() == []


@pytest.mark.req("STR-DIR-013")
def test_direct_get_never_sees_a_partial_atomic_batch() -> None:
    """While an atomic batch is being replicated, no server returns only a part of it."""
    net = cluster()
    clients = [net.connect(name) for name in net.names]
    config = {"name": "S", "subjects": ["s.>"], "num_replicas": 3, "allow_direct": True, "allow_atomic": True}
    assert "error" not in clients[0].api("STREAM.CREATE.S", config)
    clients[0].request("$JS.API.DIRECT.GET.S", b'{"seq":1}')  # The leader gets its lease.
    for number in range(1, 6):
        pairs = [(b"Nats-Batch-Id", b"b"), (b"Nats-Batch-Sequence", b"%d" % number)]
        block = headers.build(b"", [*pairs, (b"Nats-Batch-Commit", b"1")] if number == 5 else pairs)
        clients[0].ask(f"s.{number}", b"x", block)
    asked = []
    for _ in range(200):
        asked += [(client, client.ask("$JS.API.DIRECT.GET.S", b'{"multi_last":["s.*"]}')) for client in clients]
        net.run(SECOND // 4000)
    answers = [answer for client, inbox in asked if (answer := client.answer(inbox)) is not None]
    seen = {int(headers.get(each.headers, b"Nats-Num-Pending") or -1) + 1 for each in answers}
    assert seen == {0, 5}
