"""What may be gone from a stream, and what a consumer must be given: read from what was asked of them.

Only removals that were asked for excuse a missing message: a delete, a purge, or a limit that can have been reached.
Where no request was recorded, nothing is excused and every consumer wants everything.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable
from typing import Final, TypeAlias, final

from refjs.subject.grammar import matches
from refjs.types.units import Nanos, Seq
from sim.checkers.evidence import Evidence, Publish
from sim.histories.records import Action, ConsumerTerms, Observed, Outcome, Requested, StreamTerms
from sim.world.world import NEVER

Test: TypeAlias = Callable[[Publish], bool]

MESSAGE_BYTES_MAX: Final = 64 * 2**20
"""No message is larger, for that is the largest ``max_payload``."""


@final
class _Purge:
    """One purge: what it may have removed."""

    __slots__ = ("_completed", "_left_from", "_record", "_subject")

    def __init__(self, record: Requested, completed: Nanos, publishes: list[Publish], held: dict[str, Seq]) -> None:
        self._record = record
        self._completed = completed
        self._subject = record.subject.encode()
        self._left_from = self._kept(publishes, held) if record.keep else NEVER

    def may_remove(self, publish: Publish) -> bool:
        """Tell whether the purge may have removed the message."""
        if publish.seq >= self._left_from or not _may_match(self._subject, publish):
            return False
        return publish.seq < self._record.seq if self._record.seq else publish.invoked < self._completed

    def _kept(self, publishes: list[Publish], held: dict[str, Seq]) -> Seq:
        """Return from where on a purge has left everything: those that it was to keep, or any that came later."""
        known: set[Seq] = set()
        elsewhere = 0
        for publish in publishes:
            if publish.outcome is not Outcome.FAIL and publish.invoked < self._completed:
                seq = publish.seq or held.get(publish.value, 0)
                if seq and _may_match(self._subject, publish):
                    known.add(seq)
                elsewhere += not seq
        left = self._record.keep - elsewhere
        if left <= 0:
            return NEVER
        return sorted(known)[-left] if len(known) >= left else 0


@final
class Removals:
    """The removals that were asked of one stream, and its limits."""

    __slots__ = (
        "_age_ns",
        "_by_subject",
        "_deleted",
        "_held",
        "_kept_from",
        "_messages",
        "_purged_before",
        "_purges",
        "any",
        "any_or_used",
        "per_subject",
        "terms",
    )

    def __init__(self, evidence: Evidence, stream: str) -> None:
        self.terms = evidence.stream_terms(stream) or StreamTerms()
        self._deleted: set[Seq] = set()
        self._kept_from: Seq = 0
        self._purged_before: Nanos = 0
        self._purges: list[_Purge] = []
        nodes, publishes = evidence.observed.get(stream, []), evidence.publishes.get(stream, [])
        removals = evidence.removals(stream)
        held = {value: seq for node in nodes for seq, value in node.messages} if removals else {}
        for request in removals:
            record = request.record
            if record.action is Action.DELETE:
                self._deleted.add(record.seq)
            elif record.subject or record.keep:
                self._purges.append(_Purge(record, request.completed, publishes, held))
            elif record.seq:
                self._kept_from = max(self._kept_from, record.seq)
            else:
                self._purged_before = max(self._purged_before, request.completed)
        asked = self._deleted or self._kept_from or self._purged_before or self._purges
        ever = evidence.all_terms(stream)
        self._messages = _fewest(ever)
        self.per_subject: int = min((t.max_msgs_per_subject for t in ever if t.max_msgs_per_subject > 0), default=0)
        """The fewest messages that a subject ever could have, 0 where there was no limit."""
        self._by_subject = _by_subject(publishes) if self.per_subject else {}
        self._age_ns = _shortest(ever, evidence)
        self.any = bool(asked) or any(map(_is_limited, ever))
        """Whether anything may be gone at all."""
        self.any_or_used = self.any or self.terms.retention != "limits"
        """Whether anything may be gone, also because consumers have done with it."""
        self._held = {seq for node in nodes for seq, _ in node.messages} if self.any_or_used else None

    def stayed(self, seq: Seq) -> bool:
        """Tell whether a message was certainly there all along: nothing may go, or a server holds it at the end."""
        return self._held is None or seq in self._held

    def asked_for(self, publish: Publish) -> bool:
        """Tell whether a delete or purge may have removed the message; what a duplicate names is older than that."""
        if self.any and publish.duplicate and publish.attempts == 1:
            return True
        if publish.seq in self._deleted or publish.seq < self._kept_from or publish.invoked < self._purged_before:
            return True
        return any(purge.may_remove(publish) for purge in self._purges)

    def excuses(self, node: Observed, subjects: dict[str, str]) -> Test:
        """Return what tells whether a server may lack a message; ``subjects`` are those of the values it holds."""
        first = node.messages[0][0] if node.messages else node.last_seq + 1
        first_within, old = node.last_seq + 1 - self._messages, node.at - self._age_ns
        oldest: dict[str, Seq] = {}
        for seq, value in node.messages if self.per_subject else ():
            oldest.setdefault(subjects.get(value, ""), seq)

        def excused(publish: Publish) -> bool:
            if publish.seq < first and (publish.seq < first_within or publish.invoked <= old):
                return True
            is_oldest = publish.seq < oldest.get(publish.subject, NEVER)
            return (is_oldest and self._is_pushed_out(publish)) or self.asked_for(publish)

        return excused

    def _is_pushed_out(self, publish: Publish) -> bool:
        """Tell whether so many messages of its subject came after a message that the limit may have removed it."""
        if not self.per_subject:
            return False
        seqs = self._by_subject.get(publish.subject, [])
        return len(seqs) - bisect_right(seqs, publish.seq) >= self.per_subject


@final
class Interest:
    """What one consumer must be given of its stream."""

    __slots__ = ("_filter", "_from_seq", "_since", "_unspecified", "name", "terms")

    def __init__(self, evidence: Evidence, name: str) -> None:
        self.name: Final = name
        self.terms = evidence.consumer_terms().get(name) or ConsumerTerms()
        self._filter = self.terms.filter_subject.encode()
        self._unspecified = f"{name.partition('/')[0].lower()}.unsaid".encode()
        """Where a message was published of which that is not recorded: a wildcard lets it through."""
        self._from_seq = self.terms.opt_start_seq
        self._since: Nanos = 0
        created = [r for r in evidence.asked(Action.CREATE_CONSUMER) if r.record.target == name]
        if created and self.terms.deliver_policy not in {"all", "by_start_sequence"}:
            self._since = created[0].completed

    def covers(self, publish: Publish) -> bool:
        """Tell whether the consumer must be given the message."""
        return publish.seq >= self._from_seq and publish.invoked >= self._since and self.matches(publish)

    def matches(self, publish: Publish) -> bool:
        """Tell whether the consumer's filter lets the message through."""
        return not self._filter or matches(self._filter, publish.subject.encode() or self._unspecified)


