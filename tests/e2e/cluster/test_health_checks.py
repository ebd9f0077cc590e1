"""``/healthz`` of real refjs and nats-server processes in lame duck mode and during a rolling restart."""

import asyncio
import shutil
import signal

import pytest

from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import ServerProcess
from tests.control.helpers import coroutine
from tests.e2e.cluster.health_pages import KINDS, fetch_page
from tests.support.cluster_load import connect, create_stream
from tests.support.waiting import until_async

LISTENERS = "websocket { listen: '127.0.0.1:-1', no_tls: true }\nleafnodes { listen: '127.0.0.1:-1' }"


@pytest.mark.req("EVT-MON-007")
@pytest.mark.skipif(not hasattr(signal, "SIGUSR2"), reason="lame duck mode needs SIGUSR2")
@pytest.mark.parametrize("kind", KINDS)
@coroutine
async def test_healthz_fails_in_lame_duck_mode_and_names_the_listeners(kind: type[ServerProcess]) -> None:
    """Every health check returns 500, and the error names each listener in any order."""
    with kind("-m", "-1", config=LISTENERS) as server:
        client = await connect([server.url])  # without a client, the server would exit at once
        server.send_signal(signal.SIGUSR2)
        await until_async(lambda: fetch_page(server, "healthz")[0] != 200, "lame duck mode")
        for query in ("", "js-server-only=1", "js-enabled-only=1"):
            status, body = fetch_page(server, f"healthz?{query}")
            text, _, listeners = body["error"].partition(": ")
            assert (status, body["status"], text) == (500, "error", "failed to be ready for connections after 1ms")
            assert sorted(listeners.split(", ")) == ["leafnode", "server", "websocket"]
        assert fetch_page(server, "healthz?details=1")[1]["errors"][0]["type"] == "CONNECTION"
        await client.close()
        server.kill()


@pytest.mark.req("CLU-REC-008")
@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
@coroutine
async def test_a_rolling_restart_with_empty_stores_keeps_new_streams(kind: type[ServerProcess]) -> None:
    """Each server has all messages by the time that it reports 200, although the streams are only seconds old."""
    with ClusterProcesses(kind, 3, "-m", "-1") as cluster:
        client = await connect(cluster.urls)
        for name in "ABCDEF":
            await create_stream(client, name)
            await asyncio.gather(*[client.jetstream().publish(f"{name}.x", b"x") for _ in range(200)])
        await client.close()
        for server in cluster.servers.values():
            server.stop()
            shutil.rmtree(server.store_dir)
            server.start()
            await until_async(lambda server=server: fetch_page(server, "healthz")[0] == 200, "health")  # type: ignore[misc]
            assert fetch_page(server, "jsz")[1]["messages"] == 1200
