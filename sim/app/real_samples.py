"""Finds an application's streams and consumers in the monitoring samples of real servers."""

from typing import Final

from refjs.core.types.units import MILLISECOND, SECOND
from refjs.support.known_bugs import StreamUsage
from sim.deployments.real.cluster import RealCluster
from sim.world.server import ProcessState
from sim.world.world import World

_SAMPLE_TAKES_NS: Final = 50 * MILLISECOND


def list_unserved_consumers(cluster: RealCluster) -> set[tuple[str, str]]:
    """Return the stream and the name of each consumer whose leader reports new messages, but no pull request."""
    running = (host.name for host in cluster.hosts if host.life is ProcessState.RUNNING)
    return {
        (stream.name, each.name)
        for server in running
        for stream in cluster.monitor.streams.get(server, {}).values()
        for each in stream.consumer_detail
        if each.cluster.leader == server and each.num_pending and not each.num_waiting and not each.paused
    }


def follow_streams(world: World, cluster: RealCluster, usage: StreamUsage) -> None:
    """Add the sampled streams to ``usage`` from now on, because the application may delete them before it ends."""
    add_sampled_streams(cluster, usage)
    if not cluster.monitor.is_stopped:
        world.after(SECOND, lambda: follow_streams(world, cluster, usage))


def add_current_streams(world: World, cluster: RealCluster, usage: StreamUsage) -> None:
    """Wait for a new sample and add its streams, because a short application ends between two regular samples."""
    cluster.monitor.sample_soon()
    world.run_until(world.now + _SAMPLE_TAKES_NS)
    add_sampled_streams(cluster, usage)


def add_sampled_streams(cluster: RealCluster, usage: StreamUsage) -> None:
    """Add the streams of the latest sample to ``usage``."""
    for streams in cluster.monitor.streams.values():
        for stream in streams.values():
            usage.add_stream(stream.config, [each.config for each in stream.consumer_detail])
