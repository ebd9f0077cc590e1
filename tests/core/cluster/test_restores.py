"""Restoring a stream into a cluster works through any server, and is atomic even if servers fail."""

import json
from typing import Final

import pytest

from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND
from tests.core.cluster.backup_transfers import CHUNK, KIB, download_backup, feed, invite, upload
from tests.support.cluster_net import Client, ClusterNet, cluster
from tests.support.real_backup import BACKUP

STREAM: Final = "/T-"
NO_RESPONDERS: Final = b"NATS/1.0 503\r\n"


@pytest.fixture
def net() -> ClusterNet:
    return cluster()


@pytest.fixture
def client(net: ClusterNet) -> Client:
    return net.connect("n1")


@pytest.mark.req("STR-CFG-037", "STR-CRT-003")
@pytest.mark.parametrize(
    ("supplied", "stored"),
    [(None, None), ("2", "2"), ("99", "0"), ("x", "0"), pytest.param("9" * 5000, "0", id="long")],
)
def test_restore_keeps_a_required_level_that_the_server_has(
    client: Client, supplied: str | None, stored: str | None
) -> None:
    """An unsupported level is replaced, so that the stream stays online. The level does not affect a later create."""
    metadata = {} if supplied is None else {"_nats.req.level": supplied}
    restored = upload(client, invite(client, metadata=metadata), BACKUP)
    created = client.api("STREAM.CREATE.T", {"name": "T", "subjects": ["T.>"], "num_replicas": 3})

    assert [each["config"]["metadata"].get("_nats.req.level") for each in (restored, created)] == [stored, stored]


