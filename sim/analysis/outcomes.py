"""Classifies each publish by comparing the client's result with the servers' final contents.

Publish outcomes only label the points in figures, and do not decide whether a run passes. If a stream is allowed to
remove messages, a missing message is labelled as removed. Only the checkers decide whether a stream should have kept a
missing message.
"""

from collections import Counter
from enum import StrEnum, unique
from typing import final

from sim.checkers.evidence import Evidence, Publish
from sim.checkers.expectations import Removals
from sim.histories.records import Listed, Observed, Outcome


@final
@unique
class PublishOutcome(StrEnum):
    """The outcome of a publish. Figure legends list the outcomes in the order in which they are defined."""

    ACKNOWLEDGED = "acknowledged"
    RETRIED = "acknowledged after a retry"
    DUPLICATE = "recognised as a duplicate"
    RECOVERED = "unanswered, but stored"
    UNKNOWN = "unanswered"
    REFUSED = "refused"
    REMOVED = "acknowledged and later removed"
    TWICE = "stored twice"
    LOST = "acknowledged and lost"


def is_content_known(evidence: Evidence) -> bool:
    """Return whether the history records which messages or streams the servers hold."""
    return bool(evidence.observed) or bool(evidence.of(Listed))


def publish_outcomes(evidence: Evidence, stream: str) -> list[PublishOutcome]:
    """Return the outcome of each publish to ``stream``, in invocation order."""
    nodes = evidence.observed.get(stream, [])
    publishes, removals = evidence.publishes.get(stream, []), Removals(evidence, stream)
    lost, twice = (
        _find_lost_values(publishes, nodes) if is_content_known(evidence) else set(),
        _find_duplicated_values(nodes),
    )
    held = {value for node in nodes for _, value in node.messages}
    found = [_classify_publish_outcome(publish, lost, twice, held) for publish in publishes]
    if removals.any or removals.terms.retention != "limits" or evidence.may_be_gone(stream):
        return [PublishOutcome.REMOVED if outcome is PublishOutcome.LOST else outcome for outcome in found]
    return found


def _classify_publish_outcome(publish: Publish, lost: set[str], twice: set[str], held: set[str]) -> PublishOutcome:
    if publish.outcome is Outcome.FAIL:
        return PublishOutcome.REFUSED
    if publish.outcome is Outcome.UNKNOWN:
        return PublishOutcome.RECOVERED if publish.value in held else PublishOutcome.UNKNOWN
    if publish.value in lost:
        return PublishOutcome.LOST
    if publish.value in twice:
        return PublishOutcome.TWICE
    if publish.duplicate and publish.attempts == 1:
        return PublishOutcome.DUPLICATE
    return PublishOutcome.RETRIED if publish.attempts > 1 else PublishOutcome.ACKNOWLEDGED


def _find_lost_values(publishes: list[Publish], nodes: list[Observed]) -> set[str]:
    """Return the acknowledged values that were lost.

    A value is lost if no server holds it, or if a server lacks the value although the server has reached the value's
    sequence.
    """
    acked = {publish.value: publish.seq for publish in publishes if publish.outcome is Outcome.OK}
    lost: set[str] = set()
    missing_everywhere = set(acked)
    for node in nodes:
        missing = acked.keys() - {value for _, value in node.messages}
        lost |= {value for value in missing if acked[value] <= node.last_seq}
        missing_everywhere &= missing
    return lost | missing_everywhere


def _find_duplicated_values(nodes: list[Observed]) -> set[str]:
    """Return the values that any server holds more than once."""
    return {
        value for node in nodes for value, times in Counter(value for _, value in node.messages).items() if times > 1
    }
