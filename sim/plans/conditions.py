"""Tells the failures of real clusters apart by their conditions."""

from typing import Final

from sim import faults as f
from sim.plans import actions as a
from sim.plans.plan import Plan

RESTARTS: Final = (
    f.Kill, f.RollingRestart, f.LameDuck, f.BitFlips, f.Truncation, f.StaleRestore, f.LostDisk, f.Upgrade,
    f.PowerFailure, f.Reconfigure, f.Rekey, f.DiskFull, f.MisdirectedWrites, f.RollingUpdate,
)  # fmt: skip
"""The faults that always restart their servers."""
_CONDITIONS: Final[dict[str, tuple[type[object], ...]]] = {
    "damaged files": (f.BitFlips, f.Truncation, f.StaleRestore, f.MisdirectedWrites),
    "a full disk": (f.DiskFull,),
    "a new key": (f.Rekey,),
    "a wrong clock": (f.ClockJump, f.ClockDrift),
    "a lost disk": (f.LostDisk,),
    "a restart": RESTARTS,
    "an unreachable server": (f.Partition, f.Pause, f.Clog, f.Bridge, f.Ring, f.Swizzle),
    "an upgrade": (f.Upgrade,),
    "a membership change": (a.Scale, a.RemovePeer, f.Move, f.Replace, f.Reshape, f.Decommission),
    "a purge": (a.Purge,),
    "a message delete": (a.DeleteMessages,),
    "a deleted stream or consumer": (a.Delete,),
    "key-value writes": (a.Contend, a.KeyValue),
    "info requests": (a.Inspect,),
}
_SETTINGS: Final = {"workqueue": "a work queue", "interest": "interest retention", "memory": "memory storage"}


def list_fault_kinds_and_features(plan: Plan) -> frozenset[str]:
    """Return the kinds of fault and the features in a plan. Those of a shrunk plan approximate a failure's cause."""
    steps = (*plan.faults, *(plan.clients or ()))
    found = {name for name, kinds in _CONDITIONS.items() if any(isinstance(step, kinds) for step in steps)}
    if any(map(_cuts_power, plan.faults)):
        is_synced = plan.setup is not None and plan.setup.sync_interval == "always"
        found.add("a power failure with sync_interval always" if is_synced else "a power failure before an fsync")
    for step in steps:
        match step:
            case f.Ambush():
                found.add("an unreachable server" if step.blow in (f.Blow.PARTITION, f.Blow.PAUSE) else "a restart")
            case a.Burst(atomic=True):
                found.add("atomic batches")
            case a.AddStream():
                found |= {words for value, words in _SETTINGS.items() if value in step.config.values()}
                found |= {"limits"} if step.config.keys() & {"max_msgs", "max_msgs_per_subject"} else set()
                found |= {"a mirror or source"} if step.mirror or step.sources else set()
            case _:
                pass
    return frozenset(found)


def _cuts_power(fault: f.Fault) -> bool:
    is_ambush = isinstance(fault, f.Ambush) and fault.blow is f.Blow.POWER_FAILURE
    return is_ambush or isinstance(fault, f.PowerFailure) or (isinstance(fault, f.RollingRestart) and fault.power)
