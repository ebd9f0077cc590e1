"""refjs avoids wrong results that nats-server has, and an imitated release keeps them."""

import json
from typing import Any

import pytest

from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.support.cluster_net import cluster
from tests.support.virtual_api import ask, connect, received


def _get_info(client: VirtualClient, stream: str) -> Any:  # noqa: ANN401 - JSON
    return ask(client, f"STREAM.INFO.{stream}")


@pytest.mark.req("STR-SEQ-003")
@pytest.mark.parametrize(("release", "left"), [("refjs", 10), ("2.15.4", 0)])
@pytest.mark.parametrize("kind", ["plain", "headers", "batch", "source"])
def test_message_larger_than_max_bytes_removes_nothing(release: str, left: int, kind: str) -> None:
    """Only the stored overhead makes the message too large."""
    server = VirtualServer(release=release)
    client = connect(server)
    ask(client, "STREAM.CREATE.O", {"name": "O"})
    config = {"name": "S", "subjects": ["S"], "allow_atomic": True, "sources": [{"name": "O"}]}
    ask(client, "STREAM.CREATE.S", config)
    ask(client, "STREAM.UPDATE.S", {**config, "max_bytes": 1000})
    batch = [(b"Nats-Batch-Id", b"b"), (b"Nats-Batch-Sequence", b"1"), (b"Nats-Batch-Commit", b"1")]
    block = headers.build(b"", batch if kind == "batch" else [(b"A", b"b")])
    client.send(wire.pub(b"S", b"") * 10 + wire.sub(b"ack", b"9"))
    if kind in ("plain", "source"):
        client.send(wire.pub(b"S" if kind == "plain" else b"O", bytes(970), b"ack"))
    else:
        client.send(wire.hpub(b"S", block, bytes(966 - len(block)), b"ack"))
    server.advance(SECOND)

    assert (b"10054" in received(client)[0].payload) == (left > 0 and kind != "source")
    assert _get_info(client, "S")["state"]["messages"] == left


@pytest.mark.req("STR-SEQ-003")
def test_message_of_exactly_max_bytes_replaces_the_others() -> None:
    """It fits into the stream."""
    client = connect(VirtualServer())
    ask(client, "STREAM.CREATE.S", {"name": "S", "max_bytes": 1000})
    client.send(wire.pub(b"S", b"") + wire.pub(b"S", bytes(969)))
    assert _get_info(client, "S")["state"].items() >= {"bytes": 1000, "first_seq": 2}.items()


@pytest.mark.req("STR-MIR-015")
@pytest.mark.parametrize(("release", "copied"), [("refjs", 1), ("2.15.4", 0)])
@pytest.mark.parametrize("limits", [{"max_ack_pending": 5}, {"inactive_threshold": SECOND}])
def test_consumer_limits_do_not_stop_a_mirror(release: str, copied: int, limits: dict[str, int]) -> None:
    """Nor does the mirror's consumer stop an update of the limits."""
    server = VirtualServer(release=release)
    client = connect(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "consumer_limits": limits})
    ask(client, "STREAM.CREATE.M", {"name": "M", "mirror": {"name": "S"}})
    client.send(wire.pub(b"S", b""))
    server.advance(SECOND)

    assert _get_info(client, "M")["state"]["messages"] == copied
    assert "error" not in ask(
        client, "STREAM.UPDATE.S", {"name": "S", "consumer_limits": {"inactive_threshold": SECOND}}
    )


@pytest.mark.req("STR-RET-005")
def test_new_leader_removes_the_messages_that_a_change_to_interest_retention_has_left() -> None:
    """They match no consumer, so nothing else would make room for new messages."""
    net = cluster()
    client, config = net.connect("n1"), {"name": "S", "subjects": ["s.*"], "num_replicas": 3, "max_msgs": 50}
    client.api("STREAM.CREATE.S", config)
    client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "filter_subject": "s.a"}})
    for number in range(31):
        client.store("s.a" if number == 15 else "s.other")
    client.api("STREAM.UPDATE.S", {**config, "retention": "interest", "discard": "new"})
    client = net.connect(net.followers("/S-")[0])
    net.kill(net.leader("/S-"))
    net.elect("/S-")
    net.run(10 * SECOND)

    assert client.api("STREAM.INFO.S")["state"].items() >= {"messages": 1, "first_seq": 16}.items()
    assert all("error" not in client.store("s.a") for _ in range(49))


