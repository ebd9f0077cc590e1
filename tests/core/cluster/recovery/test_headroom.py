"""A full disk in a cluster stops only the writes, and a purge frees the space on every replica."""

from typing import Final

import pytest

from refjs.control.disk import VolatileDisk
from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from sim.checkers.online.plain_files import read_raw_and_decoded_bytes
from tests.support.cluster_net import Client, ClusterNet, cluster

_CAPACITY: Final = 2 << 20
_PAYLOAD: Final = bytes(10_000)
_GROUP: Final = "/S-"


def _start(
    small: list[str], compact_entries: int = 10_000, **config: object
) -> tuple[ClusterNet, Client, dict[str, VolatileDisk]]:
    """Return a cluster in which ``n1`` leads the stream S, a client, and the disks of the ``small`` servers."""
    net, disks = cluster(compact_entries=compact_entries, retain_entries=2), {name: VolatileDisk() for name in small}
    for name, disk in disks.items():
        for file in net.disks[name].list(""):
            disk.replace(file, net.disks[name].read(file))
        disk.capacity, net.failing[name] = _CAPACITY, disk
        net.restart(name)
        net.elect()
        net.run(2 * SECOND)
    client = net.connect("n2")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3, **config})
    net.crown("n1", _GROUP)
    return net, client, disks


def _publish(client: Client, count: int) -> list[int | None]:
    """Return the error code of each publish, 0 for an acknowledgement, or None if there was no reply."""
    answers = [client.store("s", _PAYLOAD) for _ in range(count)]
    return [None if answer is None else answer.get("error", {}).get("err_code", 0) for answer in answers]


def _fill_by_program(disk: VolatileDisk) -> None:
    disk.append("other/file", bytes(disk.capacity - disk.used_bytes))


def _assert_recovers(net: ClusterNet, client: Client) -> None:
    assert net.run_until(lambda: all(net.health(name)[0] == 200 for name in net.names), 30 * SECOND)
    net.run(2 * SECOND)
    assert _publish(client, 1) == [0]
    net.run(2 * SECOND)
    assert len(net.digests("S")) == 3
    assert len(set(net.digests("S"))) == 1
    assert not [line.text for _, line in net.lines if "disabled" in line.text]
    net.check()


@pytest.mark.req("CLU-REC-011")
@pytest.mark.parametrize(("full", "remedy"), [("n1", "larger disk"), ("n3", "purge")], ids=["leader", "follower"])
def test_a_stream_continues_without_its_one_full_replica(full: str, remedy: str) -> None:
    """A full leader hands the stream over. The full server reports 503, and catches up after it has space again."""
    net, client, disks = _start([full])
    assert set(_publish(client, 250)) <= {0, 10023 if full == "n1" else 0}
    net.run(3 * SECOND)
    assert _publish(client, 100) == [0] * 100
    assert [net.health(name)[0] for name in net.names] == [503 if name == full else 200 for name in net.names]
    for name in "ABC":
        assert client.api(f"STREAM.CREATE.{name}", {"name": name})["cluster"]["leader"] != full
    if remedy == "purge":
        assert client.api("STREAM.PURGE.S", {"keep": 2})["success"]
    else:
        disks[full].capacity *= 8
    _assert_recovers(net, client)


