"""The failures that ``refjs sim whatif`` asks about, and the plan that simulates each of them."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final, final

from msgspec.structs import replace

from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND
from refjs.support.release_names import REFJS
from sim.faults import Fault, Kill, LameDuck, LostDisk, Partition, Pause, PowerFailure
from sim.plans.actions import Action, AddConsumer, AddStream, Crash, Publish, Work
from sim.plans.fsync_times import find_next_fsync_of_refjs, spread_over_interval
from sim.plans.plan import Plan
from sim.whatif.settings import Consumer, Layout, Load, Server, Settings
from sim.whatif.site_setup import HOLDER_TAG, draw_holders, list_failing_places, place_servers
from sim.world.setup import Setup

OLD_MESSAGE: Final = "old"
"""The client that publishes one message long before the failure. That message stands for the stream's older content."""
START_MS: Final = 20_000
"""The time by which the cluster has normally elected its leaders and created the stream."""
_PUBLISHERS: Final = 3
_WORKERS_MAX: Final = 20
_BUSY_MS: Final = 800
"""The milliseconds per second that a worker may be busy before another worker is added."""
_QUORUM_CHECK_MS: Final = 10_000
"""A leader checks at this interval whether it still has a majority, so the seeds spread a failure over that time."""
_BEFORE_MS: Final = 3_000
_AFTER_MS: Final = 3_000
"""How long the publishers continue after the failure has ended, in addition to the time for which they stalled."""
_ELECTION_MS: Final = 10_000
_RECOVERY_MS: Final = 25_000
_LAG_MS: Final = 20_000
_REBOOT_MS: Final = 2_000
_GRACE_MS: Final = 2_000
_RESTART_MS: Final = 5_000
_ROLLING_MS: Final = 9_000
_FOREVER_MS: Final = 24 * 3_600_000


@final
@dataclass(frozen=True, slots=True)
class Failure:
    """One kind of failure. ``faults`` takes the start time, the length of an outage and the servers' names."""

    name: str
    description: str
    faults: Callable[[int, int, tuple[str, ...]], tuple[Fault, ...]]
    stall_rule: str
    """The rule that explains a stall if the stream has ``replicas_needed`` replicas."""
    replicas_needed: int = 3
    """The number of replicas that keeps the stream available, or 0 if no number does."""
    replicas_min: int = 1
    servers_min: int = 1
    cuts_power: bool = False
    site: str = ""
    """The zone or region that fails."""

    def applies_to(self, settings: Settings) -> bool:
        """Return whether the failure can happen to a stream with these settings."""
        return settings.num_replicas >= self.replicas_min and settings.servers >= self.servers_min


def _build_lagging_faults(at: int, _down: int, _servers: tuple[str, ...]) -> tuple[Fault, ...]:
    """Pause the third server for the election, which it would otherwise win in nine runs of ten.

    While there is no leader, the target ``leader`` is the first server that is up.
    """
    back = at + _LAG_MS
    return Kill(at, _LAG_MS), PowerFailure(back - 2, _REBOOT_MS), Pause(back - 1, _REBOOT_MS + _ELECTION_MS)


def _build_rolling_restart_faults(at: int, _down: int, servers: tuple[str, ...]) -> tuple[Fault, ...]:
    return tuple(LameDuck(at + n * _ROLLING_MS, _RESTART_MS, name, _GRACE_MS) for n, name in enumerate(servers))


