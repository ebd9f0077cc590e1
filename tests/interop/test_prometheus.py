"""The Prometheus exporter gets the same metrics from refjs as from nats-server."""

import re
import socket
import subprocess
import time
import urllib.request
from contextlib import suppress
from typing import Final

import pytest

from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from tests.support.requester import Requester
from tests.support.toolchains import prometheus_exporter

pytestmark = [pytest.mark.interop, pytest.mark.peer]

PAGES: Final = (
    "-varz", "-connz_detailed", "-healthz", "-subz", "-routez", "-gatewayz", "-leafz", "-accstatz", "-accountz",
    "-jsz=all",
)  # fmt: skip
_TIMEOUT_SECONDS: Final = 60.0
_OWN: Final = re.compile(r'(server_id|server_name|value|cid|port|meta_leader)="[^"]*"')
_COUNTS: Final = re.compile(r"^(jetstream_(stream|consumer|account)_|gnatsd_varz_(in|out)_msgs|gnatsd_healthz)")
"""The metrics whose values depend only on the workload, and not on the server or the time."""


def _metrics(server: ServerProcess) -> dict[str, str]:
    """Return the exporter's metrics for a server with one stream, as values by name and labels."""
    with Requester((server.host, server.port)) as requester:
        requester.ask("STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "max_age": 3600 * 10**9})
        requester.ask("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "all"}})
        with socket.create_server(("127.0.0.1", 0)) as free:
            port: int = free.getsockname()[1]
        command = [prometheus_exporter(), "-a", "127.0.0.1", "-p", str(port), *PAGES, server.monitor_url]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as exporter:
            try:
                text = _fetch(f"http://127.0.0.1:{port}/metrics")
            finally:
                exporter.terminate()
    lines = [line.rpartition(" ") for line in text.splitlines() if line.startswith(("gnatsd_", "jetstream_"))]
    return {_OWN.sub(r"\1", name): value for name, _, value in lines if "http_req_stats" not in name}


def _fetch(url: str) -> str:
    deadline = time.monotonic() + _TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        with suppress(OSError), urllib.request.urlopen(url, timeout=_TIMEOUT_SECONDS) as answer:
            text: str = answer.read().decode()
            return text
        time.sleep(0.05)
    raise AssertionError("the exporter does not answer")


@pytest.mark.req("EVT-MON-001", "EVT-MON-002", "EVT-MON-003")
def test_exporter_reports_the_same_metrics_for_both_servers() -> None:
    """Every metric has the same name and labels, and the metrics about stored data have the same values."""
    with RealServer("-m", "-1", "-n", "S") as real, RefjsServer("-m", "-1", "-n", "S") as ours:
        theirs, mine = _metrics(real), _metrics(ours)
    assert len(theirs) > 150
    assert sorted(mine) == sorted(theirs)
    assert {name: value for name, value in mine.items() if _COUNTS.match(name)} == {
        name: value for name, value in theirs.items() if _COUNTS.match(name)
    }
