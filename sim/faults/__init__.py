"""The faults that can be injected into a simulated cluster. Each fault is a small data class that can describe itself.

Times are whole milliseconds since the start of the run. A target is the name of a server, a leaf node, a site or a
region, or ``leader``. A site or a region stands for all its servers. The target ``leader`` means the leader of the
workload's Raft group when the fault starts. If that group has no leader, the target is the first server that is up.
"""

import re
from typing import Final

from sim.faults.ambushes import Ambush, Blow, Victim
from sim.faults.clocks import ClockDrift, ClockJump
from sim.faults.disks import (
    BitFlips,
    DiskFull,
    LostDisk,
    MisdirectedWrites,
    SlowDisk,
    StaleRestore,
    Truncation,
)
from sim.faults.machines import Decommission, Grow, Replace
from sim.faults.networks import BadWeather, Bridge, Clog, Partition, Ring, SlowClient, SlowLinks, Swizzle
from sim.faults.operators import HandOver, Move, Reshape, StepDown
from sim.faults.processes import (
    Kill,
    LameDuck,
    Pause,
    PowerFailure,
    Quota,
    Reconfigure,
    Rekey,
    RollingRestart,
    SlowProcess,
    Upgrade,
)
from sim.faults.rolling_update import RollingUpdate
from sim.faults.targets import LEADER
from sim.limits import Millis
from sim.world.cues import Cue
from sim.world.disk import Fate
from sim.world.disk_corruption import FileClass

__all__ = [
    "LEADER", "Ambush", "BadWeather", "BitFlips", "Blow", "Bridge", "ClockDrift", "ClockJump", "Clog", "Cue",
    "Decommission", "DiskFull", "Fate", "Fault", "FileClass", "Grow", "HandOver", "Kill", "LameDuck", "LostDisk",
    "Millis", "MisdirectedWrites", "Move", "Partition", "Pause", "PowerFailure", "Quota", "Reconfigure", "Rekey",
    "Replace", "Reshape", "Ring", "RollingRestart", "RollingUpdate", "SlowClient", "SlowDisk", "SlowLinks",
    "SlowProcess", "StaleRestore", "StepDown", "Swizzle", "Truncation", "Upgrade", "Victim", "describe", "targets",
]  # fmt: skip

Fault = (
    Kill
    | PowerFailure
    | Pause
    | SlowProcess
    | RollingRestart
    | Upgrade
    | Reconfigure
    | Rekey
    | Quota
    | LameDuck
    | Partition
    | Bridge
    | Ring
    | Clog
    | Swizzle
    | SlowLinks
    | SlowClient
    | BadWeather
    | DiskFull
    | SlowDisk
    | LostDisk
    | BitFlips
    | Truncation
    | StaleRestore
    | MisdirectedWrites
    | ClockJump
    | ClockDrift
    | StepDown
    | Reshape
    | HandOver
    | Move
    | Grow
    | Replace
    | Decommission
    | RollingUpdate
    | Ambush
)


_LEADER: Final = re.compile(rf"(?<!the )\b{LEADER}\b")
"""Matches the target ``leader`` in a description, so that the article can be added."""


def targets(fault: Fault) -> tuple[str, ...]:
    """Return the servers that a fault targets."""
    return fault.servers()


def describe(fault: Fault) -> str:
    """Return a one-line description of a fault, including its start time and duration."""
    words = _LEADER.sub("the leader", fault.words())
    return f"{fault.at_ms / 1000:.3f} s, for {fault.lasting_ms / 1000:.3f} s: {words}"
