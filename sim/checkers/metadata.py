"""Checkers for metadata: M1 (creations persist), M2 (conflicting creations), M3 (placement), M6 (deletions persist)."""

from collections.abc import Sequence
from typing import Final

from refjs.core.types.units import Nanos
from refjs.support.wording import format_count
from sim.checkers.evidence import (
    CREATIONS,
    DELETIONS,
    Evidence,
    Request,
)
from sim.checkers.leadership import had_time_to_recover
from sim.checkers.verdict import Finding, Verdict, format_violation, verdict_from_findings
from sim.histories.records import Action, Listed, Mark, Outcome, StreamTerms
from sim.world.setup import Setup

M1: Final = "a stream or consumer whose creation was acknowledged does not disappear"
M2: Final = "only one of several conflicting create requests succeeds, and identical requests all succeed"
M3: Final = "each stream is placed with the requested replica count and tags"

M6: Final = "a deleted stream or consumer does not reappear"

_TAKEN: Final = "already"
"""The word that identifies the error for a stream or consumer name that is already in use."""


def check_creations_persist(evidence: Evidence) -> Verdict:
    """M1: check that every stream and consumer that was created and never deleted is listed at the end of the run.

    Every live server must list each stream of its JetStream domain. A consumer only has to be listed by the servers
    that hold its stream.
    """
    findings: list[Finding] = []
    created = {
        r.record.target: r
        for r in evidence.asked(*CREATIONS)
        if r.outcome is Outcome.OK and not _is_ordered_consumer(r)
    }
    expected = {name: request for name, request in created.items() if not evidence.may_be_gone(name)}
    lists = evidence.of(Listed)
    for listed in lists:
        names = set(listed.names)
        findings += [
            format_violation(listed.at, request, expected=f"{name} to exist", actual=f"{listed.server} did not list it")
            for name, request in expected.items()
            if name not in names and _should_server_list_name(evidence, listed.server, name)
        ]
    return verdict_from_findings("M1", M1, findings, examined=len(expected) * len(lists))


def check_deletions_persist(evidence: Evidence) -> Verdict:
    """M6: check that a stream or consumer that was deleted and not recreated is not listed at the end of the run."""
    findings: list[Finding] = []
    deleted = {r.record.target: r for r in evidence.asked(*DELETIONS) if r.outcome is Outcome.OK}
    created = [(request.record.target, request.effective_by) for request in evidence.asked(*CREATIONS)]
    created += evidence.created_at.items()
    gone = {
        name: request
        for name, request in deleted.items()
        if not any(target == name and completed > request.invoked for target, completed in created)
    }
    lists = evidence.of(Listed)
    for listed in lists:
        findings += [
            format_violation(
                listed.at, gone[name], expected=f"{name} to be gone", actual=f"{listed.server} still listed it"
            )
            for name in listed.names
            if name in gone
        ]
    return verdict_from_findings("M6", M6, findings, examined=len(gone) * len(lists))


def check_create_configs_match(evidence: Evidence) -> Verdict:
    """M2: check that all successful create requests for a name have the same configuration.

    A create request must not fail with "name already in use" if it has the same configuration as the request that
    succeeded. The checker skips streams and consumers that were deleted during the run.
    """
    findings: list[Finding] = []
    gone = _deletion_targets(evidence)
    winners: dict[str, Request] = {}
    requests = [r for r in evidence.requests if r.record.action in CREATIONS and r.record.target not in gone]
    for request in requests:
        if request.outcome is Outcome.OK:
            winner = winners.setdefault(request.record.target, request)
            if not _has_same_config(winner, request):
                expected = f"an error because {winner} had a different configuration"
                findings.append(
                    format_violation(request.effective_by, request, expected=expected, actual="both had succeeded")
                )
    for request in requests:
        refused = request.outcome is Outcome.FAIL and _TAKEN in request.error
        winner = winners.get(request.record.target, request)
        if refused and winner is not request and _has_same_config(winner, request):
            expected = f"success because it is identical to {winner}"
            findings.append(
                format_violation(request.effective_by, request, expected=expected, actual="it was rejected")
            )
    return verdict_from_findings("M2", M2, findings, examined=len(requests))


def check_placement(evidence: Evidence) -> Verdict:
    """M3: check that each stream has the requested number of replicas, on distinct servers with the required tags."""
    findings: list[Finding] = []
    for stream, servers in evidence.placed.items():
        possible = evidence.possible_terms(stream) or [StreamTerms(num_replicas=len(servers))]
        against = [_check_placement(evidence, stream, servers, terms) for terms in possible]
        findings += against[-1] if all(against) else []
        findings += _check_peer_removed(evidence, stream, servers)
    return verdict_from_findings("M3", M3, findings, examined=len(evidence.placed))


