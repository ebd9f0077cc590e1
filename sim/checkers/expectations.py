"""Derives from the recorded requests which messages a stream may lose and which messages a consumer must deliver.

A message may be missing only because of a delete, a purge or a stream limit that could have been reached. If the
history records no API requests, no message may be missing and every consumer must deliver every message.
"""

from bisect import bisect_right
from collections.abc import Callable
from typing import Final, final

from refjs.core.subject.grammar import matches
from refjs.core.types.units import Nanos, Seq
from sim.checkers.evidence import Evidence, Publish
from sim.checkers.origins import possibly_copied_values
from sim.histories.records import Action, ConsumerTerms, Observed, Outcome, Requested, StreamTerms
from sim.world.world import NEVER

Test = Callable[[Publish], bool]

MESSAGE_BYTES_MAX: Final = 64 * 2**20
"""The upper bound on the size of a message, which is the largest allowed ``max_payload``."""


@final
class _Purge:
    """One purge request and the messages that it may have removed."""

    __slots__ = ("_completed", "_left_from", "_record", "_subject")

    def __init__(self, record: Requested, completed: Nanos, publishes: list[Publish], held: dict[str, Seq]) -> None:
        self._record = record
        self._completed = completed
        self._subject = record.subject.encode()
        self._left_from = self._first_kept_seq(publishes, held) if record.keep else NEVER

    def may_remove(self, publish: Publish) -> bool:
        """Return whether the purge may have removed the message."""
        if publish.seq >= self._left_from or not _may_match_subject(self._subject, publish):
            return False
        return publish.seq < self._record.seq if self._record.seq else publish.invoked < self._completed

    def _first_kept_seq(self, publishes: list[Publish], held: dict[str, Seq]) -> Seq:
        """Return the sequence from which a purge with the ``keep`` option certainly kept every message."""
        known: set[Seq] = set()
        elsewhere = 0
        for publish in publishes:
            if publish.outcome is not Outcome.FAIL and publish.invoked < self._completed:
                seq = publish.seq or held.get(publish.value, 0)
                if seq and _may_match_subject(self._subject, publish):
                    known.add(seq)
                elsewhere += not seq
        left = self._record.keep - elsewhere
        if left <= 0:
            return NEVER
        return sorted(known)[-left] if len(known) >= left else 0


