"""Under a release that fsyncs only periodically, no fsync of refjs makes a message durable."""

import pytest

from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND
from sim.faults import PowerFailure
from sim.plans.actions import Action, AddStream, DeleteMessages, Publish
from sim.plans.plan import Plan
from sim.scenarios.scenario import run
from sim.scenarios.whatif import whatif
from sim.whatif.impact import measure_failure_impact
from sim.world.disk import DiskBehaviour, Fate, SimDisk
from sim.world.setup import Setup
from sim.world.world import World


def count_lost(servers: int, *more: Action, snapshot_entries: int = 0) -> int:
    """Publish 40 messages between the fsync at 20 s and a power failure of all servers at 39 s."""
    setup = Setup(servers, release="2.15", sync_interval="20s", snapshot_entries=snapshot_entries)
    clients = AddStream(0, replicas=servers), Publish(21_000, "p1", 40, 100), *more
    plan = Plan(40_000, 60_000, (PowerFailure(39_000, 500, setup.server_names),), clients, setup)
    return measure_failure_impact(run(whatif(), 1, plan).history).lost or 0


def test_immediate_fsync_of_a_lazy_disk_persists_only_votes() -> None:
    """``sync_now`` covers the same files as an fsync in the background."""
    disk = SimDisk(World(1), Rng(1), disk_behaviour=DiskBehaviour(sync_every_ns=10 * SECOND))
    disk.replace("g/ballot.a", b"vote")
    disk.append("g/log", b"entry")
    disk.sync_now()
    disk.fail_power(Fate.LOST)

    assert disk.files("") == {"g/ballot.a": b"vote"}


def test_compaction_saves_no_message_from_a_power_failure() -> None:
    """A log that is compacted every ten entries loses everything since the periodic fsync."""
    assert count_lost(3, snapshot_entries=10) == 40


@pytest.mark.parametrize("servers", [1, 3])
def test_secure_delete_saves_no_message_from_a_power_failure(servers: int) -> None:
    """refjs fsyncs its whole store after it has overwritten a message. nats-server does not."""
    assert count_lost(servers, DeleteMessages(35_000, 1)) >= 39
