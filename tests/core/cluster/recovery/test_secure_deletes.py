"""A secure delete removes every copy of its message, and harms no other message (docs/decisions/0034)."""

import json

import pytest

from refjs.core.storage import segment_names
from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from tests.core.cluster.recovery.filled_stream import (
    assert_whole,
    body,
    burst,
    replica_on,
    restart_all,
    stored,
    stream,
)
from tests.support.cluster_net import Client, cluster
from tests.support.crash_images import bodies_in


def erase(client: Client, seq: int) -> None:
    assert client.api("STREAM.MSG.DELETE.S", {"seq": seq})["success"]


@pytest.mark.req("STR-MDEL-001")
def test_erasing_from_a_burst_after_an_empty_message_keeps_the_other_messages() -> None:
    """Version 0.3.0 destroyed the messages 3 and 5 on all replicas."""
    net = cluster()
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    burst(client, 1, 6)
    erase(client, 6)
    assert [client.store("s", data)["seq"] for data in (b"", body(8))] == [7, 8]
    erase(client, 4)
    restart_all(net)
    for name in net.names:
        assert bodies_in(replica_on(net, name)) == {7: b"", **{seq: body(seq) for seq in (1, 2, 3, 5, 8)}}


@pytest.mark.req("STR-MDEL-001", "STR-DUP-001", "STR-EXP-006")
def test_an_erased_message_id_is_in_no_file_but_is_still_recognised() -> None:
    """The stream keeps a hash of the ID, and the log entry of a retry is erased too."""
    net, client = stream()
    burst(client, 1, 30)
    assert [client.store("s", b"secret", "secret-id")["seq"] for _ in range(2)] == [31, 31]
    erase(client, 31)
    restart_all(net)
    assert not [name for name in net.names if b"secret" in stored(net, name)]
    client = net.connect("n1")
    assert client.store("s", b"", "secret-id") == {"stream": "S", "seq": 31, "duplicate": True}
    answer = client.request("s", b"", headers.build(b"", [(b"Nats-Expected-Last-Msg-Id", b"secret-id")]))
    assert answer is not None
    assert json.loads(answer.payload)["seq"] == 32


@pytest.mark.req("STR-MDEL-001")
def test_many_secure_deletes_leave_few_files_and_reuse_segment_numbers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Small segments are merged, and the numbers wrap around those that are still in use."""
    monkeypatch.setattr(segment_names, "NUMBER_MAX", 23)
    net, client = stream()
    for seq in range(1, 120, 2):
        burst(client, seq, seq + 1)
        erase(client, seq)
    net.run(2 * SECOND)
    segments = [name for name in net.disks["n1"].list("") if name.endswith(".seg")]
    assert len(segments) <= 8
    assert max(segments) > segments[0].rpartition("/")[0] + "/00000100.seg"
    restart_all(net)
    assert_whole(net, set(range(2, 121, 2)))
