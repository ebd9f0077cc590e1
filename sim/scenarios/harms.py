"""States the harm of a failed run in one sentence with one count.

A harm breaks a guarantee that applications rely on with any JetStream server. Some of the properties that are not
listed here describe stricter behaviour of refjs, such as exact delivery counts across a leader change.
"""

from dataclasses import replace
from functools import partial
from itertools import combinations
from typing import Final, NamedTuple, TypeGuard, final

import msgspec

from refjs.core.cluster.groups.logs import META
from refjs.support.wording import format_count, join_with_and
from sim.checkers.catalogue import PROPERTY_IDS
from sim.checkers.deletions import correct_stream_deletions
from sim.checkers.evidence import Evidence, collect
from sim.checkers.leadership import election_deadline, leaders_at
from sim.checkers.lost_messages import count_lost_messages
from sim.checkers.uptimes import servers_running_at_end
from sim.checkers.verdict import CheckResult, Kind, Verdict, seconds, time_of_violation
from sim.histories.history import History
from sim.histories.records import Completed, Outcome, Pulled, Sized
from sim.scenarios.run_checks import check_run
from sim.world.world import NEVER


class HarmType(NamedTuple):
    """``sentence`` has a placeholder for a count of ``noun``."""

    properties: tuple[str, ...]
    sentence: str
    noun: str


HARM_TYPES: Final = {
    "crash": HarmType(("server",), "A server process crashed or hung {}", "time"),
    "vanished": HarmType(("M1",), "A server lost the stream or consumer of {}", "confirmed creation"),
    "lost": HarmType(("P3", "W1", "W2"), "At least one replica lost {}", "acknowledged message"),
    "reused": HarmType(("P2",), "A sequence number was reused for {}", "message"),
    "diverged": HarmType(("R11",), "The replicas of a stream differ in {}", "message"),
    "partial-batch": HarmType(("P10",), "A stream stored only part of {}", "atomic batch"),
    "lost-update": HarmType(("P7",), "A stream accepted {} with a stale revision", "write"),
    "phantom": HarmType(("P4",), "A stream holds a refused or extra copy of {}", "message"),
    "reordered": HarmType(("P1", "P5"), "A stream stored {} out of order", "message"),
    "undeleted": HarmType(("P11", "M6"), "The cluster undid {}", "confirmed removal"),
    "bad-copy": HarmType(("P12",), "A mirror or source differs from its origin on {}", "server"),
    "redelivered": HarmType(("C6",), "A consumer made {} after a confirmed ack", "delivery"),
    "leaderless": HarmType(("L1",), "The cluster left {} without a leader", "Raft group"),
    "behind": HarmType(("L2",), "A replica stayed {} behind its peers", "message"),
    "undelivered": HarmType(("C4",), "A consumer failed to deliver {}", "message"),
    "unanswered": HarmType(("L3",), "The healed cluster did not serve {}", "request"),
    "retained": HarmType(("W3",), "A stream kept {} after the last ack", "message"),
    "duplicate": HarmType(("P6",), "Deduplication failed for {}", "publish"),
    "unnumbered": HarmType((), "A stream acknowledged {} without a sequence number", "duplicate"),
}
"""The types of harm by name, with the worst first."""
HARMFUL: Final = frozenset(name for harm in HARM_TYPES.values() for name in harm.properties)
"""The properties that hold for any JetStream server."""


@final
class Harm(msgspec.Struct, frozen=True):
    """One type of harm that a run showed. ``example`` is the first violation, with the ID of its property."""

    name: str
    kind: Kind
    sentence: str
    example: str

    @property
    def property_id(self) -> str:
        """The property that ``example`` violates."""
        return self.example.partition(":")[0]


def find_harms(history: History, result: CheckResult) -> list[Harm]:
    """Return the harms of a run, with the worst first. A loss that no cluster could prevent is not a harm."""
    unnumbered = [each for each in history.records if _is_ack_without_sequence(each)]
    if (corrected := _correct_history(history)) is not history:
        history, result = corrected, _recheck_corrected_history(corrected, result)
    violated = [each for each in result.verdicts if each.kind not in (Kind.OK, Kind.ALLOWED_LOSS)]
    evidence, harms = collect(history, without_deleted=True), list[Harm]()
    violated = [
        _drop_findings_before_deadline(evidence, each) if each.property_id == "L3" else each for each in violated
    ]
    for name, harm in HARM_TYPES.items():
        verdicts = [each for each in violated if each.property_id in harm.properties]
        if count := sum(_count_items_affected_by_violation(evidence, each) for each in verdicts):
            first, sentence = verdicts[0], harm.sentence.format(format_count(count, harm.noun))
            example = _max_replica_lag(evidence)[1] if name == "behind" else first.findings[0]
            harms.append(Harm(name, first.kind, f"{sentence}.", f"{first.property_id}: {example}"))
    if unnumbered:
        sentence = HARM_TYPES["unnumbered"].sentence.format(format_count(len(unnumbered), "duplicate"))
        example = f"P2: at {seconds(unnumbered[0].at)}, {unnumbered[0].client} got an ack with the sequence 0"
        harms.append(Harm("unnumbered", Kind.SAFETY, f"{sentence}.", example))
    return harms


