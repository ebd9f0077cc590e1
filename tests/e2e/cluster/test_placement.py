"""Placement settings in the configuration apply to a cluster, and a reload can change them."""

import asyncio
import json
import signal
from contextlib import suppress
from typing import Any

import pytest
from nats.aio.client import Client
from nats.errors import Error

from refjs.testing.cluster import ClusterProcesses
from tests.support.cluster_load import connect
from tests.support.waiting import until_async

SPREAD = 'jetstream { unique_tag: "az:" }'


async def create(client: Client, replicas: int) -> Any:  # noqa: ANN401 - JSON
    """Create a stream as soon as the cluster can respond, and return the response."""
    config = {"name": f"R{replicas}", "subjects": [f"r.{replicas}"], "num_replicas": replicas}
    for _ in range(60):
        with suppress(Error):
            answer = await client.request(f"$JS.API.STREAM.CREATE.R{replicas}", json.dumps(config).encode(), timeout=1)
            return json.loads(answer.data)
    raise AssertionError("nobody answers")


@pytest.mark.req("CLU-PLC-001", "CLU-PLC-002", "CFG-JS-002", "CFG-RLD-002")
def test_unique_tag_placement_follows_reloaded_server_tags() -> None:
    """Servers without the unique tag host no stream. After a reload gives all the same tag, only R1 is possible."""

    async def scenario(cluster: ClusterProcesses) -> None:
        client = await connect(cluster.urls)
        refused = (await create(client, 1))["error"]
        assert refused["description"] == "no suitable peers for placement, server tag not unique"
        for server in cluster.servers.values():
            (server.home / "server.conf").write_text(f'{SPREAD}\nserver_tags: ["az:1"]')
            server.send_signal(signal.SIGHUP)
        await until_async(lambda: cluster.log.count("Reloaded: tags") == 3, "all have read it")
        answer = await create(client, 1)
        while "error" in answer:  # The other servers announce their tags periodically.
            answer = await create(client, 1)
        assert answer["cluster"]["leader"] in cluster.servers
        assert (await create(client, 2))["error"]["err_code"] == 10005
        await client.close()

    with ClusterProcesses(config=SPREAD) as cluster:
        asyncio.run(scenario(cluster))
