"""A restarted server process serves no message that expired while it was down."""

import json
import re
import time
from contextlib import closing
from urllib.request import urlopen

import pytest

from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from refjs.testing.cluster import free_ports
from tests.e2e.conftest import KINDS
from tests.e2e.reload.reloading import Kind
from tests.support.session import Session

_COUNT = 30_000
_MAX_AGE_SECONDS = 5


@pytest.mark.req("STR-LIM-015")
@pytest.mark.long
@pytest.mark.parametrize("kind", KINDS)
def test_first_reads_after_a_restart_find_no_expired_message(kind: Kind) -> None:
    """Every kind of read, and then ``/jsz``, shows an empty stream, although it took many steps."""
    (http_port,) = free_ports(1)
    with kind("-m", str(http_port)) as server:
        with closing(Session(server.port)) as client:
            config = {"name": "S", "allow_direct": True}
            assert "error" not in client.json("$JS.API.STREAM.CREATE.S", config, 30)
            consumer = {"stream_name": "S", "config": {"durable_name": "C"}}
            assert "error" not in client.json("$JS.API.CONSUMER.CREATE.S.C", consumer, 30)
            client.send(wire.pub(b"S", b"old") * (_COUNT - 1))
            assert client.json("S", seconds=30)["seq"] == _COUNT
            client.json("$JS.API.STREAM.UPDATE.S", {**config, "max_age": _MAX_AGE_SECONDS * SECOND}, 30)
        server.stop()
        time.sleep(_MAX_AGE_SECONDS)  # The messages must expire while no server runs.
        server.start()
        last = b'{"seq":%d}' % _COUNT
        reads = {
            b"STREAM.MSG.GET.S": last,
            b"DIRECT.GET.S": last,
            b"CONSUMER.MSG.NEXT.S.C": b'{"batch":1,"no_wait":true}',
            b"STREAM.INFO.S": b"",
            b"STREAM.LIST": b"",
            b"INFO": b"",
        }
        with closing(Session(server.port, inbox=b"R")) as client:
            client.write(b"".join(wire.pub(b"$JS.API." + subject, body, b"R.1") for subject, body in reads.items()))
            responses = [each.body for each in client.take(len(reads), 30)]
            with urlopen(f"http://127.0.0.1:{http_port}/jsz", timeout=30) as page:
                assert json.load(page)["messages"] == 0

    empty = rb'NATS/1.0 404|"code":404|"messages":0,|"storage":0,'
    assert [bool(re.search(empty, each)) for each in responses] == [True] * len(reads), responses
