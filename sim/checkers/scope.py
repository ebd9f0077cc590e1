"""What a judgement is about: how many properties were judged, which were not, and why not."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from sim.checkers.catalogue import PROPERTY_IDS
from sim.checkers.verdict import CheckResult, Verdict
from sim.wording import counted

_NO_PUBLISH: Final = "no publish was acknowledged"
_NO_DELIVERY: Final = "no delivery to a consumer was recorded"
_NO_PEERS: Final = "no two servers were seen to hold the same stream"
_NO_LOG: Final = "no Raft log was recorded"
_NOT_ASKED: Final = "no client asked what there is of a stream"
_NO_LEADER: Final = "who leads was not recorded"

WITHOUT_EVIDENCE: Final[Mapping[str, str]] = {
    "P1": _NO_PUBLISH,
    "P2": _NO_PUBLISH,
    "P3": "no stream that keeps everything had an acknowledged publish, or what servers hold was not recorded",
    "P4": "no server was seen to hold a message",
    "P5": "no client had several publishes under way on one connection",
    "P6": "nothing was published",
    "P7": "no stored publish expected a last sequence",
    "P8": "no server counted a stream whose limits were recorded",
    "P9": "no server counted a stream",
    "P10": "no atomic batch was published",
    "P11": "no purge or delete was confirmed",
    "P12": "no copy of a stream was seen to hold a message",
    "P13": "no delivery was recorded with the time at which its message was stored",
    "P14": _NOT_ASKED,
    "P15": "no last message of a subject was read, or which server led was not recorded",
    "P16": "no server's disk and memory were looked through",
    "C1": _NO_DELIVERY,
    "C2": _NO_DELIVERY,
    "C3": "no server reported an ack floor",
    "C4": "no consumer had to be given a message",
    "C5": "neither a pull nor an ack floor was recorded",
    "C6": "no acknowledgement of a delivery was confirmed",
    "C7": "no ordered consumer was given a message",
    "C8": "the first delivery of no consumer was recorded together with its creation",
    "C9": "no consumer was paused",
    "C10": "no client was told how many messages a consumer has yet to deliver",
    "C11": "no message came again to a client that pulls",
    "C12": "no client asked where a consumer stands",
    "C13": "no pull ended for want of messages",
    "W1": "no work queue had an acknowledged publish",
    "W2": "no stream with interest retention had an acknowledged publish",
    "W3": "no stream that forgets what is acknowledged was seen at the end with publishes",
    "R1": _NO_LEADER,
    "R2": _NO_LOG,
    "R3": _NO_LOG,
    "R4": "no log of a new leader was recorded",
    "R5": "no committed entry was recorded",
    "R6": "no vote was recorded",
    "R7": "no committed entry was recorded",
    "R8": "no log was recorded together with the disks that have it",
    "R9": "the members of no group were recorded",
    "R10": "no state of a state machine was recorded",
    "R11": _NO_PEERS,
    "R12": "where consumers stand at the end was not recorded",
    "R13": "no vote was recorded",
    "M1": "which streams servers know was not recorded, or none was created",
    "M2": "no creation of a stream or consumer was recorded",
    "M3": "which servers keep a stream was not recorded",
    "M4": _NOT_ASKED,
    "M5": "no client held a conversation of the conformance corpus after the heal",
    "M6": "no deletion of a stream or consumer was confirmed",
    "M7": "no client asked for a change",
    "L1": _NO_LEADER,
    "L2": _NO_PEERS,
    "L3": "no publish was begun or awaited so long after the heal",
    "L4": _NO_LEADER,
    "L5": "no server lost its disk, nor was there time for one that joined or left",
}
"""Why a property was not judged of which a history had nothing to examine."""
_BROKE_OFF: Final = "the run broke off"
_LEFT_OUT: Final = "not promised in this run"


def is_checked(verdict: Verdict) -> bool:
    """Tell whether there was anything to judge; a property that does not hold was judged, whatever was counted."""
    return verdict.examined > 0 or not verdict.ok


def why_not(verdict: Verdict) -> str:
    """Return why a property was not judged, empty where it was."""
    if is_checked(verdict):
        return ""
    return verdict.note or WITHOUT_EVIDENCE.get(verdict.property_id, "there was nothing to examine")


def not_checked(result: CheckResult) -> dict[str, str]:
    """Return the properties of the catalogue that a judgement says nothing about, each with the reason."""
    verdicts = {verdict.property_id: verdict for verdict in result.verdicts}
    absent = _LEFT_OUT if verdicts.keys() & PROPERTY_IDS.keys() else _BROKE_OFF
    reasons = {name: why_not(verdicts[name]) if name in verdicts else absent for name in PROPERTY_IDS}
    return {name: reason for name, reason in reasons.items() if reason}


def summary(result: CheckResult) -> str:
    """Return in a clause how many properties hold of those that were judged, and how many were not judged."""
    checked = [verdict for verdict in result.verdicts if is_checked(verdict)]
    broken = sum(not verdict.ok for verdict in checked)
    without = len(not_checked(result))
    rest = f"; {without} {'was' if without == 1 else 'were'} not judged" if without else ""
    if not checked:
        return "no property was judged"
    if broken:
        return (
            f"{broken} of {counted(len(checked), 'judged property')} {'does' if broken == 1 else 'do'} not hold{rest}"
        )
    if len(checked) == 1:
        return f"the one property that was judged holds{rest}"
    return f"all {len(checked)} properties that were judged hold{rest}"
