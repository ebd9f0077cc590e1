"""Checkers for the final state: P3 (losses), P4 (phantoms), and R11, R12, L2 and L5 (convergence).

Lost messages are classified separately for each publishing client, as in Jepsen. Lost messages form a *prefix* if they
precede all of the client's surviving messages, and a *postfix* if they follow all of the surviving messages. Messages
lost between two surviving messages are classified as *middle*. Losses are also reported per server, because a replica
that lacks a message has diverged even if other replicas still hold the message.
"""

from collections import Counter
from itertools import zip_longest
from typing import Final

from refjs.core.types.units import Seq
from refjs.support.wording import format_count, join_with_and
from sim.checkers.evidence import Evidence, Publish
from sim.checkers.expectations import Removals, may_be_purged_late
from sim.checkers.leadership import had_time_to_recover
from sim.checkers.missing_messages import Loss, Messages, find_loss, is_content_known
from sim.checkers.origins import mirror_and_source_origins
from sim.checkers.uptimes import servers_running_at_end
from sim.checkers.verdict import Finding, Kind, Verdict, format_violation, seconds, verdict_from_findings
from sim.histories.records import Action, Mark, Marked, Observed, Outcome, Position, VectorPlayed
from sim.plans.actions import TRACE_PREFIX, Backup, Converse, Play, Send, Survey, Vary

_DIGEST_SHOWN: Final = 16
ELSEWHERE: Final = "it was published to"
"""The phrase that a P4 violation contains if the stored message belongs to another stream."""
P3: Final = "no acknowledged publish is lost or altered, on any server"
P4: Final = "every stored message was published by a client and was not rejected"
R11: Final = "replicas at the same log position have the same state digest"
R12: Final = "no consumer refers to a sequence beyond its stream's last sequence"
L2: Final = "every live replica has caught up by the end of the run"
L5: Final = "a server with an empty disk recovers from its peers, and a permanently lost server is replaced"


def check_no_lost_messages(evidence: Evidence) -> Verdict:
    """P3: check that every live server holds each acknowledged message at its sequence.

    A message may be missing only because of a removal request or a stream limit. Properties W1 and W2 cover work queues
    and interest streams, in which consumer acks remove messages. The check for lost messages is skipped if the history
    records neither the servers' messages nor the servers' stream lists.
    """
    findings: list[Finding] = []
    examined = 0
    if not is_content_known(evidence):
        return verdict_from_findings("P3", P3, findings, examined=examined)
    for stream, messages, loss in _find_losses_by_stream(evidence):
        examined += len(messages.original)
        nodes = evidence.observed.get(stream, [])
        if not nodes:
            findings += _describe_lost_stream(evidence, stream, list(loss.everywhere))
            continue
        expected = f"every replica of {stream} to hold the message"
        for first, actual in _describe_loss_groups(messages, loss):
            cause = (
                "; a retried purge may have been applied again" if may_be_purged_late(evidence, stream, first) else ""
            )
            findings.append(format_violation(nodes[0].at, first, expected=expected, actual=actual + cause))
    return verdict_from_findings("P3", P3, findings, examined=examined)


def count_lost_messages(evidence: Evidence) -> int:
    """Return the number of messages that violate P3 on at least one server."""
    return sum(len(loss.merge()) for _, _, loss in _find_losses_by_stream(evidence))


def _find_losses_by_stream(evidence: Evidence) -> list[tuple[str, Messages, Loss]]:
    """Return each stream that P3 covers, its acknowledged messages, and its loss."""
    found: list[tuple[str, Messages, Loss]] = []
    for stream, publishes in evidence.publishes.items():
        removals = Removals(evidence, stream)
        if removals.terms.retention == "limits" and not evidence.may_be_gone(stream):
            messages = Messages(publishes)
            found.append((stream, messages, find_loss(evidence, stream, messages, removals)))
    return found


def _describe_lost_stream(evidence: Evidence, stream: str, lost: list[Publish]) -> list[Finding]:
    if not lost:
        return []
    actual = f"no server holds the stream {stream}, although {_format_publish_count_with_verb(lost)} acknowledged"
    return [format_violation(evidence.ended_at, lost[0], expected="the message to be stored", actual=actual)]


