"""The final state of a server includes only the messages that it can actually read."""

from refjs.core.types.units import SECOND
from sim.deployments import final_state
from sim.histories.history import History
from sim.histories.records import Observed
from sim.world.world import World
from tests.support.cluster_net import cluster


def test_replica_with_a_corrupt_message_is_recorded_as_lagging() -> None:
    """A replica that has lost a message counts as caught up only to its intact prefix, until it is repaired."""
    net = cluster(compact_entries=10)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    for number in range(1, 41):
        client.store("s", b"message %d." % number)
    net.run(2 * SECOND)
    disk = net.disks["n2"]
    for name in disk.list(""):
        at = disk.read(name).find(b"message 7.")
        if at >= 0:
            disk.overwrite(name, at, b"?")
    history = History(World(0))

    final_state.record_final_state(
        history, {name: node.broker for name, node in net.nodes.items()}, lambda _server, _group: 1
    )

    observed = {each.server: each for each in history.records if isinstance(each, Observed)}
    assert {server: each.last_seq for server, each in observed.items()} == {"n1": 40, "n2": 6, "n3": 40}
    assert [seq for seq, _ in observed["n2"].messages] == [seq for seq in range(1, 41) if seq != 7]
