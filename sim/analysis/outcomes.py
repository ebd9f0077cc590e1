"""Classifies each publish by comparing the client's result with the servers' final contents.

``sim.analysis.losses`` decides which messages are lost. Each of them has exactly one publish with the outcome ``LOST``
or ``NOT_COPIED``, so a count of these outcomes is a count of messages.
"""

from bisect import bisect_left
from collections import Counter, defaultdict
from enum import StrEnum, unique
from typing import final

from refjs.core.types.units import Seq
from refjs.support.wording import format_count
from sim.analysis.flows import Flows
from sim.analysis.losses import Losses, find_losses
from sim.checkers.evidence import Evidence, Publish
from sim.checkers.missing_messages import Messages, is_content_known
from sim.histories.records import Outcome
from sim.world.world import NEVER


@final
@unique
class PublishOutcome(StrEnum):
    """The outcome of a publish. Figure legends list the outcomes in the order in which they are defined."""

    ACKNOWLEDGED = "acknowledged"
    RETRIED = "acknowledged after a retry"
    DUPLICATE = "recognised as a duplicate"
    RECOVERED = "unanswered, but stored"
    NOT_STORED = "unanswered, not stored"
    UNKNOWN = "unanswered"
    """The stream may have stored the message and removed it later, or its contents were not recorded."""
    REFUSED = "refused"
    REMOVED = "acknowledged and later removed"
    TWICE = "stored twice"
    NOT_COPIED = "acknowledged and lost on the way to a copy"
    """The message's own stream has not lost it, but a mirror or a stream with sources will never get it."""
    LOST = "acknowledged and lost"


type Outcomes = dict[Publish, PublishOutcome]


def publish_outcomes(evidence: Evidence, stream: str) -> list[PublishOutcome]:
    """Return the outcome of each publish to ``stream``, in invocation order."""
    outcomes = classify_publishes(Flows(evidence))
    return [outcomes[each] for each in evidence.publishes.get(stream, [])]


def classify_publishes(flows: Flows) -> Outcomes:
    """Return the outcome of every publish, by stream and then in invocation order."""
    losses, outcomes = find_losses(flows), dict[Publish, PublishOutcome]()
    for stream in flows.evidence.publishes:
        outcomes |= _classify_publishes_to_stream(flows.evidence, stream, flows.messages[stream], losses)
    return outcomes


def describe_total_loss(outcomes: Outcomes) -> str:
    """Return a sentence with the number of lost messages, or an empty string if none is lost."""
    counts = Counter(outcomes.values())
    lost, not_copied = counts[PublishOutcome.LOST], counts[PublishOutcome.NOT_COPIED]
    if not (total := lost + not_copied):
        return ""
    where = f", {f'{not_copied:,} of them ' if lost else ''}on the way to a copy" if not_copied else ""
    return f"In total, {format_count(total, 'acknowledged message')} {'was' if total == 1 else 'were'} lost{where}."


def _classify_publishes_to_stream(evidence: Evidence, stream: str, messages: Messages, losses: Losses) -> Outcomes:
    publishes, nodes, acks = evidence.publishes[stream], evidence.observed.get(stream, []), set(messages.acks)
    replicas, is_known = [dict(node.messages) for node in nodes], is_content_known(evidence)
    stored = {each for held in replicas for each in messages.acks if messages.is_held(each, held)}
    additional = _assign_additional_copies(publishes, messages, replicas)
    # If every sequence belongs to a known message, no unanswered publish can have been stored and removed.
    known = {each.seq for each in messages.acks}.union(*replicas)
    is_complete = bool(nodes) and known.issuperset(range(1, max(node.last_seq for node in nodes) + 1))
    is_complete = is_complete and losses.deleted.isdisjoint(publishes)

    def classify_acknowledged(publish: Publish) -> PublishOutcome:
        original = messages.original[publish]
        if losses.in_streams.get(original) is publish:
            return PublishOutcome.LOST
        if publish in losses.in_copies:
            return PublishOutcome.NOT_COPIED
        is_gone = publish in losses.deleted or (is_known and publish not in stored)
        if publish not in acks or (publish.duplicate and publish.attempts == 1):
            return PublishOutcome.DUPLICATE
        if is_gone:
            is_lost_again = original in losses.in_streams and original is not publish
            return PublishOutcome.DUPLICATE if is_lost_again else PublishOutcome.REMOVED
        if publish in additional or (original is not publish and original in stored):
            return PublishOutcome.TWICE
        return PublishOutcome.RETRIED if publish.attempts > 1 else PublishOutcome.ACKNOWLEDGED

    def classify(publish: Publish) -> PublishOutcome:
        if publish.outcome is Outcome.OK:
            return classify_acknowledged(publish)
        if publish.outcome is Outcome.FAIL:
            return PublishOutcome.REFUSED
        if publish in additional:
            return PublishOutcome.RECOVERED
        return PublishOutcome.NOT_STORED if is_complete else PublishOutcome.UNKNOWN

    return {each: classify(each) for each in publishes}


def _assign_additional_copies(
    publishes: list[Publish], messages: Messages, replicas: list[dict[Seq, str]]
) -> set[Publish]:
    """Return the publishes that have stored a message at a sequence which no ack has named as new.

    Such a message belongs to an unanswered publish, or else to an earlier attempt of an acknowledged one. Among equal
    payloads, it belongs to the last unanswered publish that was sent before the next sequence was acknowledged.
    """
    claimed = {(each.seq, each.value) for each in messages.acks}
    spare = sorted({pair for held in replicas for pair in held.items() if pair not in claimed})
    unanswered = [each for each in publishes if each.outcome is Outcome.UNKNOWN]
    by_id = {each.message_id: each for each in reversed(unanswered) if each.message_id}
    repeated = (each for each in messages.acks if each.duplicate and each.message_id in by_id)
    found = {by_id[each.message_id] for each in repeated if any(messages.is_held(each, held) for held in replicas)}
    if not spare:
        return found
    unsent, sent = defaultdict[str, list[Publish]](list), defaultdict[str, list[Publish]](list)
    for each in reversed(unanswered):
        unsent[each.value] += [] if each in found else [each]
    acked = defaultdict[str, list[Publish]](list)
    for each in messages.acks:
        acked[each.value].append(each)
    retried = {value: [each for each in same if each.attempts > 1 or len(same) == 1] for value, same in acked.items()}
    times = sorted((each.seq, each.effective_by) for each in messages.acks)
    for seq, value in spare:
        following = bisect_left(times, (seq + 1, 0))
        until = times[following][1] if following < len(times) else NEVER
        while unsent[value] and (unsent[value][-1].invoked <= until or not (sent[value] or retried.get(value))):
            sent[value].append(unsent[value].pop())
        if candidates := sent[value] or retried.get(value):
            found.add(candidates.pop())
    return found