def check_no_phantom_messages(evidence: Evidence) -> Verdict:
    """P4: check that every stored message was published by a client and is not stored more often than it was sent.

    A publish that was never acknowledged but is stored is counted as "recovered", not as a violation. The checker
    ignores messages that a conformance vector published, because the vector checks its own messages.
    """
    findings: list[Finding] = []
    examined = 0
    recovered: set[str] = set()
    reported = evidence.publishes.keys() | {request.record.target for request in evidence.asked(Action.CREATE_STREAM)}
    has_conversations = bool(evidence.of(VectorPlayed)) or _has_unrecorded_publisher(evidence)
    copies = {origin.copy for origin in mirror_and_source_origins(evidence)}
    for stream, nodes in evidence.observed.items():
        if stream in copies or (has_conversations and stream not in reported):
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
                    _format_unexpected_value_violation(evidence, node, seq, value)
                    for seq, value in node.messages
                    if value not in attempted
                ]
            if len(held) < len(node.messages):
                findings += _find_excess_stored_copies(node, publishes, evidence.sent_one_way(stream))
    return verdict_from_findings("P4", P4, findings, examined=examined, note=_describe_stored_but_unacked(recovered))


def _has_unrecorded_publisher(evidence: Evidence) -> bool:
    """Return whether the plan has a client that publishes to streams of its own without recording the messages."""
    actions = () if evidence.plan is None else evidence.plan.clients or ()
    return any(isinstance(action, Backup | Converse | Play | Send | Survey | Vary) for action in actions)


def _format_unexpected_value_violation(evidence: Evidence, node: Observed, seq: Seq, value: str) -> Finding:
    """Return a violation for a value that a stream should not hold, with the publish that the value came from."""
    sent = {name: each for name, all_of in evidence.publishes.items() for each in all_of if each.value == value}
    origin = next(
        (f"{ELSEWHERE} {name}" for name in sent if name != node.stream), "no client published it successfully"
    )
    return format_violation(
        node.at,
        next(iter(sent.values()), _describe_final_read(node)),
        expected=f"no message {value!r} in {node.stream} because {origin}",
        actual=f"{node.server} held it as sequence {seq}",
    )


def _describe_final_read(node: Observed) -> str:
    return f"final read of {node.stream} on {node.server}"


def _find_excess_stored_copies(node: Observed, publishes: list[Publish], one_way: list[Publish]) -> list[Finding]:
    """Return a violation for each value that a server holds more often than it was sent.

    The checker skips a value if two different leaders may have accepted one of its publishes. ``one_way`` lists the
    publishes that only one leader could have accepted.
    """
    sent, reports = _count_send_attempts(publishes), _count_send_attempts(one_way)
    return [
        format_violation(
            node.at,
            next(publish for publish in publishes if publish.value == value),
            expected=f"at most {format_count(sent[value], 'copy')} in {node.stream}, one for each attempt",
            actual=f"{node.server} held {times} copies",
        )
        for value, times in Counter([value for _, value in node.messages]).items()
        if 0 < sent[value] == reports[value] < times
    ]


def _count_send_attempts(publishes: list[Publish]) -> Counter[str]:
    """Return the number of send attempts for each value, omitting values with an unknown outcome."""
    sent: Counter[str] = Counter()
    for publish in publishes:
        sent[publish.value] += publish.attempts
    for publish in publishes:
        if publish.outcome is Outcome.UNKNOWN:
            del sent[publish.value]
    return sent


def check_replicas_converge(evidence: Evidence) -> Verdict:
    """R11: check that replicas at the same log position have the same state.

    Property L2 checks that all replicas eventually reach the same position.
    """
    findings: list[Finding] = []
    for nodes in evidence.observed.values():
        first: dict[tuple[Seq, int], Observed] = {}
        for node in nodes:
            other = first.setdefault((node.last_seq, node.applied), node)
            if node.digest != other.digest:
                findings.append(_format_replica_mismatch_violation(other, node))
    # A stream with only one replica is not counted, because there is no second replica to compare.
    examined = sum(len(nodes) for nodes in evidence.observed.values() if len(nodes) > 1)
    return verdict_from_findings("R11", R11, findings, examined=examined)


