"""The checker of L7, which judges what the servers' monitoring pages have said."""

from typing import Final

from refjs.core.types.units import SECOND, Nanos
from sim.checkers.evidence import Evidence
from sim.checkers.leadership import had_time_to_recover
from sim.checkers.uptimes import servers_running_at_end
from sim.checkers.verdict import Kind, Verdict, format_violation, seconds, verdict_from_findings
from sim.histories.records import Mark, Monitored

L7: Final = "every server reports that it is healthy after the recovery, and /jsz adds up its streams"
_UNHEALTHY_MAX: Final[Nanos] = 10 * SECOND
"""How long a server may be unhealthy at the end, because a client has just created, moved or scaled a stream."""


def check_monitoring_pages(evidence: Evidence) -> Verdict:
    """L7: check the totals of ``/jsz`` at all times, and ``/healthz`` at the end."""
    answers = evidence.of(Monitored)
    findings = [
        format_violation(each.at, f"/jsz of {each.server}", expected=f"{held} {name}", actual=f"it had {shown}")
        for each in answers
        for name, held, shown in each.wrong_totals
    ]
    unhealthy: dict[str, Monitored] = {}
    for each in answers:
        if each.error:
            unhealthy.setdefault(each.server, each)
        else:
            unhealthy.pop(each.server, None)
    removed = {mark.server for mark in evidence.marks if mark.mark in (Mark.REMOVED, Mark.GONE)}
    members = set(servers_running_at_end(evidence.servers, evidence.marks)) - removed
    latest = {each.server: each.error for each in answers}
    findings += [
        format_violation(
            evidence.ended_at,
            f"/healthz of {server}",
            expected="the status ok after the recovery",
            actual=f"it had failed since {seconds(first.at)}: {latest[server]}",
        )
        for server, first in unhealthy.items()
        if server in members and had_time_to_recover(evidence) and first.at < evidence.ended_at - _UNHEALTHY_MAX
    ]
    return verdict_from_findings("L7", L7, findings, examined=len(answers), kind=Kind.LIVENESS)
