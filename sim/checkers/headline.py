"""States a verdict in plain words, such as ``failed: an acknowledged message was lost``."""

from collections.abc import Iterable, Mapping
from typing import Final

from refjs.support.exit_codes import Exit
from refjs.support.wording import format_count, join_with_and
from sim.checkers.catalogue import PROPERTY_IDS
from sim.checkers.scope import was_property_checked
from sim.checkers.verdict import CheckResult, Kind

HARMS: Final[Mapping[str, str]] = {
    "assertion": "an assertion of the application failed",
    "exception": "the application raised an exception",
    "P3": "an acknowledged message was lost",
    "M1": "a stream or consumer disappeared",
    "W1": "a work queue lost a message or gave it to two consumers",
    "W2": "an interest stream lost a needed message or kept an unwanted one",
    "core": "a server raised an internal error",
    "server": "a server process exited on its own",
    "P2": "a sequence number was reused or went backwards",
    "R11": "the replicas of a stream differ",
    "P10": "an atomic batch was not stored as a whole",
    "P7": "two conflicting conditional publishes were both stored",
    "P4": "a stream holds a message that was refused or never published",
    "P6": "a duplicate publish was not recognised",
    "P1": "messages were stored in an impossible order",
    "P5": "the messages of one connection were stored out of order",
    "P11": "a purged or deleted message came back",
    "M6": "a deleted stream or consumer came back",
    "P12": "a mirror or source differs from its origin",
    "C4": "a consumer never delivered or redelivered a message",
    "C7": "an ordered consumer skipped, repeated or reordered a message",
    "C6": "a message was redelivered after its ack was confirmed",
    "C3": "a consumer's ack floor went back or passed an unacknowledged message",
    "C1": "a consumer delivered messages out of order",
    "C8": "a consumer started at the wrong message",
    "R12": "a consumer is ahead of its stream",
    "P15": "a read returned an outdated message",
    "M8": "a refused request took effect",
    "M2": "a create request got the wrong answer",
    "M4": "a server reported an outdated configuration",
    "M3": "a stream has the wrong number of replicas or the wrong servers",
    "M7": "a request got two responses",
    "M5": "a request got the wrong response",
    "P8": "a stream exceeded its limits",
    "C5": "a consumer exceeded its limits",
    "C9": "a paused consumer delivered a message",
    "C11": "a message was redelivered too early",
    "C2": "a delivery had the wrong consumer sequence or delivery count",
    "C13": "a pull request expired although a message was available",
    "W3": "a message stayed in its stream after the last ack",
    "P9": "a stream's sequences went back or contradict its counts",
    "P13": "a message's timestamp changed or went backwards",
    "P14": "a server reported wrong message counts",
    "C10": "a consumer reported a wrong number of pending messages",
    "C12": "a consumer misreported its deliveries or acks",
    "P16": "a server did not release disk space or memory",
    "P17": "a stream or a consumer broke a rule of the reference",
    "R5": "two servers committed different Raft entries at one index",
    "R7": "a committed Raft entry was undone",
    "R4": "a new leader lacked a committed Raft entry",
    "R1": "a Raft group had two leaders in one term",
    "R3": "two Raft logs agree on an entry but differ before it",
    "R2": "a leader rewrote its Raft log",
    "R6": "a server voted twice in a term or went back to an earlier term",
    "R9": "a membership change allowed two separate majorities",
    "R10": "a snapshot gave another state than the log that it replaced",
    "R8": "a Raft entry was committed before a majority had it on disk",
    "R13": "a server acknowledged data or voted before it was on disk",
    "time": "simulated time stopped advancing",
    "stopped": "a part of the application stalled after the faults ended",
    "stalled": "the application did not end",
    "L1": "a Raft group stayed without a leader after the faults ended",
    "L3": "a publish or pull got no response after the faults ended",
    "L6": "a healthy majority of the servers did not serve clients",
    "L7": "a monitoring page did not show the state of its server",
    "L5": "a wiped or lost server was not restored or replaced",
    "L2": "a replica never caught up",
    "L4": "elections went on after the faults ended",
    "simulator": "the simulator had an internal error",
    "clients": "the clients' setup requests never succeeded",
}
"""What a violation of each property means for a user, with the worst harm first.

The lower-case names are the ways in which an application or the run itself can fail.
"""
_UNDECIDED: Final = frozenset({"simulator", "clients"})
"""The failures of a run that say nothing about the properties."""
_TOPICS: Final = {
    "P": "streams",
    "C": "consumers",
    "W": "retention",
    "R": "replication",
    "M": "metadata",
    "L": "recovery",
}


def describe_harm(violated: Iterable[str]) -> str:
    """Return the worst harm among the violations of these properties. A user's own checker is named."""
    names = list(violated)
    own = f"the check {names[0]} found a violation" if names else "a property was violated"
    return next((harm for name, harm in HARMS.items() if name in names), own)


def describe_failure(kind: Kind, violated: Iterable[str]) -> str:
    """Return the headline of a run that did not pass."""
    names = set(violated)
    harm = describe_harm(sorted(names))
    if kind is Kind.ALLOWED_LOSS:
        return f"allowed loss: {harm}, after faults that no cluster of this size can survive"
    return f"failed: {harm}" if choose_exit_code(kind, names) is Exit.FAILED else f"inconclusive: {harm}"


def choose_exit_code(kind: Kind, violated: Iterable[str]) -> Exit:
    """Return the exit code for the worst kind of verdict, given the properties that have that verdict.

    An allowed loss is inconclusive, because no correct cluster could have avoided it.
    """
    names = set(violated)
    if kind is Kind.OK:
        return Exit.PASSED
    if names and names <= _UNDECIDED:
        return Exit.INTERNAL_ERROR if "simulator" in names else Exit.INCONCLUSIVE
    return Exit.INCONCLUSIVE if kind is Kind.ALLOWED_LOSS else Exit.FAILED


def choose_exit_code_of_run(result: CheckResult) -> Exit:
    """Return the exit code that goes with the headline of a run."""
    kind = result.kind
    if kind is Kind.OK and not any(map(was_property_checked, result.verdicts)):
        return Exit.INCONCLUSIVE
    return choose_exit_code(kind, (each.property_id for each in result.verdicts if each.kind is kind))


def describe_result(result: CheckResult) -> str:
    """Return the headline of a run: its worst harm, or else what was checked."""
    kind = result.kind
    if kind is not Kind.OK:
        return describe_failure(kind, (each.property_id for each in result.verdicts if each.kind is kind))
    checked = [each.property_id for each in result.verdicts if was_property_checked(each)]
    if not checked:
        return "inconclusive: the history has no evidence for any property"
    topics = dict.fromkeys(_TOPICS[name[0]] for name in PROPERTY_IDS if name in checked)
    about = f" ({join_with_and(topics)})" if topics else ""
    return f"passed: {format_count(len(checked), 'property')} held{about}"