@final
class Removals:
    """The deletes and purges that clients requested for one stream, together with the stream's limits."""

    __slots__ = (
        "_age_ns",
        "_by_subject",
        "_copied",
        "_deleted",
        "_held",
        "_kept_from",
        "_messages",
        "_originals",
        "_purged_before",
        "_purges",
        "any",
        "any_or_used",
        "by_request_or_limit",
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
                self._purges.append(_Purge(record, request.effective_by, publishes, held))
            elif record.seq:
                self._kept_from = max(self._kept_from, record.seq)
            else:
                self._purged_before = max(self._purged_before, request.effective_by)
        asked = self._deleted or self._kept_from or self._purged_before or self._purges
        ever = evidence.all_terms(stream)
        self._messages = _min_messages_to_evict(ever)
        self.per_subject: int = min((t.max_msgs_per_subject for t in ever if t.max_msgs_per_subject > 0), default=0)
        """The lowest per-subject message limit that the stream ever had, or 0 if it had none."""
        self._by_subject = _by_subject(publishes) if self.per_subject else {}
        self._age_ns = _min_expiry_age(ever, evidence)
        self.by_request_or_limit = bool(asked) or any(map(_has_limits, ever))
        """Whether a request or a limit may have removed any message."""
        self._copied = possibly_copied_values(evidence, stream) if self.terms.retention == "workqueue" else set()
        self.any = self.by_request_or_limit or bool(self._copied)
        """Whether a request, a limit or the ack of a work queue's copy may have removed any message."""
        self.any_or_used = self.any or self.terms.retention != "limits"
        """Whether a request, a limit or a consumer's ack may have removed any message."""
        self._held = {seq for node in nodes for seq, _ in node.messages} if self.any_or_used else None
        acked = publishes if self.by_request_or_limit else []
        self._originals = {each.seq: each for each in acked if each.outcome is Outcome.OK and not each.duplicate}

    def was_never_removed(self, seq: Seq) -> bool:
        """Return whether a message was certainly never removed.

        A message was never removed if the stream cannot remove messages, or if a server holds the message at the end of
        the run.
        """
        return self._held is None or seq in self._held

    def may_be_removed(self, publish: Publish) -> bool:
        """Return whether a delete, a purge or the ack of a work queue's copy may have removed the message.

        A publish that was acknowledged as a duplicate refers to an older message, which any earlier delete or purge may
        have removed.
        """
        if publish.value in self._copied or (self.by_request_or_limit and publish.duplicate and publish.attempts == 1):
            return True
        original = self._originals.get(publish.seq) if publish.duplicate else None
        if original is not None and original.value == publish.value:  # No earlier attempt of its own was stored.
            publish = original
        if publish.seq in self._deleted or publish.seq < self._kept_from or publish.invoked < self._purged_before:
            return True
        return any(purge.may_remove(publish) for purge in self._purges)

    def may_be_missing_predicate(self, node: Observed, subjects: dict[str, str]) -> Test:
        """Return a predicate for whether a message may be missing from a server.

        ``subjects`` maps the values that the server holds to their subjects.
        """
        first = node.messages[0][0] if node.messages else node.last_seq + 1
        first_within, old = node.last_seq + 1 - self._messages, node.at - self._age_ns
        oldest: dict[str, Seq] = {}
        for seq, value in node.messages if self.per_subject else ():
            oldest.setdefault(subjects.get(value, ""), seq)

        def excused(publish: Publish) -> bool:
            if publish.seq < first and (publish.seq < first_within or publish.invoked <= old):
                return True
            is_oldest = publish.seq < oldest.get(publish.subject, NEVER)
            return (is_oldest and self._may_be_over_subject_limit(publish)) or self.may_be_removed(publish)

        return excused

    def _may_be_over_subject_limit(self, publish: Publish) -> bool:
        """Return whether the per-subject limit may have removed a message to make room for later messages."""
        if not self.per_subject:
            return False
        seqs = self._by_subject.get(publish.subject, [])
        return len(seqs) - bisect_right(seqs, publish.seq) >= self.per_subject


@final
class Interest:
    """Describes which messages of its stream a consumer must deliver."""

    __slots__ = ("_filter", "_from_seq", "_requested", "_since", "_unspecified", "name", "terms")

    def __init__(self, evidence: Evidence, name: str) -> None:
        self.name: Final = name
        self.terms = evidence.consumer_terms().get(name) or ConsumerTerms()
        self._filter = self.terms.filter_subject.encode()
        self._unspecified = f"{name.partition('/')[0].lower()}.unsaid".encode()
        """The subject assumed for a publish whose subject was not recorded. A wildcard filter matches this subject."""
        self._from_seq = self.terms.opt_start_seq
        self._since: Nanos = 0
        created = [r for r in evidence.asked(Action.CREATE_CONSUMER) if r.record.target == name]
        self._requested: Nanos = created[0].invoked if created else 0
        if created and self.terms.deliver_policy not in {"all", "by_start_sequence"}:
            self._since = created[0].effective_by

    def must_deliver(self, publish: Publish) -> bool:
        """Return whether the consumer must deliver the message."""
        return publish.seq >= self._from_seq and publish.invoked >= self._since and self.matches_filter(publish)

    def may_deliver(self, publish: Publish) -> bool:
        """Return whether the consumer's start position can include the message."""
        is_before_start = self.terms.deliver_policy == "new" and publish.effective_by < self._requested
        return publish.seq >= self._from_seq and not is_before_start and self.matches_filter(publish)

    def matches_filter(self, publish: Publish) -> bool:
        """Return whether the message matches the consumer's filter."""
        return not self._filter or matches(self._filter, publish.subject.encode() or self._unspecified)


def may_be_purged_late(evidence: Evidence, stream: str, lost: Publish) -> bool:
    """Return whether a late attempt at a retried purge would explain the loss of a message on every server."""
    held = {seq for node in evidence.observed.get(stream, []) for seq, _ in node.messages}
    kept = [each for each in evidence.publishes[stream] if each.seq <= lost.seq and each.seq in held]
    filters = [
        each.record.subject.encode()
        for each in evidence.asked(Action.PURGE)
        if each.record.target == stream and each.attempts > 1 and not each.record.seq
    ]
    return any(
        _may_match_subject(subject, lost) and not any(_may_match_subject(subject, each) for each in kept)
        for subject in filters
    )


def _may_match_subject(pattern: bytes, publish: Publish) -> bool:
    """Return whether a message may match a subject pattern. A message with no recorded subject matches any pattern."""
    return not pattern or not publish.subject or matches(pattern, publish.subject.encode())


def _by_subject(publishes: list[Publish]) -> dict[str, list[Seq]]:
    """Return the sorted sequences that each subject may have had, using ``NEVER`` for an unknown sequence.

    A retried publish may have been stored once per attempt, because the duplicate window can expire between attempts.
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


def _min_messages_to_evict(ever: list[StreamTerms]) -> int:
    """Return the fewest newer messages that can make ``max_msgs`` or ``max_bytes`` remove an older message."""
    limits = [terms for terms in ever if terms.discard == "old"]
    counts = [terms.max_msgs for terms in limits if terms.max_msgs > 0]
    counts += [terms.max_bytes // MESSAGE_BYTES_MAX for terms in limits if terms.max_bytes > 0]
    return min(counts, default=NEVER)


def _min_expiry_age(ever: list[StreamTerms], evidence: Evidence) -> Nanos:
    """Return the minimum age of a message that ``max_age`` removed, allowing for clock errors."""
    ages = [terms.max_age for terms in ever if terms.max_age > 0]
    if ages and evidence.had_wrong_clocks():
        return 0
    return min(ages, default=NEVER) - evidence.bounds.clock_ns


def _has_limits(terms: StreamTerms) -> bool:
    limits = terms.max_msgs, terms.max_bytes, terms.max_age, terms.max_msgs_per_subject
    return any(limit > 0 for limit in limits)