def _check_peer_removed(evidence: Evidence, stream: str, servers: Sequence[str]) -> list[Finding]:
    """Return a violation if a stream is still assigned to a server that the stream's last change removed."""
    asked = evidence.asked(Action.REMOVE_PEER, Action.UPDATE_STREAM, Action.MOVE, Action.CANCEL_MOVE)
    changes = [each for each in asked if each.record.target == stream]
    last = max(changes, key=_completion_time, default=None)
    if (
        last is None
        or last.outcome is not Outcome.OK
        or last.record.server not in servers
        or _was_any_server_evacuated_or_lost(evidence)
    ):
        return []
    if any(each is not last and each.effective_by > last.invoked and _may_be_reordered(each, last) for each in changes):
        return []
    actual = f"{stream} was still assigned to {last.record.server}"
    return [
        format_violation(evidence.ended_at, last, expected=f"{stream} to leave {last.record.server}", actual=actual)
    ]


def _may_be_reordered(one: Request, other: Request) -> bool:
    """Return whether two requests can get their responses in a different order than they were executed.

    The server delays the response to a request that moves a stream.
    """
    return one.record.client != other.record.client or other.record.action is Action.MOVE


def _was_any_server_evacuated_or_lost(evidence: Evidence) -> bool:
    """Return whether a server was evacuated or lost, which lets the cluster move streams on its own."""
    return any(mark.mark is Mark.GONE or (mark.mark is Mark.JOINED and mark.detail != "") for mark in evidence.marks)


def _may_await_replacement_replica(evidence: Evidence, stream: str) -> bool:
    """Return whether a stream may still lack a replacement for a replica on a departed server.

    The cluster may not have had time to replace the lost replica. The cluster may also have no eligible server left,
    because a stream never returns to a server that it was moved away from.
    """
    was_notified = any(each.record.target == stream for each in evidence.asked(Action.MOVE, Action.CANCEL_MOVE))
    return _was_any_server_evacuated_or_lost(evidence) and (was_notified or not had_time_to_recover(evidence))


def _completion_time(request: Request) -> Nanos:
    return request.effective_by


def _check_placement(evidence: Evidence, stream: str, servers: Sequence[str], terms: StreamTerms) -> list[Finding]:
    """Return the violations in placing a stream with the configuration ``terms`` on ``servers``."""
    expected: list[str] = []
    is_short = len(servers) < terms.num_replicas and not _may_await_replacement_replica(evidence, stream)
    if is_short or len(servers) > terms.num_replicas or len(set(servers)) != len(servers):
        expected.append(f"{format_count(terms.num_replicas, 'replica')} on different servers")
    expected += [f"no replica on the unknown server {server}" for server in servers if server not in evidence.servers]
    expected += [
        f"no replica on {server} because it lacks the required tag {tag}"
        for server in servers
        for tag in terms.tags
        if tag not in evidence.tags.get(server, ())
    ]
    setup = (evidence.plan and evidence.plan.setup) or Setup()
    zones, prefix = {setup.zones.get(each, each) for each in servers}, setup.unique_tag.lower()
    if len(zones) < len(set(servers)) and not any(tag.startswith(prefix) for tag in terms.tags):
        expected.append(f"replicas on servers whose tags {prefix}* differ")
    asked = [each for each in evidence.requests if each.record.target == stream and each.record.stream == terms]
    request = str(asked[-1]) if asked else f"placement of {stream}"
    actual = f"{stream} was assigned to {', '.join(servers) or 'no server'}"
    return [format_violation(evidence.ended_at, request, expected=each, actual=actual) for each in expected]


def _is_ordered_consumer(request: Request) -> bool:
    return request.record.consumer is not None and request.record.consumer.ordered


def _should_server_list_name(evidence: Evidence, server: str, name: str) -> bool:
    stream, _, consumer = name.partition("/")
    setup, holders = (evidence.plan and evidence.plan.setup) or Setup(), evidence.placed.get(stream, (server,))
    if consumer:
        return server in holders
    return not holders or setup.find_domain(server) == setup.find_domain(holders[0])


def _deletion_targets(evidence: Evidence) -> set[str]:
    """Return the names of the streams and consumers that clients tried to delete."""
    return {request.record.target for request in evidence.asked(*DELETIONS)}


def _has_same_config(one: Request, other: Request) -> bool:
    return (one.record.stream, one.record.consumer) == (other.record.stream, other.record.consumer)
