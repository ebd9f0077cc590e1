"""Downloads a backup from a cluster, and uploads it again."""

from typing import Any, Final

from refjs.core.types.units import SECOND
from tests.support.cluster_net import Client, ClusterNet

KIB: Final = 1 << 10
CHUNK: Final = 128 * KIB


def download_backup(net: ClusterNet, client: Client) -> bytes:
    """Request a backup of stream S, and return it."""
    client.sub("to")
    client.api("STREAM.SNAPSHOT.S", {"deliver_subject": "to"})
    net.run(SECOND)
    return b"".join(client.take())


def invite(client: Client, name: str = "T", **config: object) -> str:
    """Request a restore, and return the subject to which the backup must be sent."""
    wanted = {"name": name, "subjects": [f"{name}.>"], "num_replicas": 3, **config}
    target: str = client.api(f"STREAM.RESTORE.{name}", {"config": wanted, "state": {}})["deliver_subject"]
    assert target.startswith(f"$JS.SNAPSHOT.RESTORE.{name}.")
    return target


def feed(client: Client, target: str, backup: bytes) -> None:
    """Send a backup, or a part of one."""
    for at in range(0, len(backup), CHUNK):
        answer = client.request(target, backup[at : at + CHUNK])
        assert answer is not None
        assert answer.body == b""


def upload(client: Client, target: str, backup: bytes) -> Any:  # noqa: ANN401 - JSON
    """Send a whole backup, and return the final response."""
    feed(client, target, backup)
    return client.store(target)