def keep_harmful_violations(history: History, result: CheckResult) -> CheckResult:
    """Return the verdicts on nats-server, in which a property is violated only if ``find_harms`` finds its harm."""
    harms = find_harms(history, result)
    harmed = {name for harm in harms for name in HARM_TYPES[harm.name].properties}
    if (corrected := _correct_history(history)) is not history:
        result = _recheck_corrected_history(corrected, result)

    def judge(verdict: Verdict) -> Verdict:
        if verdict.property_id == "P2" and verdict.ok and harms and harms[-1].name == "unnumbered":
            return replace(verdict, kind=Kind.SAFETY, findings=(harms[-1].example.removeprefix("P2: "),))
        is_harmless = verdict.property_id in HARMFUL - harmed and verdict.kind is not Kind.ALLOWED_LOSS
        return replace(verdict, kind=Kind.OK, findings=(), latest=()) if is_harmless else verdict

    return CheckResult(tuple(map(judge, result.verdicts)))


def _correct_history(history: History) -> History:
    """Return a history without the replies that would mislead the checkers, or ``history`` if it has none."""
    if any(map(_is_ack_without_sequence, history.records)):
        # The checkers would report a message with the sequence 0 as lost, and that sequence as reused.
        unknown = partial(msgspec.structs.replace, outcome=Outcome.UNKNOWN, duplicate=False)
        history = History(
            records=[unknown(each) if _is_ack_without_sequence(each) else each for each in history.records]
        )
    return correct_stream_deletions(history)


def _recheck_corrected_history(history: History, result: CheckResult) -> CheckResult:
    """Return the verdicts on a corrected history. Those that no checker gave, such as a crash, are kept."""
    checked = check_run(history, [each.property_id for each in result.verdicts if each.property_id in PROPERTY_IDS])
    new = {each.property_id: each for each in checked.verdicts}
    return CheckResult(tuple(new.get(each.property_id, each) for each in result.verdicts))


def _is_ack_without_sequence(record: object) -> TypeGuard[Completed]:
    return isinstance(record, Completed) and record.duplicate and not record.seq


def _drop_findings_before_deadline(evidence: Evidence, verdict: Verdict) -> Verdict:
    """Drop the requests that went unanswered before the recovery deadline. L3 also expects answers between faults."""
    late = tuple(each for each in verdict.latest if time_of_violation(each) >= election_deadline(evidence))
    return replace(verdict, findings=late, latest=late)


def _count_items_affected_by_violation(evidence: Evidence, verdict: Verdict) -> int:
    streams = evidence.observed.values()
    match verdict.property_id:
        case "P3":
            return count_lost_messages(evidence)
        case "R11":
            read = [[node for node in nodes if node.digest] for nodes in streams]
            pairs = [pair for nodes in read for pair in combinations(nodes, 2)]
            pairs = [
                (one, other) for one, other in pairs if one.last_seq == other.last_seq and one.digest != other.digest
            ]
            differing = {(one.stream, seq) for one, other in pairs for seq, _ in {*one.messages} ^ {*other.messages}}
            return len(differing) or min(len(pairs), 1)  # Only a subject or a timestamp may differ.
        case "L2":
            return _max_replica_lag(evidence)[0]
        case "L1":
            return (
                _count_leaderless_groups(evidence) if verdict.examined else 0
            )  # Otherwise the plan was too short to tell.
        case "C6":
            return _count_redeliveries_after_ack(evidence)
        case _:
            return len(verdict.latest)


def _count_leaderless_groups(evidence: Evidence) -> int:
    """Count the groups that still have no leader at the end. A scaled stream may get a new group, or need none."""
    leaders = leaders_at(evidence.marks, evidence.ended_at)
    led = {group.rsplit("-", 1)[0] for group, servers in leaders.items() if servers}
    single = {f"$G/{stream}" for stream, servers in evidence.placed.items() if len(servers) == 1}
    needed = {META, *(f"$G/{stream}" for stream in evidence.observed)}
    return len(needed - led - single)


def _max_replica_lag(evidence: Evidence) -> tuple[int, str]:
    """Return the largest lag of a replica, and the positions. An unreadable replica is judged by its last report."""
    reported = {(each.stream, each.server): each.last_seq for each in evidence.of(Sized)}
    running, lags = servers_running_at_end(evidence.servers, evidence.marks), [(0, "")]
    for stream, nodes in evidence.observed.items():
        ends = {n.server: n.last_seq if n.digest else reported.get((stream, n.server), 0) for n in nodes}
        peers = {name: ends.get(name, 0) for name in evidence.placed.get(stream, ends) if name in running}
        positions = join_with_and(f"{seq} on {name}" for name, seq in (ends | peers).items())
        lags += [(max(ends.values()) - seq, f"the last sequence of {stream} was {positions}") for seq in peers.values()]
    return max(lags)


def _count_redeliveries_after_ack(evidence: Evidence) -> int:
    """Count the deliveries that a client requested after the message's ack had been confirmed.

    C6 also infers when a delivery was sent from the ack wait, but a new nats-server leader may redeliver sooner.
    """
    confirmed = {(each.consumer, each.seq): each.at for each in reversed(evidence.confirmed_acks)}
    pulled = {(each.client, each.pull): each.at for each in evidence.of(Pulled)}
    return sum(
        pulled.get((each.client, each.pull), each.at) > confirmed.get((each.consumer, each.seq), NEVER)
        for each in evidence.delivered
    )
