"""The cluster of docs/run-the-server/clusters.md, started as documented except for the ports and the directories."""

import asyncio
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import refjs
from refjs.testing.cluster import free_ports
from tests.support.cluster_load import connect, create_stream

ROOT = Path(refjs.__file__).resolve().parents[1]


def test_documented_cluster_hosts_an_r3_stream(tmp_path: Path) -> None:
    """The documented commands start one cluster, which accepts an R3 stream through any of its ports."""
    found = re.search(
        r"```sh\n(routes=.*?)```", (ROOT / "docs" / "run-the-server" / "clusters.md").read_text(), re.DOTALL
    )
    assert found is not None
    ports = dict(zip(("4222", "4223", "4224", "6222", "6223", "6224"), free_ports(6), strict=True))
    script = re.sub(r"\b(?:4222|4223|4224|6222|6223|6224)\b", lambda port: str(ports[port[0]]), found[1])
    script = script.replace("/tmp/", f"{tmp_path}/").replace("refjs serve", f"{sys.executable} -m refjs serve")
    with (tmp_path / "log").open("wb") as log:
        shell = subprocess.Popen(
            f"{script}\nwait", shell=True, cwd=ROOT, start_new_session=True, stdout=log, stderr=log
        )
        try:
            asyncio.run(_use([f"nats://127.0.0.1:{ports[port]}" for port in ("4222", "4223", "4224")]))
        finally:
            os.killpg(shell.pid, signal.SIGTERM)
            shell.wait(20)


async def _use(urls: list[str]) -> None:
    client = await connect(urls)
    await create_stream(client)
    assert (await client.jetstream(timeout=20).publish("ORDERS.new", b"42")).seq == 1
    await client.close()
