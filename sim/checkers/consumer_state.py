"""The checker for the delivery state that servers report for a consumer (C12).

Each delivery carries a consumer sequence number, so the checker can count the deliveries that no client received. If no
delivery was lost and every ack was confirmed, the number of pending acks and the ack floor each have exactly one
correct value.
"""

from __future__ import annotations

from typing import Final, NamedTuple, final

from refjs.core.types.units import Nanos, Seq
from sim.checkers.delivery_order import deliveries_by_consumer, earliest_send_times
from sim.checkers.evidence import Evidence, describe_info_request, describe_reported_value
from sim.checkers.expectations import Removals
from sim.checkers.leadership import had_stale_leader
from sim.checkers.verdict import Finding, Verdict, format_violation, verdict_from_findings
from sim.histories.records import Acked, Action, ConsumerInfoSeen, ConsumerTerms, Delivered
from sim.world.world import NEVER

C12: Final = "a consumer's reported deliveries and acks match those that clients observed"

LOOKS: Final = 12
"""The approximate number of consumer info responses to check for each consumer.

Checking a sample of the responses is enough, because an incorrect consumer state persists and the last response is
always checked.
"""


def check_consumer_state(evidence: Evidence) -> Verdict:
    """C12: check the pending ack count, ack floor and last delivered sequence that servers report for a consumer."""
    findings: list[Finding] = []
    examined = 0
    info: dict[str, list[ConsumerInfoSeen]] = {}
    for each in evidence.of(ConsumerInfoSeen):
        info.setdefault(each.consumer, []).append(each)
    terms, deliveries = evidence.consumer_terms(), deliveries_by_consumer(evidence) if info else {}
    for consumer, answers in info.items():
        since = _creation_time(evidence, consumer)
        counted = [each for each in answers if each.since > since and each.server]
        if consumer not in terms or terms[consumer].ack_policy != "explicit" or not counted:
            continue
        known = _Known(evidence, consumer, terms[consumer], deliveries.get(consumer, []))
        for each in counted[:: -max(1, len(counted) // LOOKS)]:
            if not had_stale_leader(evidence, known.stream, each.since, each.at):
                examined += 1
                findings += [
                    format_violation(
                        each.at,
                        describe_info_request(each),
                        expected=expected,
                        actual=describe_reported_value(each, actual),
                    )
                    for expected, actual in known.find_contradictions(each)
                ]
    return verdict_from_findings("C12", C12, findings, examined=examined)


def _creation_time(evidence: Evidence, consumer: str) -> Nanos:
    """Return the time at which the current consumer with this name was created."""
    created = [r.completed for r in evidence.asked(Action.CREATE_CONSUMER) if r.record.target == consumer]
    return min(created, default=NEVER)


@final
class _Waiting(NamedTuple):
    """The lower and upper bounds on a consumer's pending acks, and the number of redelivered messages."""

    least: int
    most: int
    again: int


@final
class _Known:
    """The deliveries and acks of one consumer, as observed by its clients."""

    def __init__(self, evidence: Evidence, name: str, terms: ConsumerTerms, deliveries: list[Delivered]) -> None:
        self.stream = name.partition("/")[0]
        self._limit = terms.max_deliver
        self._deliveries = [each for each in deliveries if each.consumer_seq]
        self._removals = Removals(evidence, self.stream)
        self._acked: dict[Seq, Nanos] = {}
        for record in evidence.confirmed_acks:
            if record.consumer == name:
                self._acked.setdefault(record.seq, record.at)
        self._answered: dict[Seq, Nanos] = {}
        for acked in evidence.of(Acked):
            if acked.consumer == name and acked.kind in {"ack", "term"}:
                self._answered.setdefault(acked.seq, acked.at)
        given_up = (
            _compute_max_deliver_drop_times(evidence, name, terms, self._deliveries) if terms.max_deliver > 0 else {}
        )
        self._in_time = {seq: at for seq, at in self._acked.items() if at < given_up.get(seq, NEVER)}
        """The ack time of each message that was acknowledged while still pending.

        An ack advances the ack floor only if the message is still pending.
        """

    def find_contradictions(self, info: ConsumerInfoSeen) -> list[tuple[str, int]]:
        """Return the expected and the reported value of each field that contradicts the clients' observations."""
        seen = [each for each in self._deliveries if each.consumer_seq <= info.consumer_seq]
        lost = info.consumer_seq - len(seen)
        waiting = self._compute_ack_pending_bounds(seen, lost, info)
        findings: list[tuple[str, int]] = []
        if not waiting.least <= info.unanswered <= waiting.most:
            least = "" if waiting.least == waiting.most else f"{waiting.least} to "
            findings.append((f"num_ack_pending {least}{waiting.most}", info.unanswered))
        if info.redelivered > waiting.again + lost:
            findings.append((f"num_redelivered of at most {waiting.again + lost}", info.redelivered))
        if lost or not seen:
            return findings
        last = max(each.seq for each in seen)
        if info.delivered != last and not self._removals.any:
            findings.append((f"last delivered sequence {last}", info.delivered))
        open_from = min((each.seq for each in seen if self._in_time.get(each.seq, NEVER) >= info.since), default=NEVER)
        # Sequences that the consumer skips do not advance the ack floor.
        lowest = max((each.seq for each in seen if each.seq < open_from), default=0)
        if info.floor < lowest:
            findings.append((f"an ack floor of at least {lowest} because all acks up to it were confirmed", info.floor))
        return findings

    def _compute_ack_pending_bounds(self, seen: list[Delivered], lost: int, info: ConsumerInfoSeen) -> _Waiting:
        counts: dict[Seq, int] = {}
        due: set[Seq] = set()
        for each in seen:
            counts[each.seq] = max(each.delivery, counts.get(each.seq, 0))
            if each.at < info.since:
                due.add(each.seq)
        acked = {seq for seq, at in self._acked.items() if at < info.since}
        least = sum(
            self._answered.get(seq, NEVER) > info.at
            and self._removals.was_never_removed(seq)
            and not 0 < self._limit <= counts[seq] + lost
            for seq in due
        )
        most = len(counts.keys() - acked) + lost
        return _Waiting(least, most, sum(count > 1 for seq, count in counts.items() if seq not in acked))


def _compute_max_deliver_drop_times(
    evidence: Evidence, name: str, terms: ConsumerTerms, deliveries: list[Delivered]
) -> dict[Seq, Nanos]:
    """Return the earliest time at which the consumer may stop tracking each message that reached ``max_deliver``.

    After a message has reached ``max_deliver``, the consumer stops tracking it when the last ack wait expires or a
    client sends a NAK.
    """
    sent = earliest_send_times(evidence)
    refused = {each.seq for each in evidence.of(Acked) if each.consumer == name and each.kind == "nak"}
    exact = not evidence.had_wrong_clocks()
    wait = terms.ack_wait - evidence.bounds.clock_ns
    return {
        each.seq: sent[name, each.consumer_seq] + wait if exact and each.seq not in refused else 0
        for each in deliveries
        if each.delivery >= terms.max_deliver
    }
