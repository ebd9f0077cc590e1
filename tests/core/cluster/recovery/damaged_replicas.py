"""Damages a message on several replicas, and reads the stream afterwards."""

from tests.support.cluster_net import Client, ClusterNet


def damage(net: ClusterNet, server: str, data: bytes, path: str = "") -> None:
    """Change one byte of every copy of ``data`` on a server's disk, in the files whose names contain ``path``."""
    disk = net.disks[server]
    names = [name for name in disk.list("") if path in name and data in disk.read(name)]
    assert names
    for name in names:
        disk.overwrite(name, disk.read(name).index(data) + 1, b"?")


def start_consuming(net: ClusterNet, server: str) -> Client:
    reader = net.connect(server)
    reader.sub("out")
    reader.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"name": "C", "deliver_subject": "out"}})
    return reader