_ELECTION: Final = "No setting shortens an election, which starts after 4 to 9 s without a heartbeat."
_OUTAGE: Final = "No setting shortens the stall while all servers are down. An election follows the outage."
_HANDOVER: Final = "A server in lame duck mode transfers its leadership, so clients only have to reconnect and retry."
_SITE: Final = (
    "A stream stalls for the whole outage of a site that has half or more of its replicas. Otherwise, it stalls for an "
    "election if its leader was there."
)
FAILURES: Final = {
    failure.name: failure
    for failure in (
        Failure("kill", "the leader's process is killed", lambda at, down, _: (Kill(at, down),), _ELECTION),
        Failure(
            "machine_loss",
            "the leader's machine vanishes for good, without a TCP reset",
            lambda at, _down, _: (LostDisk(at, _FOREVER_MS),),
            _ELECTION,
        ),
        Failure(
            "pause",
            "the leader's process is paused",
            lambda at, down, _: (Pause(at, down),),
            _ELECTION,
        ),
        Failure(
            "partition",
            "the leader is cut off from the other servers",
            lambda at, down, _: (Partition(at, down),),
            "An election starts after 4 to 9 s. A client that retries on the old leader gets errors instead of "
            "timeouts, and stalls until the partition heals unless it changes servers.",
            servers_min=2,
        ),
        Failure(
            "two_servers",
            "the leader is killed, and so is its successor 10 s later",
            lambda at, down, _: (Kill(at, _ELECTION_MS + down), Kill(at + _ELECTION_MS, down)),
            _ELECTION,
            replicas_needed=5,
            replicas_min=3,
        ),
        Failure(
            "kill_all",
            "all processes are killed at once",
            lambda at, down, servers: tuple(Kill(at, down, name) for name in servers),
            _OUTAGE,
            replicas_needed=0,
            servers_min=2,
        ),
        Failure(
            "power_one",
            "the leader loses power",
            lambda at, down, _: (PowerFailure(at, down),),
            _ELECTION,
            cuts_power=True,
        ),
        Failure(
            "power_lagging",
            "the leader loses power for 2 s, just as a replica returns from 20 s of downtime, and the two vote first",
            _build_lagging_faults,
            _ELECTION,
            replicas_min=3,
            cuts_power=True,
        ),
        Failure(
            "power_all",
            "all servers lose power at once",
            lambda at, down, servers: (PowerFailure(at, down, servers),),
            _OUTAGE,
            replicas_needed=0,
            servers_min=2,
            cuts_power=True,
        ),
        Failure(
            "lost_disk",
            "the leader fails and returns with an empty disk",
            lambda at, down, _: (LostDisk(at, down),),
            _ELECTION,
        ),
        Failure(
            "rolling_restart",
            "the servers restart one by one through lame duck mode, each down for 3 s",
            _build_rolling_restart_faults,
            _HANDOVER,
        ),
        Failure(
            "worker_crash",
            "a consumer's worker crashes and restarts",
            lambda _at, _down, _: (),
            "Publishers do not wait for consumers.",
            replicas_needed=0,
        ),
    )
}
"""The failures of every deployment by name, in the order of the report."""


def list_failures(layout: Layout) -> dict[str, Failure]:
    """Return ``FAILURES``, followed by the loss of each zone and region."""
    sites = (_build_site_failures(name, words) for name, words in list_failing_places(layout).items())
    return FAILURES | {failure.name: failure for pair in sites for failure in pair}


def _build_site_failures(site: str, words: str) -> tuple[Failure, Failure]:
    common = partial(Failure, stall_rule=_SITE, replicas_needed=0, site=site)
    return (
        common(
            f"power_{site}",
            f"{words} loses power",
            lambda at, down, _: (PowerFailure(at, down, (site,)),),
            cuts_power=True,
        ),
        common(f"partition_{site}", f"{words} is cut off", lambda at, down, _: (Partition(at, down, (site,)),)),
    )