def large_backup(net: ClusterNet, client: Client) -> bytes:
    """Return a stream backup that needs several log entries."""
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s.>"]})
    for number in range(48):
        client.store("s.a", b"%d" % number * (32 * KIB))
    client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}})
    client.request("$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"batch":1,"no_wait":true}')
    client.take()
    backup = download_backup(net, client)
    assert len(backup) > 2 << 20
    return backup


def files(net: ClusterNet, name: str = STREAM) -> list[str]:
    """Return the files on all disks of the groups whose names contain ``name``, except departure records."""
    names = [each for disk in net.disks.values() for each in disk.list("") if name in each]
    return [each for each in names if not each.startswith("left.d/")]


@pytest.mark.req("STR-RST-003")
@pytest.mark.parametrize(("first", "then", "last"), [(1, 3, 3), (3, 3, 1)])
def test_consumer_is_restored_regardless_of_its_replica_count(
    net: ClusterNet, client: Client, first: int, then: int, last: int
) -> None:
    """Scaling an interest stream does not scale its consumers, and such a backup can still be restored."""
    config = {"name": "S", "subjects": ["s"], "retention": "interest", "num_replicas": first}
    client.api("STREAM.CREATE.S", config)
    consumer = {"durable_name": "C", "ack_policy": "explicit", "num_replicas": first}
    client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": consumer})
    client.store("s", b"x")
    client.api("STREAM.UPDATE.S", {**config, "num_replicas": then})
    net.run(2 * SECOND)
    backup = download_backup(net, client)

    restored = upload(client, invite(client, retention="interest", num_replicas=last), backup)

    assert restored["state"]["messages"] == 1
    assert client.api("CONSUMER.INFO.T.C")["num_pending"] == 1


@pytest.mark.req("STR-RST-003")
def test_a_restore_with_a_lower_limit_per_subject_trims_every_replica(net: ClusterNet, client: Client) -> None:
    """The backup takes several log entries, so the excess is spread over them."""
    backup = large_backup(net, client)
    subjects = client.api("STREAM.INFO.S")["state"]["num_subjects"]
    assert upload(client, invite(client, max_msgs_per_subject=1), backup)["state"]["messages"] == subjects < 48
    net.run(SECOND)
    net.check()


@pytest.mark.req("STR-RST-004", "STR-RST-003")
@pytest.mark.parametrize("replicas", [1, 3])
def test_a_backup_is_restored_from_any_server(net: ClusterNet, client: Client, replicas: int) -> None:
    """Through any server, the restored stream is complete, identical on its replicas and survives their restart."""
    backup = large_backup(net, client)
    before = client.api("STREAM.INFO.S")["state"]
    for server in net.names:
        name = f"T-{server}"
        asker = net.connect(server)
        created = upload(asker, invite(asker, name, num_replicas=replicas), backup)
        assert created["type"] == "io.nats.jetstream.api.v1.stream_create_response"
        assert created["state"]["messages"] == 48
    for server in net.names:
        net.restart(server)
    net.elect()
    asker = net.connect("n2")
    for server in net.names:
        name = f"T-{server}"
        net.elect(f"/{name}-")
        state = asker.api(f"STREAM.INFO.{name}")["state"]
        assert {key: state[key] for key in before} == before
        consumer = asker.api(f"CONSUMER.INFO.{name}.C")
        assert (consumer["num_ack_pending"], consumer["num_pending"]) == (1, 47)
        assert asker.store(f"{name}.a", b"x")["seq"] == 49
        net.run(2 * SECOND)
        assert len(net.digests(name)) == replicas
        assert len(set(net.digests(name))) == 1
    net.check()


@pytest.mark.req("STR-RST-004")
def test_a_restored_consumer_is_announced_as_created(net: ClusterNet, client: Client) -> None:
    """A tool that follows the advisories learns of the consumers in a backup."""
    backup = large_backup(net, client)
    watcher = net.connect("n2")
    watcher.sub("$JS.EVENT.ADVISORY.CONSUMER.CREATED.T.*")
    upload(client, invite(client), backup)
    net.run(SECOND)
    assert [json.loads(each)["consumer"] for each in watcher.take()] == ["C"]


@pytest.mark.req("STR-RST-004", "ERR-10130")
def test_stream_being_restored_only_reserves_its_name_and_subjects(net: ClusterNet, client: Client) -> None:
    """Its name and subjects are reserved, but it is not found. An update takes effect when the restore completes."""
    target = invite(client)
    other = net.connect("n2")
    for endpoint in ("STREAM.INFO.T", "STREAM.PURGE.T", "CONSUMER.NAMES.T", "STREAM.LEADER.STEPDOWN.T"):
        assert other.api(endpoint)["error"]["err_code"] == 10059
    assert other.api("STREAM.NAMES")["streams"] == ["T"]
    again = other.api("STREAM.RESTORE.T", {"config": {"name": "T", "subjects": ["t"]}, "state": {}})
    assert again["error"]["err_code"] == 10130
    assert other.api("STREAM.CREATE.T", {"name": "T", "subjects": ["t"]})["error"]["err_code"] == 10058
    assert other.api("STREAM.CREATE.U", {"name": "U", "subjects": ["T.a"]})["error"]["err_code"] == 10065
    answer = other.request("T.a", b"x")
    assert answer is not None
    assert answer.headers.startswith(NO_RESPONDERS)
    changed = {"name": "T", "subjects": ["T.>"], "num_replicas": 3, "max_msgs": 2}
    inbox = other.ask("$JS.API.STREAM.UPDATE.T", json.dumps(changed).encode())
    net.run(SECOND)
    assert upload(client, target, BACKUP)["state"]["messages"] == 2
    net.run(SECOND)
    assert other.answer(inbox) is not None


@pytest.mark.req("STR-RST-004", "CLU-PLC-002", "ERR-10062")
def test_restore_is_rejected_early_for_bad_placement_or_subjects(client: Client) -> None:
    """Missing servers and overlapping subjects are reported before any backup data is sent."""
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s.>"]})

    def refused(**config: object) -> tuple[int, str]:
        error = client.api("STREAM.RESTORE.T", {"config": {"subjects": ["t"], **config}, "state": {}})["error"]
        return error["err_code"], error["description"]

    assert refused(num_replicas=5) == (10005, "no suitable peers for placement")
    assert refused(placement={"tags": ["zz"]}) == (10005, "no suitable peers for placement, tags not matched ['zz']")
    overlap = "restore failed: error adding stream: subjects overlap with an existing stream (10065)"
    assert refused(subjects=["s.a"]) == (10062, overlap)


@pytest.mark.req("STR-RST-004", "STR-RST-002")
@pytest.mark.parametrize("fault", ["it is cut", "it does not come", "the stream is deleted"])
def test_failed_restore_leaves_no_files_and_frees_the_name(net: ClusterNet, client: Client, fault: str) -> None:
    """No server keeps any files, and the name is free by the time the client learns of the failure."""
    backup = large_backup(net, client)
    target = invite(client)
    feed(client, target, backup[:-1000])
    assert files(net)
    if fault == "it is cut":
        assert client.store(target)["error"]["err_code"] == 10062
    elif fault == "it does not come":
        net.run(6 * SECOND)
    else:
        assert client.api("STREAM.DELETE.T")["success"]
        net.run(SECOND)
        answer = client.request(target, backup[-1000:])
        assert answer is not None
        assert answer.headers.startswith(NO_RESPONDERS)
    assert client.api("STREAM.NAMES")["streams"] == ["S"]
    net.run(SECOND)
    assert files(net) == []
    assert upload(client, invite(client), backup)["state"]["messages"] == 48


@pytest.mark.req("STR-RST-004")
@pytest.mark.parametrize("replicas", [1, 3])
def test_leader_loss_during_the_upload_aborts_the_restore(net: ClusterNet, client: Client, replicas: int) -> None:
    """Further chunks get no responders, the next leader drops the stream, and a warning gives the reason."""
    backup = large_backup(net, client)
    target = invite(client, num_replicas=replicas)
    feed(client, target, backup[: len(backup) // 2])
    lost = net.leader(STREAM)
    net.kill(lost)
    net.run(2 * SECOND)
    asker = net.connect(next(name for name in net.nodes))
    net.elect()
    if replicas == 1:  # no other server has a replica
        net.start(lost)
        net.run(10 * SECOND)
    assert net.run_until(lambda: not net.find_raft_groups(STREAM))
    net.run(5 * SECOND)  # until the lost server's interest has expired
    answer = asker.request(target, backup[len(backup) // 2 :][:CHUNK])
    assert answer is not None
    assert answer.headers.startswith(NO_RESPONDERS)
    assert asker.api("STREAM.NAMES")["streams"] == ["S"]
    text = "Restore failed for stream '$G > T': the leader changed during the upload"
    assert [line.text for _, line in net.lines if line.level is Level.WARN and "Restore" in line.text] == [text]
    if replicas > 1:
        net.start(lost)
    net.run(10 * SECOND)
    assert files(net) == []
    assert upload(asker, invite(asker), backup)["state"]["messages"] == 48


@pytest.mark.req("STR-RST-004")
def test_restore_survives_the_loss_of_the_meta_leader(net: ClusterNet, client: Client) -> None:
    """The server that receives the backup needs only a quorum of the stream's own group."""
    client = net.connect(next(name for name in net.names if name != net.leader()))
    backup = large_backup(net, client)
    number, target = 0, invite(client, "T0")
    while net.leader() == net.leader(f"/T{number}-"):  # until another server leads the stream
        number += 1
        target = invite(client, f"T{number}")
    feed(client, target, backup[: 4 * CHUNK])
    net.kill(net.leader())
    assert upload(client, target, backup[4 * CHUNK :])["state"]["messages"] == 48
