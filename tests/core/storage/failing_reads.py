"""A server whose disk fails reads on command."""

from typing import Final

from refjs.core.storage.cipher import NoKeys
from refjs.core.types.units import SECOND
from tests.core.storage.model import judge
from tests.core.storage.model.servers import Servers
from tests.support.cluster_net import Client

COUNT: Final = 12
ALL: Final = [b"body %02d" % seq for seq in range(1, COUNT + 1)]


class Rig:
    """Servers with a stream ``S`` whose messages are only on disk, and a stream ``T``."""

    def __init__(self, size: int = 1, replicas: int = 1, *, block: bytes = b"", **config: object) -> None:
        options = {"sync_always": True, "capacity": -1, "compact_entries": 5}
        self.servers = servers = Servers(size, 1, NoKeys(), options)
        if size > 1:
            servers.elect()
            servers.run(2 * SECOND)
        client = servers.connect("n1")
        config |= {"name": "S", "subjects": ["s"], "num_replicas": replicas, "allow_direct": True}
        assert "error" not in client.api("STREAM.CREATE.S", config)
        assert "error" not in client.api("STREAM.CREATE.T", {"name": "T", "subjects": ["t"], "num_replicas": replicas})
        client.store("t", b"first")
        for body in ALL:
            client.request("s", b"" if block else body, block)
        client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"name": "C", "durable_name": "C"}})
        servers.run(60 * SECOND)
        for name in servers.names:
            servers.restart(name)
        servers.settle()
        servers.run(10 * SECOND)
        servers.lines.clear()

    def connect(self) -> Client:
        return self.servers.connect(self.servers.serving())

    def fail_reads(self, *, has_index: bool = True) -> None:
        """Begin an outage of all disks. ``has_index`` means that the index pages are in memory."""
        for host in self.servers.hosts().values():
            store = host.replica.stream.store
            assert store.pages is not None
            store.first()
            judge._bodies_of(store).segments._clear_caches()
            while store.pages._loaded and not has_index:
                store.pages._unload_page(store.pages._loaded.popitem()[1])
            judge._bodies_of(store).segments.flush()
        for drive in self.servers.drives.values():
            drive.reads_left = 0

    def break_sector(self, seq: int) -> None:
        """Make the record of one message unreadable for good on the leader."""
        name = self.servers.serving()
        self.servers.drives[name].bad_range = judge.places_of(self.servers, name)[seq][0]
        judge._bodies_of(self.servers.hosts()[name].replica.stream.store).segments._clear_caches()

    def end_outage(self) -> None:
        for drive in self.servers.drives.values():
            drive.reads_left = -1
        self.servers.run(4 * SECOND)
        self.servers.settle()

    def pull_all(self) -> Client:
        client = self.connect()
        client.sub("pulled")
        client.pub("$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"batch": %d}' % COUNT, "pulled")
        return client

    def list_lines(self, name: str) -> list[str]:
        return [
            line.text
            for who, line in self.servers.lines
            if who == name and line.text.startswith("JetStream stream '$G > S'")
        ]

    def check_nothing_lost(self) -> None:
        for name, host in self.servers.hosts().items():
            assert [each.payload() for each in host.replica.stream.store.messages()] == ALL
            assert self.servers.run_until(lambda name=name: self.servers.health(name) == (200, ""))  # type: ignore[misc]
        assert not [line.text for _, line in self.servers.lines if " lost" in line.text]