def build_failure_plan(
    failure: Failure, settings: Settings, load: Load, server: Server, seed: int, *, start_ms: int = START_MS
) -> Plan:
    """Return the plan in which ``failure`` strikes once, no earlier than ``start_ms``."""
    rng = Rng(seed)
    interval = f"{settings.sync_interval // MILLISECOND}ms" if settings.sync_interval else "always"
    setup = Setup(settings.servers, release=server.release, sync_interval=interval)
    if server.release != REFJS:
        config = json.loads(settings.server_config)
        setup = replace(setup, real=True, checkout=server.checkout, config=config, written_back_ms=start_ms)
    elif settings.servers > 1:  # Its Raft logs have no lazy fsync.
        setup = replace(setup, routes_end=True, sync_interval="")
    if failure.site and not settings.layout.holders:
        settings = replace(settings, layout=draw_holders(settings.layout, settings.num_replicas, failure.site, seed))
    setup = place_servers(setup, settings.layout)
    at = start_ms + rng.below(_QUORUM_CHECK_MS)
    begin = at - _BEFORE_MS
    if failure.cuts_power and setup.sync_interval_ns:
        synced, at = _choose_fsync_window(settings.sync_interval // MILLISECOND, start_ms, seed, is_real=setup.real)
        hits_every_copy = settings.num_replicas == 1 or not failure.replicas_needed
        begin = (synced if hits_every_copy else at) - _BEFORE_MS
    faults = failure.faults(at, load.down_ms, setup.server_names)
    ends = [fault.at_ms + fault.lasting_ms for fault in faults if fault.lasting_ms < _FOREVER_MS]
    over = max(ends, default=at + (_ELECTION_MS if faults else _RESTART_MS))
    clients = _build_workload(settings, load, rng, begin, over + _AFTER_MS)
    if not faults:
        clients += tuple(Crash(at, f"c{n}-1", _RESTART_MS) for n in range(1, len(settings.consumers) + 1))
    waits = (each.ack_wait // MILLISECOND for each in settings.consumers if each.ack_policy != "none")
    end = over + max(_RECOVERY_MS, _ELECTION_MS + max(waits, default=0) + _AFTER_MS)
    return Plan(over + 1 if len(ends) == len(faults) else end - 1, end, faults, clients, setup, "whatif", seed)


def _choose_fsync_window(interval_ms: int, start_ms: int, seed: int, *, is_real: bool) -> tuple[int, int]:
    """Return the earliest time that the last fsync before the failure can have, and the time of the failure.

    Successive seeds divide the interval evenly. Seed 0 comes just before the earliest time of the next fsync, which on
    nats-server is one and a half intervals after the start.
    """
    share = spread_over_interval(interval_ms, seed)
    if not is_real:
        synced = find_next_fsync_of_refjs(start_ms, interval_ms)
        return synced, synced + interval_ms - 1 - share
    earliest = start_ms + _BEFORE_MS + interval_ms
    at = earliest + (interval_ms // 2 - share - earliest) % interval_ms
    return at - interval_ms, at


def _build_workload(settings: Settings, load: Load, rng: Rng, begin_ms: int, end_ms: int) -> tuple[Action, ...]:
    """Return the actions that create the stream and its consumers, and that use them between the two times."""
    config: dict[str, object] = {"storage": settings.storage, "duplicate_window": settings.duplicate_window}
    if settings.layout.holders:
        config["placement"] = {"tags": [HOLDER_TAG]}
    every_ms = 1_000 * _PUBLISHERS // load.rate
    count = (end_ms - begin_ms) // every_ms
    actions: list[Action] = [AddStream(0, replicas=settings.num_replicas, config=config)]
    # A client's first server depends on the order in which the clients start.
    starts = [begin_ms + number * every_ms // _PUBLISHERS for number in range(_PUBLISHERS)]
    actions += [Publish(start, f"p{number}", count, every_ms) for number, start in enumerate(starts, 1)]
    actions.append(Publish(0, OLD_MESSAGE, 1))
    workers = min(_WORKERS_MAX, load.rate * load.work_ms // _BUSY_MS + 1)
    for number, consumer in enumerate(settings.consumers, 1):
        name = f"c{number}"
        actions.append(AddConsumer(0, consumer=name, config=consumer_config(consumer, number)))
        start = begin_ms + rng.below(_PUBLISHERS) * every_ms // _PUBLISHERS - 1
        actions += [Work(start, f"{name}-{n + 1}", load.batch, load.work_ms, consumer=name) for n in range(workers)]
    return tuple(actions)


def consumer_config(consumer: Consumer, number: int) -> dict[str, object]:
    """Return the API configuration of the simulated consumer with the given number."""
    config: dict[str, object] = {"ack_policy": consumer.ack_policy}
    if consumer.ack_policy != "none":
        config |= {"ack_wait": consumer.ack_wait, "max_ack_pending": consumer.max_ack_pending}
        config |= {"max_deliver": consumer.max_deliver}
        config |= {"backoff": list(consumer.backoff)} if consumer.backoff else {}
    if consumer.is_push:
        config |= {"deliver_subject": f"deliver.{number}", "deliver_group": "workers"}
    return config
