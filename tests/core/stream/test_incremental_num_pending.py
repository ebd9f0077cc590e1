"""A new consumer's pending count is computed incrementally, and is correct despite concurrent changes."""

from __future__ import annotations

import json
from typing import Final

import pytest

from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import MILLISECOND
from refjs.core.wire import client as wire
from refjs.testing.virtual import VirtualServer
from tests.support.virtual_api import ask, connect, received

_MANY: Final = 50_000
_SUBJECTS: Final = 10


@pytest.mark.req("CON-POS-004", "CON-POS-009")
@pytest.mark.parametrize("storage", ["memory", "file"])
@pytest.mark.long
def test_new_consumers_pending_count_is_incremental_and_exact(storage: str) -> None:
    """The response comes a few turns later. It excludes messages deleted meanwhile, and includes new ones."""
    server = VirtualServer(BrokerOptions(incremental=True), disk=MemoryDisk())
    client = connect(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "storage": storage})
    for start in range(0, _MANY, 1000):
        client.send(b"".join([wire.pub(b"s.%d" % (each % _SUBJECTS), b"x") for each in range(start, start + 1000)]))
        server.advance(MILLISECOND)
    config = {"filter_subjects": ["s.3", "s.5"], "deliver_policy": "by_start_sequence", "opt_start_seq": 1001}
    body = json.dumps({"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit", **config}})
    client.send(wire.sub(b"later", b"2") + wire.pub(b"$JS.API.CONSUMER.CREATE.S.C", body.encode(), b"later"))
    turns = 0
    while not (answers := received(client)):
        turns += 1
        if turns == 1:
            for seq in (4, 1004, 1005, _MANY - 6):  # on s.3, two are within the consumer's range and one is before it
                ask(client, "STREAM.MSG.DELETE.S", {"seq": seq})
            client.send(wire.pub(b"s.5", b"new"))
        server.advance(1)
    assert turns > 1
    assert json.loads(answers[0].payload)["num_pending"] == (_MANY - 1000) * 2 // _SUBJECTS - 2 + 1