@pytest.mark.req("CLU-REC-011")
@pytest.mark.parametrize(
    ("by", "storage", "purge"),
    [
        pytest.param("stream", "file", {}, marks=pytest.mark.slow),
        ("stream", "file", {"keep": 100}),
        ("stream", "memory", {}),
        ("program", "file", {"keep": 20}),
    ],
    ids=str,
)
def test_a_purge_frees_three_full_disks(by: str, storage: str, purge: dict[str, int]) -> None:
    """Publishes and new streams are refused, while a restarted cluster still delivers messages and takes acks."""
    net, client, disks = _start(["n1", "n2", "n3"], storage=storage)
    codes = _publish(client, 100)
    for disk in disks.values() if by == "program" else ():
        _fill_by_program(disk)
    net.run(SECOND)
    codes += _publish(client, 100)
    assert (set(codes), codes[-1]) == ({0, 10023}, 10023)
    for name in net.names:
        net.restart(name)
    net.elect(_GROUP)
    net.run(5 * SECOND)
    client = net.connect("n2")
    assert client.api("STREAM.INFO.S")["state"]["messages"] == codes.count(0)
    assert "insufficient storage" in client.api("STREAM.CREATE.T", {"name": "T"})["error"]["description"]
    client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}})
    client.ask("$JS.API.CONSUMER.MSG.NEXT.S.C", b"1000")
    assert net.run_until(lambda: len(client.messages) == codes.count(0))
    assert all(client.request(message.reply.decode()) is not None for message in client.messages)
    assert client.api("STREAM.PURGE.S", purge)["success"]
    _assert_recovers(net, client)


@pytest.mark.req("CLU-REC-011")
def test_a_full_follower_rejects_a_snapshot_from_before_the_purge() -> None:
    """The old snapshot would not fit. The leader gives it up and sends the current one."""
    net, client, _ = _start(["n3"], compact_entries=50)
    _publish(client, 600)
    net.restart("n1")
    net.restart("n2")
    net.elect(_GROUP)
    net.run(8 * SECOND)
    client = net.connect("n2")
    assert client.api("STREAM.PURGE.S", {"keep": 2})["success"]
    _assert_recovers(net, client)


@pytest.mark.req("CLU-REC-011")
def test_a_purge_gets_through_if_both_followers_are_full() -> None:
    """A publish that the followers have no room for is never acknowledged, and does not block the log."""
    net, client, disks = _start(["n2", "n3"])
    _publish(client, 100)
    for disk in disks.values():
        _fill_by_program(disk)
    net.run(SECOND)
    assert 0 not in _publish(client, 3)
    assert any((client.api("STREAM.PURGE.S") or {}).get("success") for _ in range(10))
    _assert_recovers(net, client)


def _holds(net: ClusterNet, disk: VolatileDisk, text: bytes) -> bool:
    files = read_raw_and_decoded_bytes({name: disk.read(name) for name in disk.list("") if _GROUP in name}, net.keys)
    return any(text in data for data in files.values())


@pytest.mark.req("CLU-REC-011", "STR-MDEL-001")
@pytest.mark.parametrize("restarts", [False, True], ids=["running", "restarted"])
def test_a_follower_without_room_erases_a_message_once_space_is_freed(*, restarts: bool) -> None:
    """The message shares a log entry with others, and the checkpoint after a purge leaves them in that entry."""
    net, client, disks = _start(["n3"], compression="s2")
    _publish(client, 20)
    sender = net.connect("n1")
    sender.send(b"".join([wire.pub(b"s", each) for each in [b"secret", *[b"other"] * 9]]))
    _publish(client, 20)
    _fill_by_program(disks["n3"])
    net.run(2 * SECOND)
    assert client.api("STREAM.MSG.DELETE.S", {"seq": 21})["success"]
    assert client.api("STREAM.PURGE.S", {"seq": 15})["success"]
    net.run(2 * SECOND)
    assert [name for name, line in net.lines if "stays on the disk" in line.text] == ["n3"]
    assert _holds(net, disks["n3"], b"secret")
    if restarts:
        net.kill("n3")
    disks["n3"].remove("other/file")
    if restarts:
        net.start("n3")
    net.run(3 * SECOND)
    assert not _holds(net, disks["n3"], b"secret")
    _assert_recovers(net, client)


@pytest.mark.req("CLU-REC-011")
def test_the_margin_of_a_replica_grows_with_its_checkpoint() -> None:
    """A purge on a full disk has to write checkpoints, which hold every subject."""
    net, client, _ = _start(["n1"], compact_entries=20, subjects=["s.*"])
    disk = net.nodes["n1"]._logs.disk
    before = disk.margin
    for number in range(100):
        client.store(f"s.{number:0200}", b"")
    net.run(2 * SECOND)
    assert disk.margin > before + 20_000
