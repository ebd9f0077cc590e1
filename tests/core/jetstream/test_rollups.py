"""The effect of a rollup on consumers."""

import pytest

from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.testing.virtual import VirtualServer
from tests.support.virtual_api import ask, connect, received


@pytest.mark.req("CON-PRG-004", "STR-ROL-005", "STR-BAT-012")
@pytest.mark.parametrize("batch", [False, True], ids=["alone", "batch"])
@pytest.mark.parametrize(("subject", "scope"), [(b"r.a", b"sub"), (b"r.a", b"all"), (b"r.unwanted", b"all")])
def test_rollup_clears_pending_acks_without_an_advisory(subject: bytes, scope: bytes, *, batch: bool) -> None:
    """A pending message that a rollup replaces is no longer pending, and no advisory reports its deletion."""
    client = connect(VirtualServer())
    stream = {"name": "R", "subjects": ["r.>"], "storage": "memory", "retention": "interest"}
    ask(client, "STREAM.CREATE.R", {**stream, "allow_rollup_hdrs": True, "allow_atomic": True})
    config = {"name": "C", "durable_name": "C", "ack_policy": "explicit", "filter_subject": "r.a"}
    ask(client, "CONSUMER.CREATE.R.C", {"stream_name": "R", "config": config})
    client.send(wire.pub(b"r.a", b"1") + wire.pub(b"r.a", b"2"))
    client.send(wire.sub(b"in", b"2") + wire.pub(b"$JS.API.CONSUMER.MSG.NEXT.R.C", b"2", b"in"))
    assert len(received(client)) == 2
    client.send(wire.sub(b"$JS.EVENT.ADVISORY.CONSUMER.>", b"3"))
    opening = [(b"Nats-Batch-Id", b"b"), (b"Nats-Batch-Sequence", b"1"), (b"Nats-Batch-Commit", b"1")]
    client.send(wire.hpub(subject, headers.build(b"", [*opening[: 3 * batch], (b"Nats-Rollup", scope)]), b"3"))
    assert received(client) == []
    assert ask(client, "CONSUMER.INFO.R.C")["num_ack_pending"] == 0
