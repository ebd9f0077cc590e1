"""A mirror or a source copies every new message of an origin that has started its sequences again (STR-SRC-015)."""

import base64
from typing import Final

import pytest

from refjs.core.types.units import SECOND
from tests.support.cluster_net import Client, ClusterNet, cluster

pytestmark = pytest.mark.req("STR-SRC-015")

COPIES: Final[dict[str, dict[str, object]]] = {
    "M": {"mirror": {"name": "O"}, "mirror_direct": True},
    "S": {"sources": [{"name": "O"}]},
}


def start_copying(**origin: object) -> tuple[ClusterNet, str, Client]:
    """Return a cluster with a single-replica origin and its copies, the origin's server, and a client elsewhere."""
    net = cluster()
    admin = net.connect("n1")
    server = admin.api("STREAM.CREATE.O", {"name": "O", **origin})["cluster"]["leader"]
    for name, config in COPIES.items():
        admin.api(f"STREAM.CREATE.{name}", {"name": name, "num_replicas": 3, **config})
    net.run(2 * SECOND)
    return net, server, net.connect(next(each for each in net.names if each != server))


def restart(net: ClusterNet, server: str, *, wipes: bool = False) -> None:
    net.stop(server)
    if wipes:
        net.wipe_disk(server)
    net.start_server_with_routes(server)
    net.run(3 * SECOND)


def publish(client: Client, label: bytes, count: int) -> list[bytes]:
    payloads = [b"%b%d" % (label, number) for number in range(count)]
    assert all("seq" in client.store("O", each) for each in payloads)
    return payloads


def read_payloads(client: Client, stream: str) -> list[bytes]:
    last = client.api(f"STREAM.INFO.{stream}")["state"]["last_seq"]
    answers = [client.api(f"STREAM.MSG.GET.{stream}", {"seq": seq}) for seq in range(1, last + 1)]
    return [base64.b64decode(each["message"]["data"]) for each in answers]


@pytest.mark.long
@pytest.mark.parametrize("retention", ["limits", "interest"])
@pytest.mark.parametrize("storage", ["memory", "file"], ids=["memory", "lost disk"])
def test_copies_get_every_message_of_an_origin_that_restarts_empty(storage: str, retention: str) -> None:
    """The origin refills past its old end, restarts again with fewer messages, and then the copies' leaders change."""
    net, server, client = start_copying(storage=storage, retention=retention)
    expected = publish(client, b"first", 5)
    for label, count in ((b"second", 8), (b"third", 2)):
        net.run(2 * SECOND)
        restart(net, server, wipes=storage == "file")
        net.run(15 * SECOND if retention == "interest" else 0)  # It keeps only what a consumer awaits.
        expected += publish(client, label, count)
        net.run(25 * SECOND)
    for name in COPIES:
        client.api(f"STREAM.LEADER.STEPDOWN.{name}")
    net.run(3 * SECOND)
    expected += publish(client, b"fourth", 1)
    net.run(3 * SECOND)
    assert [read_payloads(client, name) for name in COPIES] == [expected] * 2
    assert client.api("STREAM.INFO.S")["sources"][0]["lag"] == 0
    net.check()


def test_renumbered_mirror_leaves_direct_gets_to_its_origin() -> None:
    """Its sequence 1 holds another message than the origin's."""
    net, server, client = start_copying(storage="memory", allow_direct=True)
    publish(client, b"old", 1)
    net.run(SECOND)
    restart(net, server)
    publish(client, b"new", 1)
    net.run(15 * SECOND)
    assert read_payloads(client, "M") == [b"old0", b"new0"]
    answers = [client.request("$JS.API.DIRECT.GET.O", b'{"seq":1}') for _ in range(12)]
    assert {None if each is None else each.payload for each in answers} == {b"new0"}


def test_origin_that_restarts_with_its_messages_repeats_nothing() -> None:
    """The last copied message has been deleted from the origin, so only the times can tell."""
    net, server, client = start_copying()
    expected = publish(client, b"old", 3)
    net.run(SECOND)
    client.api("STREAM.MSG.DELETE.O", {"seq": 3})
    restart(net, server)
    expected += publish(client, b"new", 2)
    net.run(15 * SECOND)
    assert [read_payloads(client, name) for name in COPIES] == [expected] * 2


def recreate_origin(client: Client) -> None:
    client.api("STREAM.DELETE.O")
    client.api("STREAM.CREATE.O", {"name": "O"})


@pytest.mark.req("STR-SRC-008")
@pytest.mark.parametrize("count", [2, 5], ids=["fewer messages", "more messages"])
def test_copies_get_every_message_of_a_recreated_origin(count: int) -> None:
    """The new origin uses the sequences that the mirror already has."""
    net, _, client = start_copying()
    expected = publish(client, b"old", 3)
    net.run(SECOND)
    recreate_origin(client)
    expected += publish(client, b"new", count)
    net.run(12 * SECOND)
    assert [read_payloads(client, name) for name in COPIES] == [expected] * 2


@pytest.mark.req("STR-SRC-008", "STR-MIR-014")
def test_mirror_that_has_only_skipped_sequences_gets_every_message_of_a_recreated_origin() -> None:
    """The mirror has copied nothing, but its last sequence is that of the purged origin. Its leader changes too."""
    net, _, client = start_copying()
    publish(client, b"old", 3)
    client.api("STREAM.PURGE.O")
    client.api("STREAM.CREATE.LATE", {"name": "LATE", "num_replicas": 3, "mirror": {"name": "O"}})
    net.run(2 * SECOND)
    recreate_origin(client)
    publish(client, b"new", 2)
    client.api("STREAM.LEADER.STEPDOWN.LATE")
    net.run(3 * SECOND)
    state = client.api("STREAM.INFO.LATE")["state"]
    assert (state["messages"], state["first_seq"], state["last_seq"]) == (2, 4, 5)
    net.check()