def check_replicas_caught_up(evidence: Evidence) -> Verdict:
    """L2: check that all live replicas of a stream have the same last sequence at the end of the run."""
    findings = [finding for _, finding in _find_lagging_servers(evidence, "the faults were healed")]
    up = len(servers_running_at_end(evidence.servers, evidence.marks))
    examined = up * len(evidence.observed) if up > 1 else 0  # a single server cannot lag
    return verdict_from_findings("L2", L2, findings, examined=examined, kind=Kind.LIVENESS)


def check_servers_caught_up(evidence: Evidence) -> Verdict:
    """L5: check that every server that joined or lost its disk is running and has caught up by the end of the run.

    A permanently lost server must be removed from the cluster and from every stream's placement.
    """
    wiped = {mark.server: mark for mark in evidence.marks if mark.mark is Mark.WIPED}
    findings = [
        finding for mark in wiped.values() for finding in _find_unrecovered_replicas(evidence, mark, "lost its disk")
    ]
    gone = {mark.server for mark in evidence.marks if mark.mark is Mark.GONE}
    down = set(wiped) - set(servers_running_at_end(evidence.servers, evidence.marks)) - gone
    findings += [
        format_violation(
            evidence.ended_at,
            f"restart of {server} after it lost its disk at {seconds(wiped[server].at)}",
            expected="a running server",
            actual="the run ended and the server had never restarted",
        )
        for server in sorted(down)
    ]
    changes = [
        mark for mark in evidence.marks if mark.mark in (Mark.JOINED, Mark.GONE) and had_time_to_recover(evidence)
    ]
    for mark in changes:
        findings += (
            _find_lost_server_references(evidence, mark)
            if mark.mark is Mark.GONE
            else _find_unrecovered_replicas(evidence, mark, "joined")
        )
    return verdict_from_findings("L5", L5, findings, examined=len(wiped) + len(changes), kind=Kind.LIVENESS)


def _find_unrecovered_replicas(evidence: Evidence, emptied: Marked, event: str) -> list[Finding]:
    """Return a violation for each stream in which a server lags after it started with an empty disk."""
    lagging = _find_lagging_servers(evidence, f"it {event} at {seconds(emptied.at)}")
    return [finding for server, finding in lagging if server == emptied.server]


def _find_lost_server_references(evidence: Evidence, gone: Marked) -> list[Finding]:
    """Return a violation for each remaining dependency on a permanently lost server.

    A stream may stay assigned to a permanently lost server if the stream has no live replica from which to recover.
    """
    at, request = evidence.ended_at, f"removal of {gone.server}, which was permanently lost at {seconds(gone.at)}"
    if not any(mark.mark is Mark.REMOVED and mark.server == gone.server for mark in evidence.marks):
        return [
            format_violation(
                at, request, expected="a confirmation", actual="the cluster had never confirmed the removal"
            )
        ]
    up = servers_running_at_end(evidence.servers, evidence.marks)
    return [
        format_violation(at, request, expected="a replacement", actual=f"{stream} was still assigned to {gone.server}")
        for stream, servers in evidence.placed.items()
        if gone.server in servers and any(server in up for server in servers)
    ]


def check_consumers_within_stream(evidence: Evidence) -> Verdict:
    """R12: check that no consumer has delivered or acknowledged a sequence beyond the end of its stream.

    If a consumer's start sequence is beyond the end of the stream, the consumer may be positioned just before that
    start sequence. The same applies to the sequence in a reset request. The history lacks the requests of traces, so
    M5 checks their consumers instead.
    """
    positions = [each for each in evidence.of(Position) if not each.consumer.startswith(TRACE_PREFIX)]
    findings = [
        format_violation(
            p.at,
            f"final read of consumer {p.consumer} on {p.server}",
            expected=f"a position no later than the stream's last sequence {p.last_seq}",
            actual=f"the consumer was at sequence {max(p.delivered, p.floor)}",
        )
        for p in positions
        if max(p.delivered, p.floor) > max(p.last_seq, p.start - 1) and not _is_position_from_reset(evidence, p)
    ]
    return verdict_from_findings("R12", R12, findings, examined=len(positions))


