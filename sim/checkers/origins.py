"""Lists the origins of a history's mirrors and sourcing streams, and the messages that each one must copy."""

from typing import Final, NamedTuple, final

import msgspec

from refjs.core.subject.grammar import matches
from refjs.core.types.units import SECOND, Nanos, Seq
from sim.checkers.evidence import Evidence
from sim.checkers.leadership import election_deadline
from sim.histories.records import Action, Mark
from sim.plans.actions import AddStream

RESUME_NS: Final[Nanos] = 16 * SECOND
"""The time that copying needs to resume: 10 s without a heartbeat, a request that times out after 5 s, and a retry."""


@final
class _Transform(msgspec.Struct, frozen=True):
    src: str = ""


@final
class _Source(msgspec.Struct, frozen=True):
    """The fields of a mirror or source configuration that select messages."""

    name: str = ""
    filter_subject: str = ""
    subject_transforms: tuple[_Transform, ...] = ()
    opt_start_seq: Seq = 0
    opt_start_time: str | None = None
    consumer: dict[str, object] | None = None
    external: dict[str, object] | None = None


@final
class _Copying(msgspec.Struct, frozen=True):
    mirror: _Source | None = None
    sources: tuple[_Source, ...] = ()
    allow_rollup_hdrs: bool = False
    allow_msg_ttl: bool = False


class Origin(NamedTuple):
    """The stream ``copy`` mirrors or sources the stream ``name``."""

    copy: str
    name: str
    is_mirror: bool
    filters: tuple[str, ...] = ()
    start: Seq = 0
    is_exact: bool = True
    """Whether the filters and the start sequence alone determine which messages are copied."""
    obeys_headers: bool = False
    """Whether a copied rollup or TTL header may remove messages from the copy."""

    def may_copy_message(self, seq: Seq, subject: str) -> bool:
        """Return whether a message may be copied. Pass 0 or an empty string if its sequence or subject is unknown."""
        is_wanted = not self.filters or not subject or any(matches(f.encode(), subject.encode()) for f in self.filters)
        return is_wanted and not 0 < seq < self.start

    def must_copy_message(self, seq: Seq, subject: str) -> bool:
        """Return whether a message must be copied."""
        return self.is_exact and bool(subject or not self.filters) and self.may_copy_message(seq, subject)


def mirror_and_source_origins(evidence: Evidence) -> list[Origin]:
    """Return the origins of every copy. The plan of a simulated run adds further sources, filters and start options."""
    actions = () if evidence.plan is None else evidence.plan.clients or ()
    planned = {action.stream: _parse_mirror_and_sources(action) for action in actions if isinstance(action, AddStream)}
    recorded = {name: [Origin(name, each.origin, each.is_mirror)] for name, each in evidence.copies.items()}
    return [origin for name in recorded | planned for origin in planned.get(name) or recorded.get(name, [])]


def _parse_mirror_and_sources(action: AddStream) -> list[Origin]:
    usual = {"mirror": {"name": action.mirror}} if action.mirror else {"sources": [{"name": n} for n in action.sources]}
    try:
        config = msgspec.convert({**usual, **action.config}, _Copying)
    except msgspec.ValidationError:  # The servers reject such a stream.
        return []
    return [
        Origin(
            action.stream,
            source.name,
            config.mirror is not None,
            (source.filter_subject,)
            if source.filter_subject
            else tuple(t.src or ">" for t in source.subject_transforms),
            source.opt_start_seq,
            source.opt_start_time is None and source.consumer is None and source.external is None,
            config.allow_rollup_hdrs or config.allow_msg_ttl,
        )
        for source in (config.sources if config.mirror is None else (config.mirror,))
    ]


def may_remove_after_copy(evidence: Evidence, origin: Origin) -> bool:
    """Return whether a copy may have removed a message after copying it."""
    removals = evidence.asked(Action.DELETE, Action.PURGE, Action.DELETE_STREAM)
    is_limited = any(
        terms.retention != "limits"
        or max(terms.max_msgs, terms.max_bytes, terms.max_age, terms.max_msgs_per_subject) > 0
        for terms in evidence.all_terms(origin.copy)
    )
    return origin.obeys_headers or is_limited or any(each.record.target == origin.copy for each in removals)


def possibly_copied_values(evidence: Evidence, stream: str) -> set[str]:
    """Return the values of a stream that a copy may have stored, and may therefore have acknowledged."""
    taken: set[str] = set()
    for origin in mirror_and_source_origins(evidence):
        if origin.name == stream and may_remove_after_copy(evidence, origin):
            taken |= {p.value for p in evidence.publishes.get(stream, []) if origin.may_copy_message(p.seq, p.subject)}
        elif origin.name == stream:
            taken |= final_values_of_stream(evidence, origin.copy)
    return taken


def final_values_of_stream(evidence: Evidence, stream: str) -> set[str]:
    """Return the values that any replica of a stream holds at the end of the run."""
    return {value for node in evidence.observed.get(stream, []) for _, value in node.messages}


def required_copy_cutoff_time(evidence: Evidence) -> Nanos | None:
    """Return the time until which every stored message must have been copied, or None if copying may be stalled."""
    if evidence.quiet_at is None:
        return evidence.ended_at
    disturbances = [mark for mark in evidence.marks if mark.mark is not Mark.LED or mark.term > 1]
    restarts = [mark.at for mark in disturbances if mark.mark is Mark.STARTED]
    led = max([evidence.quiet_at, *restarts]) + evidence.bounds.leader_ns
    if (led + RESUME_NS if disturbances else election_deadline(evidence)) > evidence.ended_at:
        return None
    return evidence.ended_at - 2 * evidence.bounds.clock_ns