def _may_match(pattern: bytes, publish: Publish) -> bool:
    """Tell whether a message may be on a subject; of some it was not recorded on which they are."""
    return not pattern or not publish.subject or matches(pattern, publish.subject.encode())


def _by_subject(publishes: list[Publish]) -> dict[str, list[Seq]]:
    """Return, sorted, the sequences that each subject may have had, the last of all where that is not known.

    Each attempt at a publish may have been stored: the stream may have forgotten the one before.
    """
    found: dict[str, list[Seq]] = {}
    known: dict[str, set[Seq]] = {}
    for publish in publishes:
        if publish.seq:
            known.setdefault(publish.subject, set()).add(publish.seq)
        elif publish.outcome is Outcome.UNKNOWN:
            found.setdefault(publish.subject, []).append(NEVER)
        found.setdefault(publish.subject, []).extend([NEVER] * (publish.attempts - 1))
    return {subject: sorted(known.get(subject, ())) + found.get(subject, []) for subject in {**known, **found}}


def _fewest(ever: list[StreamTerms]) -> int:
    """Return how many messages at least must follow one that went because there were too many, or too large ones."""
    limits = [terms for terms in ever if terms.discard == "old"]
    counts = [terms.max_msgs for terms in limits if terms.max_msgs > 0]
    counts += [terms.max_bytes // MESSAGE_BYTES_MAX for terms in limits if terms.max_bytes > 0]
    return min(counts, default=NEVER)


def _shortest(ever: list[StreamTerms], evidence: Evidence) -> Nanos:
    """Return how old a message must at least be that went for its age, by clocks that may be wrong."""
    ages = [terms.max_age for terms in ever if terms.max_age > 0]
    if ages and evidence.had_wrong_clocks():
        return 0
    return min(ages, default=NEVER) - evidence.bounds.clock_ns


def _is_limited(terms: StreamTerms) -> bool:
    limits = terms.max_msgs, terms.max_bytes, terms.max_age, terms.max_msgs_per_subject
    return any(limit > 0 for limit in limits)
