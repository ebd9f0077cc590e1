"""A counter never continues from an older total, unless the user has accepted the loss (STR-CTR-006)."""

import json
import re
from typing import Any

import pytest

from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from tests.core.cluster.recovery.damaged_replicas import damage, start_consuming
from tests.core.cluster.recovery.filled_stream import STREAM, restart_all
from tests.support.cluster_net import Client, cluster

pytestmark = pytest.mark.req("STR-CTR-006")


def add(client: Client, subject: str, amount: int) -> Any:  # noqa: ANN401 - JSON
    answer = client.request(subject, b"", headers.build(b"", [(b"Nats-Incr", b"%d" % amount)]))
    assert answer is not None
    return json.loads(answer.payload)


@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize("compact_entries", [10, 10_000], ids=["before the checkpoint", "after the checkpoint"])
def test_total_that_no_replica_can_read_blocks_its_counter_until_the_loss_is_accepted(
    replicas: int, compact_entries: int
) -> None:
    """A consumer passes the lost total, and the refusal survives a restart of all servers."""
    net = cluster(compact_entries=compact_entries)
    client = net.connect("n1")
    config = {"name": "S", "subjects": ["s.*"], "num_replicas": replicas, "allow_msg_counter": True}
    client.api("STREAM.CREATE.S", config)
    net.run(10 * SECOND)  # A single replica writes a checkpoint after its creation.
    for subject, amount in [("s.a", 1), ("s.a", 7_777_777), *[("s.b", 1)] * 30]:
        add(client, subject, amount)
    net.run(2 * SECOND)
    for name in net.find_raft_groups(STREAM):
        damage(net, name, b'"7777778"' if compact_entries == 10 else b"7777777")
    restart_all(net)
    net.run(15 * SECOND)
    reader = start_consuming(net, "n1")
    net.run(15 * SECOND)
    assert reader.api("CONSUMER.INFO.S.C")["num_pending"] == 0
    restart_all(net)
    net.run(3 * SECOND)
    client = net.connect("n1")

    error = add(client, "s.a", 1)["error"]
    assert add(client, "s.b", 1).get("val") == ("31" if compact_entries == 10 else None)
    (seq,) = re.findall(r"delete message (\d+)", error["description"])
    assert client.api("STREAM.MSG.DELETE.S", {"seq": int(seq)})["success"]
    assert (error["err_code"], add(client, "s.a", 1)["val"]) == (10172, "2")
    net.run(SECOND)
    assert len(set(net.digests("S"))) == 1