@pytest.mark.req("STR-SRC-006")
@pytest.mark.parametrize("limit", [-1, 2], ids=["in flight", "refused"])
def test_lag_of_a_source_counts_every_message_that_is_not_stored(limit: int) -> None:
    """The messages have been delivered, and await their commit or a retry."""
    net = cluster()
    client = net.connect("n1")
    client.api("STREAM.CREATE.O", {"name": "O"})
    config = {"name": "S", "sources": [{"name": "O"}], "num_replicas": 3, "discard": "new", "max_msgs": limit}
    client.api("STREAM.CREATE.S", config)
    net.run(2 * SECOND)
    client = net.connect(net.leader("/S-"))
    client.send(wire.pub(b"O", b"") * 30)
    totals = []
    for _ in range(100):
        answer = client.answer(client.ask("$JS.API.STREAM.INFO.S"))
        assert answer is not None
        info = json.loads(answer.payload)
        totals.append(info["state"]["messages"] + info["sources"][0]["lag"])
        net.run(MILLISECOND // 4)

    assert set(totals[totals.index(30) :]) == {30}
    assert set(totals) <= {0, 30}


def _download(client: VirtualClient, name: str) -> tuple[Any, list[bytes]]:
    config = _get_info(client, name)["config"]
    client.send(
        wire.sub(b"to", b"7") + wire.pub(b"$JS.API.STREAM.SNAPSHOT." + name.encode(), b'{"deliver_subject":"to"}')
    )
    return config, [message.payload for message in received(client) if message.payload]


def _upload(client: VirtualClient, config: Any, chunks: list[bytes]) -> None:  # noqa: ANN401 - JSON
    target = ask(client, f"STREAM.RESTORE.{config['name']}", {"config": config, "state": {}})["deliver_subject"]
    client.send(b"".join([wire.pub(str(target).encode(), chunk, b"answer") for chunk in [*chunks, b""]]))
    client.receive()


@pytest.mark.req("STR-SRC-008")
@pytest.mark.parametrize(
    ("release", "restored", "count"),
    [("refjs", "OS", 11), ("refjs", "SO", 11), ("refjs", "O", 11), ("refjs", "S", 11), ("2.15.4", "OS", 21)],
)
def test_source_copies_no_message_of_a_restored_origin_again(release: str, restored: str, count: int) -> None:
    """An origin that is created again instead has only new messages, so they are all copied."""
    server = VirtualServer(release=release)
    client = connect(server)
    ask(client, "STREAM.CREATE.O", {"name": "O"})
    ask(client, "STREAM.CREATE.S", {"name": "S", "sources": [{"name": "O"}]})
    client.send(wire.pub(b"O", b"") * 10)
    server.advance(SECOND)
    backups = [_download(client, name) for name in restored]
    for name in restored:
        ask(client, f"STREAM.DELETE.{name}")
    for backup in backups:
        _upload(client, *backup)
    server.advance(20 * SECOND)
    server.restart()
    client = connect(server)
    client.send(wire.pub(b"O", b""))
    server.advance(20 * SECOND)
    assert _get_info(client, "S")["state"]["messages"] == count

    ask(client, "STREAM.DELETE.O")
    ask(client, "STREAM.CREATE.O", {"name": "O"})
    client.send(wire.pub(b"O", b"") * 3)
    server.advance(20 * SECOND)
    assert _get_info(client, "S")["state"]["messages"] == count + 3


@pytest.mark.req("STR-SEQ-003")
@pytest.mark.parametrize(("before", "after"), [(100, -1), (-1, 100)], ids=["raised", "lowered"])
def test_new_leader_with_old_metadata_checks_messages_against_the_updated_max_bytes(before: int, after: int) -> None:
    """The update has reached the new leader through the stream's log only."""
    net, config = cluster(), {"name": "S", "subjects": ["s"], "num_replicas": 3}
    client = net.connect(net.leader())
    client.api("STREAM.CREATE.S", config | {"max_bytes": before})
    client.store("s")
    net.crown(net.leader(), "/S-")
    lagging = net.followers()[0]
    net.loses = lambda _, target, sent: target == lagging and isinstance(sent, GroupMessage) and sent.group == META
    assert "error" not in client.api("STREAM.UPDATE.S", config | {"max_bytes": after})
    net.crown(lagging, "/S-")
    net.run(100 * MILLISECOND)

    ack = client.store("s", bytes(200))

    assert ack.get("error", {}).get("err_code") == (10054 if after > 0 else None)
    assert client.api("STREAM.INFO.S")["state"]["first_seq"] == 1
