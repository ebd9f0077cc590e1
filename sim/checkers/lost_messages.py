"""Checkers for the final state: P3 (losses), P4 (phantoms), P12 (mirrors), and R11, R12, L2 and L5 (convergence).

Lost messages are classified separately for each publishing client, as in Jepsen. Lost messages form a *prefix* if they
precede all of the client's surviving messages, and a *postfix* if they follow all of the surviving messages. Messages
lost between two surviving messages are classified as *middle*. Losses are also reported per server, because a replica
that lacks a message has diverged even if other replicas still hold the message.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

from refjs.types.units import Seq
from sim.checkers.evidence import Evidence, Publish
from sim.checkers.expectations import Removals, Test
from sim.checkers.leadership import had_time_to_recover
from sim.checkers.uptimes import up_at_the_end
from sim.checkers.verdict import Kind, Verdict, conclude, seconds
from sim.histories.records import Action, Listed, Mark, Marked, Observed, Outcome, Position, VectorPlayed
from sim.wording import counted

ELSEWHERE: Final = "it was published to"
"""The phrase that a P4 violation contains if the stored message belongs to another stream."""
P3: Final = "no acknowledged publish is lost or altered, on any server"
P4: Final = "every stored message was published by a client and was not rejected"
P12: Final = "a mirror or sourcing stream has each message of its origin exactly once, in order"
R11: Final = "replicas at the same log position have the same state digest"
R12: Final = "no consumer refers to a sequence beyond its stream's last sequence"
L2: Final = "every live replica has caught up by the end of the run"
L5: Final = "a server with an empty disk recovers from its peers, and a permanently lost server is replaced"


def nothing_lost(evidence: Evidence) -> Verdict:
    """P3: check that every live server holds each acknowledged message at its sequence.

    A message may be missing only because of a removal request or a stream limit. Properties W1 and W2 cover work queues
    and interest streams, in which consumer acks remove messages. The check for lost messages is skipped if the history
    records neither the servers' messages nor the servers' stream lists.
    """
    findings: list[str] = []
    examined = 0
    if not evidence.observed and not evidence.of(Listed):
        return conclude("P3", P3, findings, examined=examined)
    for stream, publishes in evidence.publishes.items():
        removals = Removals(evidence, stream)
        if removals.terms.retention != "limits" or evidence.may_be_gone(stream):
            continue
        acked = [publish for publish in publishes if publish.outcome is Outcome.OK]
        examined += len(acked)
        nodes = evidence.observed.get(stream, [])
        subjects = {publish.value: publish.subject for publish in acked} if removals.any else {}
        if acked and not nodes:
            findings.append(f"no server holds the stream {stream}, although {_were(acked)} acknowledged")
        last_seq = {node.server: node.last_seq for node in nodes}
        lost_on = {
            node.server: _missing(
                acked, dict(node.messages), removals.excuses(node, subjects) if removals.any else None
            )
            for node in nodes
        }
        findings += _losses(acked, lost_on, last_seq)
    return conclude("P3", P3, findings, examined=examined)


def no_phantoms(evidence: Evidence) -> Verdict:
    """P4: check that every stored message was published by a client and is not stored more often than it was sent.

    A publish that was never acknowledged but is stored is counted as "recovered", not as a violation. The checker
    ignores messages that a conformance vector published, because the vector checks its own messages.
    """
    findings: list[str] = []
    examined = 0
    recovered: set[str] = set()
    reported = evidence.publishes.keys() | {request.record.target for request in evidence.asked(Action.CREATE_STREAM)}
    has_conversations = bool(evidence.of(VectorPlayed))
    for stream, nodes in evidence.observed.items():
        if stream in evidence.copies or (has_conversations and stream not in reported):
            continue  # P12 compares mirrors and sourcing streams with their origins.
        publishes = evidence.publishes.get(stream, [])
        attempted = {p.value for p in publishes if p.outcome is not Outcome.FAIL}
        unacked = attempted - {p.value for p in publishes if p.outcome is Outcome.OK}
        for node in nodes:
            examined += len(node.messages)
            held = {value for _, value in node.messages}
            recovered |= held & unacked
            if not held <= attempted:
                findings += [
                    f"{node.server} holds {value!r} as sequence {seq} of {stream}: {_origin(evidence, stream, value)}"
                    for seq, value in node.messages
                    if value not in attempted
                ]
            if len(held) < len(node.messages):
                findings += _held_too_often(node, publishes, evidence.sent_one_way(stream))
    return conclude("P4", P4, findings, examined=examined, note=_describe_unacked(recovered))


def _origin(evidence: Evidence, stream: str, value: str) -> str:
    """Describe the origin of a value that a stream should not hold."""
    others = [name for name, all_of in evidence.publishes.items() if any(each.value == value for each in all_of)]
    return next((f"{ELSEWHERE} {name}" for name in others if name != stream), "no client published it successfully")


def _held_too_often(node: Observed, publishes: list[Publish], one_way: list[Publish]) -> list[str]:
    """Return a violation for each value that a server holds more often than it was sent.

    The checker skips a value if two different leaders may have accepted one of its publishes. ``one_way`` lists the
    publishes that only one leader could have accepted.
    """
    sent, reports = _sent(publishes), _sent(one_way)
    return [
        f"{node.server} holds {value} {times} times in {node.stream}, and it was sent {counted(sent[value], 'time')}"
        for value, times in Counter([value for _, value in node.messages]).items()
        if 0 < sent[value] == reports[value] < times
    ]


def _sent(publishes: list[Publish]) -> Counter[str]:
    """Return the number of send attempts for each value, omitting values with an unknown outcome."""
    sent: Counter[str] = Counter()
    for publish in publishes:
        sent[publish.value] += publish.attempts
    for publish in publishes:
        if publish.outcome is Outcome.UNKNOWN:
            del sent[publish.value]
    return sent


def copied(evidence: Evidence) -> Verdict:
    """P12: check that every replica of a mirror or sourcing stream matches its origin at the end of the run."""
    findings: list[str] = []
    examined = 0
    for name, copy in evidence.copies.items():
        origins = evidence.observed.get(copy.origin, [])
        if not origins:
            findings.append(f"no server holds {copy.origin}, the origin of {name}")
            continue
        origin = max(origins, key=lambda node: node.last_seq)
        for node in evidence.observed.get(name, []):
            examined += len(node.messages)
            found = _copied_otherwise(node, origin, is_mirror=copy.is_mirror)
            findings += [f"{name} on {node.server} {found}"] if found else []
    return conclude("P12", P12, findings, examined=examined, kind=Kind.SAFETY)


def _copied_otherwise(copy: Observed, origin: Observed, *, is_mirror: bool) -> str:
    """Describe the first difference between a mirror or sourcing stream and its origin, or return an empty string."""
    for (seq, mine), (origin_seq, theirs) in zip(copy.messages, origin.messages, strict=False):
        if mine != theirs or (is_mirror and seq != origin_seq):
            return f"has {mine} at sequence {seq}, but {origin.stream} has {theirs} at sequence {origin_seq}"
    if len(copy.messages) != len(origin.messages):
        return f"has {counted(len(copy.messages), 'message')}, but {origin.stream} has {len(origin.messages)}"
    return ""


def converged(evidence: Evidence) -> Verdict:
    """R11: check that replicas at the same log position have the same state.

    Property L2 checks that all replicas eventually reach the same position.
    """
    findings: list[str] = []
    for nodes in evidence.observed.values():
        first: dict[tuple[Seq, int], Observed] = {}
        for node in nodes:
            other = first.setdefault((node.last_seq, node.applied), node)
            if node.digest != other.digest:
                findings.append(_difference(other, node))
    # A stream with only one replica is not counted, because there is no second replica to compare.
    examined = sum(len(nodes) for nodes in evidence.observed.values() if len(nodes) > 1)
    return conclude("R11", R11, findings, examined=examined)


def caught_up(evidence: Evidence) -> Verdict:
    """L2: check that all live replicas of a stream have the same last sequence at the end of the run."""
    findings = [server_last_seq for _, server_last_seq in _lagging_servers(evidence)]
    up = len(up_at_the_end(evidence.servers, evidence.marks))
    examined = up * len(evidence.observed) if up > 1 else 0  # a single server cannot lag
    return conclude("L2", L2, findings, examined=examined, kind=Kind.LIVENESS)


def recovered(evidence: Evidence) -> Verdict:
    """L5: check that every server that joined or lost its disk is running and has caught up by the end of the run.

    A permanently lost server must be removed from the cluster and from every stream's placement.
    """
    wiped = {mark.server: mark for mark in evidence.marks if mark.mark is Mark.WIPED}
    findings = [
        f"{server_last_seq}, after its disk was lost at {seconds(wiped[server].at)}"
        for server, server_last_seq in _lagging_servers(evidence)
        if server in wiped
    ]
    gone = {mark.server for mark in evidence.marks if mark.mark is Mark.GONE}
    down = set(wiped) - set(up_at_the_end(evidence.servers, evidence.marks)) - gone
    findings += [
        f"{server} lost its disk at {seconds(wiped[server].at)} and never restarted" for server in sorted(down)
    ]
    changes = [
        mark for mark in evidence.marks if mark.mark in (Mark.JOINED, Mark.GONE) and had_time_to_recover(evidence)
    ]
    for mark in changes:
        findings += _not_replaced(evidence, mark) if mark.mark is Mark.GONE else _not_filled(evidence, mark)
    return conclude("L5", L5, findings, examined=len(wiped) + len(changes), kind=Kind.LIVENESS)


def _not_filled(evidence: Evidence, joined: Marked) -> list[str]:
    """Return a violation for each stream in which a newly joined server lags."""
    since = f"after it joined at {seconds(joined.at)}"
    return [
        f"{server_last_seq}, {since}"
        for server, server_last_seq in _lagging_servers(evidence)
        if server == joined.server
    ]


def _not_replaced(evidence: Evidence, gone: Marked) -> list[str]:
    """Return a violation for each remaining dependency on a permanently lost server.

    A stream may stay assigned to a permanently lost server if the stream has no live replica from which to recover.
    """
    since = f"{gone.server}, which was permanently lost at {seconds(gone.at)}"
    if not any(mark.mark is Mark.REMOVED and mark.server == gone.server for mark in evidence.marks):
        return [f"the cluster never confirmed the removal of {since}"]
    up = up_at_the_end(evidence.servers, evidence.marks)
    return [
        f"{stream} is still assigned to {since}"
        for stream, servers in evidence.placed.items()
        if gone.server in servers and any(server in up for server in servers)
    ]


def consumers_within_streams(evidence: Evidence) -> Verdict:
    """R12: check that no consumer has delivered or acknowledged a sequence beyond the end of its stream.

    If a consumer's start sequence is beyond the end of the stream, the consumer may be positioned just before that
    start sequence.
    """
    positions = evidence.of(Position)
    findings = [
        f"{p.consumer} on {p.server} is at sequence {max(p.delivered, p.floor)}, beyond its stream's last sequence "
        f"{p.last_seq}"
        for p in positions
        if max(p.delivered, p.floor) > max(p.last_seq, p.start - 1)
    ]
    return conclude("R12", R12, findings, examined=len(positions))


def _lagging_servers(evidence: Evidence) -> list[tuple[str, str]]:
    """Return the server name and the violation text for each live replica that lags."""
    up = up_at_the_end(evidence.servers, evidence.marks)
    found: list[tuple[str, str]] = []
    for stream, nodes in evidence.observed.items():
        furthest = max(nodes, key=lambda node: node.last_seq)
        if furthest.busy:
            continue
        held = {node.server: node.last_seq for node in nodes}
        # If the stream's placement was not recorded, only servers that hold its data count as replicas.
        keepers = evidence.placed.get(stream, held.keys())
        found += [
            (
                server,
                (
                    f"{server} is at sequence {held.get(server, 0)} of {stream}, but {furthest.server} is at "
                    f"{furthest.last_seq}"
                ),
            )
            for server in up
            if server in keepers and held.get(server, 0) < furthest.last_seq
        ]
    return found


def _missing(acked: list[Publish], held: dict[Seq, str], excused: Test | None) -> dict[str, Publish]:
    """Return the acknowledged publishes that a server does not hold at the expected sequence, keyed by value."""
    missing = {publish.value: publish for publish in acked if held.get(publish.seq) != publish.value}
    if excused is None:
        return missing
    return {value: lost for value, lost in missing.items() if lost.seq in held or not excused(lost)}


def _losses(acked: list[Publish], lost_on: dict[str, dict[str, Publish]], last_seq: dict[str, Seq]) -> list[str]:
    """Return violations for messages lost on all servers and for messages missing from individual servers.

    A message beyond a server's last sequence does not count as lost, because the server may still catch up. Property L2
    checks that every server catches up.
    """
    findings: list[str] = []
    missing = list(lost_on.values())
    everywhere = (
        {value: lost for value, lost in missing[0].items() if all(value in m for m in missing)} if missing else {}
    )
    by_client: dict[str, list[Publish]] = {}
    for publish in acked if everywhere else []:
        by_client.setdefault(publish.client, []).append(publish)
    for client, publishes in by_client.items():
        findings += _losses_by_position(client, publishes, everywhere)
    for server, lost in lost_on.items():
        server_last_seq = last_seq[server]
        alone = [
            publish for value, publish in lost.items() if value not in everywhere and publish.seq <= server_last_seq
        ]
        if alone:
            findings.append(f"{server} alone lacks {_counted(alone)}{_first(alone)}")
    return findings


def _losses_by_position(client: str, publishes: list[Publish], lost: dict[str, Publish]) -> list[str]:
    """Return one client's lost messages, grouped as before, between or after the client's surviving messages."""
    found = [index for index, publish in enumerate(publishes) if publish.value not in lost]
    first, last = (found[0], found[-1]) if found else (len(publishes), len(publishes))
    positions: dict[str, list[Publish]] = {}
    for index, publish in enumerate(publishes):
        if publish.value in lost:
            position = "prefix" if index < first else "postfix" if index > last else "middle"
            positions.setdefault(position, []).append(publish)
    return [
        f"{_counted(group)} of {client} {'is' if len(group) == 1 else 'are'} lost on every server ({position})"
        f"{_first(group)}"
        for position, group in positions.items()
    ]


def _counted(acked: list[Publish]) -> str:
    return counted(len(acked), "acknowledged publish")


def _first(group: list[Publish]) -> str:
    """Return a suffix for a violation text that names the first publish in ``group``."""
    return f": {group[0]}" if len(group) == 1 else f", starting with {group[0]}"


def _were(acked: list[Publish]) -> str:
    return f"{counted(len(acked), 'publish')} {'was' if len(acked) == 1 else 'were'}"


def _describe_unacked(recovered: set[str]) -> str:
    """Return a note with the number of messages that were stored but never acknowledged."""
    return f"{counted(len(recovered), 'unacknowledged publish')} stored" if recovered else ""


def _difference(one: Observed, other: Observed) -> str:
    """Describe the first difference between two replicas that have the same last sequence."""
    for (seq, mine), (_, theirs) in zip(one.messages, other.messages, strict=False):
        if mine != theirs:
            return (
                f"{one.server} and {other.server} drift apart at sequence {seq} of {one.stream}: {mine} versus {theirs}"
            )
    return f"{one.server} and {other.server} hold the same messages of {one.stream}, but their state digests differ"