def _is_position_from_reset(evidence: Evidence, position: Position) -> bool:
    """Return whether the plan resets a consumer to the sequence that follows its final position."""
    subject = f"CONSUMER.RESET.{position.consumer.replace('/', '.')}"
    request = subject, {"seq": max(position.delivered, position.floor) + 1}
    actions = () if evidence.plan is None else evidence.plan.clients or ()
    return any(isinstance(action, Vary) and request in action.requests for action in actions)


def _find_lagging_servers(evidence: Evidence, after: str) -> list[tuple[str, Finding]]:
    """Return the server name and the violation for each live replica that lags. ``after`` names the cause."""
    up = servers_running_at_end(evidence.servers, evidence.marks)
    found: list[tuple[str, Finding]] = []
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
                format_violation(
                    furthest.at,
                    f"catch-up of {stream} on {server} after {after}",
                    expected=f"last sequence {furthest.last_seq} as on {furthest.server}",
                    actual=f"{server} was at sequence {held.get(server, 0)}",
                ),
            )
            for server in up
            if server in keepers and held.get(server, 0) < furthest.last_seq
        ]
    return found


def _describe_loss_groups(messages: Messages, loss: Loss) -> list[tuple[Publish, str]]:
    """Return the first publish and a description of each group of messages that all or some servers have lost."""
    findings: list[tuple[Publish, str]] = []
    everywhere, lacking = set(loss.everywhere.values()), loss.on_server
    by_client: dict[str, list[Publish]] = {}
    for publish in messages.acks if everywhere else []:
        if publish in everywhere or messages.original[publish] not in loss.everywhere:
            by_client.setdefault(publish.client, []).append(publish)
    for client, publishes in by_client.items():
        findings += _group_losses_by_position(client, publishes, everywhere)
    for server, lost in lacking.items():
        if lost:
            others = [other for other in lacking if other != server and not lacking[other].keys().isdisjoint(lost)]
            subject = f"{server}, like {join_with_and(others)}," if others else f"{server} alone"
            publishes = list(lost.values())
            findings.append((publishes[0], f"{subject} lacks {_format_acked_count(publishes)}"))
    return findings


def _group_losses_by_position(client: str, publishes: list[Publish], lost: set[Publish]) -> list[tuple[Publish, str]]:
    """Return one client's lost messages, grouped as before, between or after the client's surviving messages."""
    found = [index for index, publish in enumerate(publishes) if publish not in lost]
    first, last = (found[0], found[-1]) if found else (len(publishes), len(publishes))
    positions: dict[str, list[Publish]] = {}
    for index, publish in enumerate(publishes):
        if publish in lost:
            position = "prefix" if index < first else "postfix" if index > last else "middle"
            positions.setdefault(position, []).append(publish)
    return [
        (
            group[0],
            (
                f"{_format_acked_count(group)} of {client} {'are' if group[1:] else 'is'} lost on every server "
                f"({position})"
            ),
        )
        for position, group in positions.items()
    ]


def _format_acked_count(acked: list[Publish]) -> str:
    return format_count(len(acked), "acknowledged publish")


def _format_publish_count_with_verb(acked: list[Publish]) -> str:
    return f"{format_count(len(acked), 'publish')} {'was' if len(acked) == 1 else 'were'}"


def _describe_stored_but_unacked(recovered: set[str]) -> str:
    """Return a note with the number of messages that were stored but never acknowledged."""
    return f"{format_count(len(recovered), 'unacknowledged publish')} stored" if recovered else ""


def _format_replica_mismatch_violation(one: Observed, other: Observed) -> Finding:
    """Describe the first difference between two replicas that have the same last sequence."""
    expected = f"state digest {one.digest[:_DIGEST_SHOWN]} as on {one.server}"
    actual = f"{other.server} held the same messages with the digest {other.digest[:_DIGEST_SHOWN]}"
    for mine, theirs in zip_longest(one.messages, other.messages):
        if mine != theirs:
            expected, actual = (
                f"{_describe_message(mine)} as on {one.server}",
                f"{other.server} held {_describe_message(theirs)}",
            )
            break
    return format_violation(other.at, _describe_final_read(other), expected=expected, actual=actual)


def _describe_message(message: tuple[Seq, str] | None) -> str:
    return "no further message" if message is None else f"{message[1]} at sequence {message[0]}"
