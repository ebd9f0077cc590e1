"""A source adds to a counter's total only after a large removal has finished (STR-LIM-015)."""

import base64
import json

import pytest

from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from tests.support.cluster_net import cluster


@pytest.mark.long
@pytest.mark.req("STR-LIM-015", "STR-CTR-004")
def test_sourced_value_is_not_added_to_a_total_that_a_purge_is_removing() -> None:
    """The purge takes several log entries, and the old total of 100 is its last message."""
    net, counter = cluster(), {"allow_msg_counter": True, "num_replicas": 3}
    client = net.connect("n1")
    client.api("STREAM.CREATE.O", {"name": "O", "subjects": ["o"], **counter})
    source = {"name": "O", "subject_transforms": [{"src": "o", "dest": "t.sum"}]}
    client.api("STREAM.CREATE.T", {"name": "T", "subjects": ["t.*", "kept"], "sources": [source], **counter})
    one, hundred = (headers.build(b"", [(b"Nats-Incr", each)]) for each in (b"+1", b"+100"))
    client.request("kept", b"", one)
    for _ in range(6000):
        client.ask("t.other", b"", one)
    client.request("t.sum", b"", hundred)
    net.run(2 * SECOND)
    client.ask("$JS.API.STREAM.PURGE.T", b'{"filter":"t.*"}')
    client.request("o", b"", one)
    net.run(2 * SECOND)
    total = client.api("STREAM.MSG.GET.T", {"last_by_subj": "t.sum"})["message"]
    assert json.loads(base64.b64decode(total["data"])) == {"val": "1"}
