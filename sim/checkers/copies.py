"""The checker for P12: mirrors and sourcing streams hold the messages of their origins, once each and in order."""

from collections import Counter
from collections.abc import Iterator
from typing import Final, final

from refjs.core.types.units import Nanos, Seq
from refjs.support.wording import format_count
from sim.checkers.consumer_acks import first_ack_times
from sim.checkers.evidence import Evidence
from sim.checkers.expectations import Removals
from sim.checkers.origins import Origin, may_remove_after_copy, mirror_and_source_origins, required_copy_cutoff_time
from sim.checkers.verdict import Finding, Verdict, format_violation, verdict_from_findings
from sim.histories.records import Action, Observed, Outcome
from sim.world.world import NEVER

P12: Final = "a mirror or sourcing stream has each message of its origin exactly once, in order"


def check_mirrors_and_sources(evidence: Evidence) -> Verdict:
    """P12: check every replica of a mirror or sourcing stream against its origins at the end of the run.

    A copy may hold messages that its origin has since removed. A copy may lack a message only if the origin may have
    removed it too early, if the copy may have removed it, or if copying has not had time to reach it. The checker skips
    a copy if a client deleted the copy or its origin.
    """
    findings: list[Finding] = []
    examined = 0
    deleted = {request.record.target for request in evidence.asked(Action.DELETE_STREAM)}
    every, until = mirror_and_source_origins(evidence), required_copy_cutoff_time(evidence)
    for origin in every:
        nodes = evidence.observed.get(origin.copy, [])
        if not nodes or {origin.copy, origin.name} & deleted:
            continue
        if origin.name not in evidence.observed:
            if evidence.stream_terms(origin.name) is not None or evidence.plan is None:
                request, expected = f"final read of {origin.name}", f"the origin of {origin.copy} to exist"
                findings.append(format_violation(nodes[0].at, request, expected=expected, actual="no server held it"))
            continue
        log = _Log(evidence, origin, every)
        for node in nodes:
            examined += len(node.messages)
            for expected, actual in log.differences_from_origin(node, until):
                request = f"final read of {origin.copy} on {node.server}, a copy of {origin.name}"
                findings.append(format_violation(node.at, request, expected=expected, actual=actual))
                break
    return verdict_from_findings("P12", P12, findings, examined=examined)


@final
class _Log:
    """The messages that an origin stream has certainly stored, and the subset that one of its copies must hold."""

    def __init__(self, evidence: Evidence, origin: Origin, every: list[Origin]) -> None:
        self._origin = origin
        publishes = evidence.publishes.get(origin.name, [])
        acked = [publish for publish in publishes if publish.outcome is Outcome.OK]
        self._held = dict(max(evidence.observed[origin.name], key=lambda node: node.last_seq).messages)
        self._values = dict(sorted(({publish.seq: publish.value for publish in acked} | self._held).items()))
        self._subjects = {publish.value: publish.subject for publish in publishes}
        self._completed = {publish.seq: publish.effective_by for publish in acked if not publish.duplicate}
        others = [each.name for each in every if each.copy == origin.copy and each is not origin] + [origin.copy]
        self._foreign = {publish.value for name in others for publish in evidence.publishes.get(name, [])}
        """The values that may have reached the copy in another way."""
        self._is_only_source = len(others) == 1 and not any(each.copy == origin.name for each in every)
        removals = Removals(evidence, origin.name)
        one_way = set(evidence.sent_one_way(origin.name))
        unsure = [p for p in publishes if p.outcome is Outcome.UNKNOWN or p.attempts > 1 or p not in one_way]
        self._unsure = {publish.value for publish in unsure} if removals.any_or_used else set()
        """The values that the origin may have stored at sequences which the history does not show."""
        self._copy_removes = may_remove_after_copy(evidence, origin)
        self._retention = "limits" if removals.by_request_or_limit else removals.terms.retention
        if self._retention == "workqueue" and sum(each.name == origin.name for each in every) > 1:
            self._retention = "limits"  # The first copy that acknowledges a message removes it.
        if len({terms.retention for terms in evidence.all_terms(origin.name)}) > 1:
            self._retention = "limits"
        answers = first_ack_times(evidence) if self._retention == "workqueue" else {}
        self._taken = {seq for name, seqs in answers.items() if name.startswith(f"{origin.name}/") for seq in seqs}
        if any(each.record.target.startswith(f"{origin.name}/") for each in evidence.asked(Action.DELETE_CONSUMER)):
            self._retention = "limits"  # The records of the deleted consumer's acks were dropped.

    def differences_from_origin(self, node: Observed, until: Nanos | None) -> Iterator[tuple[str, str]]:
        """Yield each difference's expected and actual result. ``until`` is from ``required_copy_cutoff_time``."""
        copied_seqs: list[Seq] = []
        left = iter(self._values.items())
        known = set(self._values.values())
        for seq, value in node.messages:
            actual = f"it had {value} at sequence {seq}"
            if self._origin.is_mirror and self._values.get(seq, value) != value:
                yield f"{self._values[seq]} at sequence {seq}", actual
            if value in self._foreign:
                continue
            origin_seq = seq if self._origin.is_mirror else 0  # Only a mirror keeps the origin's sequence numbers.
            if not self._origin.may_copy_message(origin_seq, self._subjects.get(value, "")):
                yield "only messages that match its filter and start sequence", actual
            if self._is_only_source and value not in known and value not in self._subjects:
                yield "only messages that the origin stored", actual
            if value in known and value not in self._unsure:
                found = next(
                    (at for at, theirs in left if theirs == value and self._is_possible_copy_position(at, seq)), 0
                )
                if not found:
                    places = ", ".join(str(at) for at, theirs in self._values.items() if theirs == value)
                    yield f"{value} once and in order, as the origin has it at sequence {places}", actual
                copied_seqs.append(found)
        if not self._copy_removes:
            yield from self._find_missing_messages(node, copied_seqs, until)

    def _is_possible_copy_position(self, origin_seq: Seq, seq: Seq) -> bool:
        return origin_seq == seq if self._origin.is_mirror else origin_seq >= self._origin.start

    def _find_missing_messages(
        self, node: Observed, copied_seqs: list[Seq], until: Nanos | None
    ) -> Iterator[tuple[str, str]]:
        """Yield the messages that the copy lacks although the origin kept them until they could be copied."""
        values = {value for _, value in node.messages}
        times, last = Counter(self._values.values()), max(copied_seqs, default=0)
        first = next((seq for seq in copied_seqs if seq and times[self._values[seq]] == 1), NEVER)
        for seq, value in self._values.items():
            if value in values or not self._origin.must_copy_message(seq, self._subjects.get(value, "")):
                continue
            # An interest stream keeps messages for a copy only after the copy has created its consumer.
            is_kept = seq in self._held or (self._retention == "interest" and seq > first)
            is_kept = is_kept or (self._retention == "workqueue" and seq not in self._taken)
            is_due = until is not None and self._completed.get(seq, NEVER if self._subjects else 0) <= until
            if is_kept and (seq < last or is_due):
                yield (
                    f"{value}, which the origin stored at sequence {seq}",
                    f"it had {format_count(len(node.messages), 'message')} without it",
                )
