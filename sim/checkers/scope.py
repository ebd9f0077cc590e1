"""Reports how many properties a run checked, which properties were not checked, and why."""

from collections.abc import Mapping
from typing import Final

from refjs.support.wording import format_count
from sim.checkers.catalogue import PROPERTY_IDS
from sim.checkers.verdict import CheckResult, Verdict

_NO_PUBLISH: Final = "no publish was acknowledged"
_NO_DELIVERY: Final = "no delivery to a consumer was recorded"
_NO_PEERS: Final = "no two servers were observed holding the same stream"
_NO_LOG: Final = "no Raft log was recorded"
_NOT_ASKED: Final = "no client requested stream info"
_NO_LEADER: Final = "leadership changes were not recorded"

WITHOUT_EVIDENCE: Final[Mapping[str, str]] = {
    "P1": _NO_PUBLISH,
    "P2": _NO_PUBLISH,
    "P3": "no stream with limits retention had an acknowledged publish, or the final state was not recorded",
    "P4": "no server was observed holding a message",
    "P5": "no client had several publishes in flight on one connection",
    "P6": "nothing was published",
    "P7": "no stored publish specified an expected last sequence",
    "P8": "no message counts were recorded for a stream with known limits",
    "P9": "no message counts were recorded for any stream",
    "P10": "no atomic batch was published",
    "P11": "no purge or delete was confirmed",
    "P12": "no mirror or sourcing stream was observed holding a message",
    "P13": "no delivery was recorded with its message's timestamp",
    "P14": _NOT_ASKED,
    "P15": "no client read a subject's last message, or leadership changes were not recorded",
    "P16": "no server's disk and memory were inspected for leaks",
    "P17": "no log entry was compared with the reference",
    "C1": _NO_DELIVERY,
    "C2": _NO_DELIVERY,
    "C3": "no server reported an ack floor",
    "C4": "no consumer had a message to deliver",
    "C5": "neither a pull nor an ack floor was recorded",
    "C6": "no acknowledgement of a delivery was confirmed",
    "C7": "no ordered consumer received a message",
    "C8": "the reference did not see the creation of a consumer",
    "C9": "no consumer was paused",
    "C10": "the reference did not see a delivery or a consumer info response",
    "C11": "no message was redelivered to a pulling client",
    "C12": "the reference did not see a consumer info response",
    "C13": "no pull request expired",
    "W1": "no work queue had an acknowledged publish",
    "W2": "no stream with interest retention had an acknowledged publish",
    "W3": "no work queue or interest stream with acknowledged publishes was observed at the end",
    "R1": _NO_LEADER,
    "R2": _NO_LOG,
    "R3": _NO_LOG,
    "R4": "no log of a new leader was recorded",
    "R5": "no committed entry was recorded",
    "R6": "no vote was recorded",
    "R7": "no committed entry was recorded",
    "R8": "the history does not record which servers had each log entry on disk",
    "R9": "no Raft group's membership was recorded",
    "R10": "no state machine digest was recorded",
    "R11": _NO_PEERS,
    "R12": "the consumers' final positions were not recorded",
    "R13": "no vote was recorded",
    "M1": "the servers' stream lists were not recorded, or no stream was created",
    "M2": "no creation of a stream or consumer was recorded",
    "M3": "stream placements were not recorded",
    "M4": _NOT_ASKED,
    "M5": "no client ran a conformance vector after faults were healed",
    "M6": "no deletion of a stream or consumer was confirmed",
    "M7": "no client requested a change",
    "M8": "no client requested a change",
    "L1": _NO_LEADER,
    "L2": _NO_PEERS,
    "L3": "no publish was sent or in flight after the recovery deadline",
    "L4": _NO_LEADER,
    "L5": "no server lost its disk, and no server joined or left early enough for the cluster to recover",
    "L6": "no fault left a connected majority in a Raft group whose membership never changed",
    "L7": "no server was asked for its monitoring pages",
}
"""For each property, the reason to display if the history contained no evidence for that property."""
_BROKE_OFF: Final = "the run was aborted"
_LEFT_OUT: Final = "not guaranteed in this run"


def was_property_checked(verdict: Verdict) -> bool:
    """Return whether a property was checked. A violated property counts as checked even if ``examined`` is 0."""
    return verdict.examined > 0 or not verdict.ok


def unchecked_reason(verdict: Verdict) -> str:
    """Return the reason why a property was not checked, or an empty string if it was checked."""
    if was_property_checked(verdict):
        return ""
    return verdict.note or WITHOUT_EVIDENCE.get(verdict.property_id, "the history contains no relevant records")


def unchecked_properties(result: CheckResult) -> dict[str, str]:
    """Return the catalogue properties that ``result`` did not check, each with the reason."""
    verdicts = {verdict.property_id: verdict for verdict in result.verdicts}
    absent = _LEFT_OUT if verdicts.keys() & PROPERTY_IDS.keys() else _BROKE_OFF
    reasons = {name: unchecked_reason(verdicts[name]) if name in verdicts else absent for name in PROPERTY_IDS}
    return {name: reason for name, reason in reasons.items() if reason}


def summarise_checks(result: CheckResult) -> str:
    """Return a clause that states how many checked properties hold and how many properties were not checked."""
    checked = [verdict for verdict in result.verdicts if was_property_checked(verdict)]
    broken = sum(not verdict.ok for verdict in checked)
    without = len(unchecked_properties(result))
    rest = f"; {without} {'was' if without == 1 else 'were'} not checked" if without else ""
    if not checked:
        return "no property was checked"
    if broken:
        return (
            f"{broken} of {format_count(len(checked), 'checked property')} {'is' if broken == 1 else 'are'} "
            f"violated{rest}"
        )
    if len(checked) == 1:
        return f"the only checked property holds{rest}"
    return f"all {len(checked)} checked properties hold{rest}"
