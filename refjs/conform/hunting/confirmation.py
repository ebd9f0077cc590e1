"""Runs the reproduction of each finding before the finding is reported."""

import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from typing import Final

from msgspec.structs import replace

from refjs.conform.check_server import link_factory
from refjs.conform.connections.access import url_with_port_placeholder
from refjs.conform.connections.link import TargetError
from refjs.conform.deviation import Deviation, Severity
from refjs.conform.hunting.reproduction import Result, run_reproduction_once
from refjs.conform.levels import needs_global_subjects
from refjs.conform.owned import OwnedServer
from refjs.conform.owned.server_pool import ServerPool
from refjs.conform.reports.contrast import Kind, classify_deviation
from refjs.conform.reports.results import Results
from refjs.conform.reports.scripts import reproduce_call_argument
from refjs.conform.reports.severity import ORDER
from refjs.conform.running.concurrency import map_groups_concurrently
from refjs.conform.running.run import probe_version_and_features
from refjs.conform.traces.trace import has_restarts, needs_cluster
from refjs.support.internal_error import catch_and_record_errors

_OWN_SERVERS: Final = 6
"""The number of reproductions that run at the same time if each one starts its own server. They mostly wait."""
_TRIES: Final = 3
"""The number of runs after which a finding counts as not reproduced. The later runs try the finding's other tests."""


def reproduce_findings(findings: Sequence[Deviation], results: Results) -> list[Deviation]:
    """Run the reproduction of each finding, and return the findings in the same order with ``reproduced`` set.

    Most reproductions share one server. A reproduction runs alone if it could disturb the others, or if it did not show
    its difference on the shared server. A finding stays unchanged if the server is unreachable.

    A difference from a control has already been repeated. It runs again only if it may be a crash.
    """
    if results.control is not None:
        return [_detect_crash(each, results) for each in findings]
    done = list(findings)
    shared = [index for index, each in enumerate(done) if not _must_run_alone(each)]
    with suppress(TargetError), ExitStack() as stack:
        url = results.url
        if shared and results.start:
            url = stack.enter_context(ServerPool(results.start, results.url)).url
        [tried] = map_groups_concurrently(
            lambda index: _try_reproduction(done[index], results, url, None), [(shared, results.jobs)]
        )
        for index, finding in zip(shared, tried, strict=True):
            done[index] = finding
    is_apart = results.start is not None and OwnedServer(results.start, results.url).takes_address
    url = url_with_port_placeholder(results.url or "") if is_apart else results.url
    at_a_time = min(_OWN_SERVERS, results.jobs) if is_apart else 1
    return map_groups_concurrently(
        lambda finding: _retry_reproduction(finding, results, url or None), [(done, at_a_time)]
    )[0]


def _detect_crash(finding: Deviation, results: Results) -> Deviation:
    """Return a vector's lost connection as a crash with its log, if the vector crashes a server of its own."""
    if finding.test is None or finding.fatal or classify_deviation(finding).kind is not Kind.CLOSED:
        return finding
    tried = _try_reproduction(finding, results, results.url, results.start)
    return tried if tried.fatal else finding


def examine_control(results: Results, command: str) -> None:
    """Record the version and the features that the control reports. Raise ``TargetError`` if it does not start."""
    with OwnedServer(command) as control:
        found = probe_version_and_features(link_factory(control.target))
    results.control_version, results.control_features = found.version, found.features


def _must_run_alone(finding: Deviation) -> bool:
    if finding.fatal or finding.operations is not None or classify_deviation(finding).kind is Kind.CLOSED:
        return True
    if finding.test is not None:
        return finding.test.required_server_control is not None or needs_global_subjects(finding.test)
    return finding.trace is not None and (has_restarts(finding.trace) or needs_cluster(finding.trace))


def _retry_reproduction(finding: Deviation, results: Results, url: str | None) -> Deviation:
    """Try a finding that has not been reproduced yet, first with its own test and then with its other tests."""
    others = {id(each.test or each.trace): each for each in finding.failures[:0:-1] if each.excused is None}
    others.pop(id(finding.test or finding.trace), None)
    candidates = [finding, *(_replace_main_failure(finding, each) for each in reversed(others.values())), finding][
        :_TRIES
    ]
    for candidate in candidates if not finding.reproduced else ():
        tried = _try_reproduction(candidate, results, url, results.start)
        if tried.reproduced:
            return tried
        finding = replace(finding, reproduced=tried.reproduced if candidate is candidates[0] else finding.reproduced)
    return finding


def _replace_main_failure(finding: Deviation, failure: Deviation) -> Deviation:
    """Return ``finding`` with ``failure`` as its main failure."""
    others = (each for each in finding.failures if each is not failure)
    return replace(
        failure, id=finding.id, severity=finding.severity, explains=finding.explains, failures=[failure, *others]
    )


def _try_reproduction(finding: Deviation, results: Results, url: str | None, start: str | None) -> Deviation:
    if time.monotonic() > results.deadline and finding.test is None:  # A trace's difference has been confirmed.
        return finding
    with catch_and_record_errors(results.errors, f"reproducing {finding.id}"), suppress(TargetError):
        test = reproduce_call_argument(finding, results.release)
        if test is not None:
            result, _, log = run_reproduction_once(test, url, start)
            if log is None:
                return replace(finding, reproduced=result is Result.SHOWN)
            severity = min(finding.severity, Severity.CLIENTS, key=ORDER.__getitem__)
            return replace(finding, reproduced=True, fatal=True, log=log, severity=severity)
    return finding
