"""A read that the disk fails loses nothing: the operation waits, and the server reports that it does."""

import json
from contextlib import suppress
from typing import Any, Final

import pytest

from refjs.core.storage.disk import Unreadable
from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from tests.core.storage.failing_reads import ALL, COUNT, Rig

pytestmark = pytest.mark.req("STR-SEQ-004", "EVT-MON-007")
_LAYOUTS: Final = pytest.mark.parametrize(
    ("size", "replicas"), [(1, 1), (3, 1), (3, 3)], ids=["standalone", "one replica", "three replicas"]
)


def _error_of(reply: Any) -> tuple[int, str]:  # noqa: ANN401 - JSON
    return reply["error"]["err_code"], reply["error"]["description"]


@_LAYOUTS
@pytest.mark.parametrize("has_index", [True, False], ids=["body", "index page"])
def test_pull_during_an_outage_waits_and_loses_nothing(size: int, replicas: int, *, has_index: bool) -> None:
    """The health check fails during the outage, and the log has one line for its start and one for its end."""
    rig = Rig(size, replicas)
    leader = rig.servers.serving()
    rig.fail_reads(has_index=has_index)
    client = rig.pull_all()
    rig.servers.run(2500 * SECOND // 1000)
    assert client.take() == []
    status, error = rig.servers.health(leader)
    assert (status, "'$G > S' cannot be read" in error, "input/output error" in error) == (503, True, True)
    assert rig.connect().store("t", b"other")["seq"] == 2
    rig.end_outage()
    assert client.take() == ALL
    rig.check_nothing_lost()
    began, ended = rig.list_lines(leader)
    assert ("waits for the disk" in began, "no longer waits" in ended) == (True, True)


@_LAYOUTS
def test_long_outage_of_all_disks_loses_nothing(size: int, replicas: int) -> None:
    """No replica says that it lacks a message that it merely cannot read."""
    rig = Rig(size, replicas)
    rig.fail_reads()
    client = rig.pull_all()
    rig.servers.run(20 * SECOND)
    rig.end_outage()
    assert client.take() == ALL
    rig.check_nothing_lost()


@pytest.mark.parametrize("has_index", [True, False], ids=["body", "index page"])
def test_gets_and_secure_deletes_fail_during_an_outage(*, has_index: bool) -> None:
    """The client can tell the error from a missing message, and can repeat the request later."""
    rig = Rig()
    rig.fail_reads(has_index=has_index)
    client = rig.connect()
    assert _error_of(client.api("STREAM.MSG.GET.S", {"seq": 5})) == (10077, "the disk cannot read the message")
    assert _error_of(client.api("STREAM.MSG.DELETE.S", {"seq": 5})) == (10057, "the disk cannot read the message")
    for body in ({"seq": 5}, {"seq": 1, "batch": 9}, {"multi_last": ["s"]}):
        answer = client.request("$JS.API.DIRECT.GET.S", json.dumps(body).encode())
        assert answer is not None
        assert answer.headers.startswith(b"NATS/1.0 500 Message Unreadable")
    rig.end_outage()
    rig.check_nothing_lost()


def test_mirror_waits_for_an_origin_that_cannot_be_read() -> None:
    """The mirror copies every message after the outage."""
    rig = Rig()
    client = rig.connect()
    rig.fail_reads()
    client.api("STREAM.CREATE.M", {"name": "M", "mirror": {"name": "S"}}, timeout=2 * SECOND)
    rig.end_outage()
    rig.servers.run(15 * SECOND)
    assert client.api("STREAM.INFO.M")["state"]["messages"] == COUNT
    rig.check_nothing_lost()


def test_backup_during_an_outage_waits_and_omits_nothing() -> None:
    """The transfer continues at the message that could not be read."""
    rig = Rig()
    client = rig.connect()
    client.sub("backup")
    rig.fail_reads()
    assert "error" not in client.api("STREAM.SNAPSHOT.S", {"deliver_subject": "backup"})
    rig.servers.run(3 * SECOND)
    rig.end_outage()
    content = b"".join(client.take())
    assert [content.count(body) for body in ALL] == [1] * COUNT


def test_counter_refuses_an_increment_during_an_outage_and_keeps_its_total() -> None:
    """The next increment after the outage continues from the stored total."""
    increment = headers.build(b"", [(b"Nats-Incr", b"+1")])
    rig = Rig(block=increment, allow_msg_counter=True)
    client = rig.connect()
    rig.fail_reads()
    replies = [client.request("s", b"", increment)]
    rig.end_outage()
    replies.append(client.request("s", b"", increment))
    refused, stored = [json.loads(each.payload) for each in replies if each is not None]
    assert (_error_of(refused)[0], stored["val"]) == (10077, str(COUNT + 1))


@_LAYOUTS
def test_entry_that_needs_an_unreadable_index_page_is_applied_after_the_outage(size: int, replicas: int) -> None:
    """The stream is closed and opened again. The client's connection and the other streams keep working."""
    rig = Rig(size, replicas)
    client = rig.connect()
    rig.fail_reads(has_index=False)
    client.pub("s", b"new")  # This links the previous message of the subject to the new one.
    rig.servers.run(15 * SECOND)
    assert rig.servers.health(client.server)[0] == 503
    assert client.store("t", b"other")["seq"] == 2
    rig.end_outage()
    for host in rig.servers.hosts().values():
        assert [each.payload() for each in host.replica.stream.store.messages()] == [*ALL, b"new"]
    assert len(rig.list_lines(client.server)) == 2


@_LAYOUTS
@pytest.mark.parametrize("step", [pytest.param(1, marks=pytest.mark.long), 29])
def test_outage_at_any_point_of_the_start_loses_nothing(size: int, replicas: int, step: int) -> None:
    """Each stream waits for the disk, and opens without another restart."""
    rig = Rig(size, replicas)
    servers = rig.servers
    for reads in range(step - 1, 1_000, step):
        failed = sum(drive.failed_reads for drive in servers.drives.values())
        for name in servers.names:
            servers.kill(name)
            servers.drives[name].reads_left = reads
        for name in servers.names:
            with suppress(Unreadable):
                servers.start(name)
        servers.run(12 * SECOND)
        closed = {name for name, host in servers.hosts().items() if host.log.read_error}
        assert size == 1 or not closed & servers.find_raft_groups("/S-").keys(), "a closed replica takes part in Raft"
        for name in set(servers.names) - set(servers.nodes):
            servers.drives[name].reads_left = -1
            servers.start(name)
        rig.end_outage()
        rig.check_nothing_lost()
        assert not [name for drive in servers.drives.values() for name in drive.files("") if "damaged" in name]
        if failed == sum(drive.failed_reads for drive in servers.drives.values()):
            return
    pytest.fail("the start never ends")


@pytest.mark.parametrize("size", [1, 3])
def test_deleting_a_message_on_a_bad_sector_lets_the_consumer_continue(size: int) -> None:
    """The consumer receives the messages before the bad sector, and waits there."""
    rig = Rig(size)
    rig.break_sector(5)
    client = rig.pull_all()
    rig.servers.run(10 * SECOND)
    assert client.take() == ALL[:4]
    assert "message 5" in rig.servers.health(client.server)[1]
    assert rig.connect().api("STREAM.MSG.DELETE.S", {"seq": 5, "no_erase": True})["success"]
    rig.servers.run(4 * SECOND)
    assert client.take() == ALL[5:]
    assert rig.servers.health(client.server) == (200, "")


def test_replica_fetches_a_message_on_a_bad_sector_from_its_peers() -> None:
    """The consumer continues without the operator."""
    rig = Rig(3, 3)
    rig.break_sector(5)
    client = rig.pull_all()
    rig.servers.run(10 * SECOND)
    assert client.take() == ALL
    rig.check_nothing_lost()
