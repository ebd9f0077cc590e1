"""In a cluster of three with an encryption key, no disk contains client data in plaintext."""

import asyncio

import pytest

from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RefjsServer, ServerNotReadyError
from tests.support.cluster_load import STREAM, connect, create_stream
from tests.support.waiting import until_async


@pytest.mark.req("CFG-JS-005")
@pytest.mark.long
def test_encrypted_cluster_stores_no_plaintext() -> None:
    """No file contains a subject, header or payload. A server with another key does not start."""

    async def scenario(cluster: ClusterProcesses) -> None:
        client = await connect(cluster.urls)
        await create_stream(client)
        for number in range(20):
            text = str(number)
            await client.jetstream().publish(f"{STREAM}.hidden", b"PAYLOAD", headers={"Nats-Msg-Id": f"HEADER{text}"})
        stores = [server.store_dir for server in cluster.servers.values()]
        kept = [file for store in stores for file in store.rglob("*") if file.is_file()]
        await until_async(
            lambda: sum(file.stat().st_size for file in kept) > 3 * 20 * len("PAYLOAD"), "everything is written"
        )
        everything = b"".join(file.read_bytes() for file in kept)
        assert [secret for secret in (STREAM.encode(), b"hidden", b"PAYLOAD", b"HEADER") if secret in everything] == []
        await client.close()

    with ClusterProcesses(config="jetstream { key: k }") as cluster:
        asyncio.run(scenario(cluster))
        assert "Encryption:      ChaCha20-Poly1305" in cluster.log
        server = cluster.servers["n1"]
        server.stop()
        flags = ["--server_name", "n1", "--cluster_name", "test", "--cluster", "nats://127.0.0.1:-1"]
        other = RefjsServer(
            *flags, "--routes", cluster.routes, config="jetstream { key: other }", store_dir=server.store_dir
        )
        with (
            pytest.raises(ServerNotReadyError, match=r"Can't start JetStream: .* the configured key does not match"),
            other,
        ):
            pass
