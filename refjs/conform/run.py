"""Probes a server's version and features, runs test vectors against the server and collects the verdicts."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import field, replace
from enum import StrEnum, unique
from functools import partial
from itertools import chain
from typing import Final, TypeAlias, final

from refjs.conform.concurrency import side_by_side
from refjs.conform.corpus import Entry, Profile, profile_of, reason_to_skip
from refjs.conform.internal_error import InternalError, recorded
from refjs.conform.interpreter import Failure, VectorRun
from refjs.conform.link import Link, TargetError
from refjs.conform.liveness import Liveness, is_unmet
from refjs.conform.matching import PatternError, Scope
from refjs.conform.owned.server_pool import ServerPool
from refjs.conform.timeouts import TimeoutTracker, without
from refjs.conform.vector import Need, Open, Vector, VectorError
from refjs.lazy_dataclass import dataclass
from refjs.types.units import Nanos

NOT_CHECKED: Final = "not run: the vector needs "
"""The start of the skip reason for a vector that needs control over the server.

The full skip reason goes on to name the missing capability.
"""

LOST: Final = "not run: the server became unreachable"
NO_TIME: Final = "not run: the time budget ran out"
NO_LOGIN: Final = "not run: the vector uses a raw connection, which does not log in"
BROKEN: Final = "not run: refjs had an internal error"
IMITATION: Final = "differs from nats-server only in ways that no official client acts on"
"""The reason for the verdict ``deviates`` if a vector checks a MUST rule."""

TOKEN_LENGTH: Final = 8
_CHANCE_MAX: Final = 10
"""Failed vectors are retried only if no more than 10 vectors, and no more than 10 % of all vectors, failed.

A small number of failures may be caused by races instead of bugs.
"""
_ALPHABET: Final = "ABCDEFGHJKLMNPQRSTUVWXYZ23456789"

LinkFactory: TypeAlias = Callable[[], Link]


@unique
class Verdict(StrEnum):
    """The result of running one vector."""

    PASSED = "passed"
    FAILED = "failed"
    DEVIATES = "deviates"  # The behaviour is optional (level SHOULD or MAY), or no official client depends on it.
    EXPECTED = "expected"  # The vector failed, but the baseline file lists it as an accepted failure.
    SKIPPED = "skipped"


@final
@dataclass(slots=True)
class Outcome:
    """One vector's verdict. ``reason`` explains why the vector was skipped or was expected to fail."""

    entry: Entry
    verdict: Verdict
    reason: str = ""
    failure: Failure | None = None
    transcript: list[str] = field(default_factory=list)
    elapsed: Nanos = 0
    failures: list[Failure] = field(default_factory=list)
    """All failures of the vector, the first of which is also stored in ``failure``."""
    names: Scope = field(default_factory=dict)
    """The values of the vector's ``{{name}}`` variables at the end of the run."""


@final
@dataclass(slots=True)
class Report:
    """The verdicts of all vectors that were run against one server."""

    target: str
    profile: Profile
    outcomes: list[Outcome]
    lost: str = ""
    """The error message if the server became unreachable during the run, or else an empty string."""
    errors: list[InternalError] = field(default_factory=list)
    """The bugs in refjs that kept vectors from running."""

    def count(self, *verdicts: Verdict) -> int:
        """Return how many vectors ended with one of ``verdicts``."""
        return sum(outcome.verdict in verdicts for outcome in self.outcomes)


def strictly(report: Report, baseline: Mapping[str, str] | None = None) -> Report:
    """Return a copy of ``report`` in which every difference from nats-server fails a MUST vector."""
    outcomes = list(report.outcomes)
    for index, each in enumerate(outcomes):
        if each.reason == IMITATION:
            reason = (baseline or {}).get(each.entry.vector.id)
            verdict = Verdict.FAILED if reason is None else Verdict.EXPECTED
            outcomes[index] = replace(each, verdict=verdict, reason=reason or "")
    return replace(report, outcomes=outcomes)


def token_of(text: str) -> str:
    """Derive from ``text`` the eight-character name prefix that replaces ``{{u}}`` in a vector."""
    digest = hashlib.sha256(text.encode()).digest()
    return "".join(_ALPHABET[byte % len(_ALPHABET)] for byte in digest[:TOKEN_LENGTH])


def probe(connect: LinkFactory, release: str | None = None) -> Profile:
    """Connect to a server and return its version and features.

    If ``release`` is given, the server is checked against that release instead of the version that it reports. Raises
    ``TargetError`` if the target is not a usable NATS server.
    """
    link = connect()
    try:
        info = VectorRun(link, {}).ask_info()
        if info.get("tls_required"):
            raise TargetError(
                "The server requires TLS, which the oracle does not support. Test it with TLS turned off."
            )
        if info.get("auth_required") and not link.login:
            raise TargetError("The server requires a login. Put it in the URL: nats://user:password@host:port.")
        return profile_of(info, release)
    finally:
        _close(link)


def run(  # noqa: PLR0913 (many independent options)
    target: str,
    connect: LinkFactory,
    entries: list[Entry],
    *,
    salt: str,
    jobs: int = 1,
    baseline: Mapping[str, str] | None = None,
    pool: ServerPool | None = None,
    release: str | None = None,
    more: Iterable[Entry] = (),
    on_done: Callable[[], None] = lambda: None,
) -> Report:
    """Run each vector on its own connections and return the verdicts in the order of ``entries``.

    The vectors in ``more`` run after the vectors in ``entries``, and can be generated while ``entries`` are running.
    ``on_done`` is called after each vector finishes. ``pool`` provides dedicated servers for the vectors that restart
    or reconfigure a server.

    ``salt`` makes the stream and subject names of this run unique. ``baseline`` maps the ID of each vector that is
    allowed to fail to the reason why the failure is accepted. If ``release`` is given, the server is checked against
    that release instead of the version that it reports.

    Raises ``TargetError`` if the server is unreachable. Raises ``VectorError`` if a vector uses a variable that it
    never saved.
    """
    profile = probe(connect, release)
    expected = baseline or {}
    timeouts = TimeoutTracker()
    liveness = Liveness(partial(probe, connect, release))
    errors: list[InternalError] = []
    more = _until_error(more, errors)

    def check_server(entry: Entry, time: str = "") -> Outcome:
        vector = entry.vector
        shared = pool is None or vector.need is None
        if shared and liveness.lost:
            return Outcome(entry, Verdict.SKIPPED, LOST)
        reach = connect if pool is None or vector.need is None else partial(pool.connect, vector)
        try:
            outcome = _check_server(entry, reach, profile, f"{salt} {vector.id}{time}", expected, timeouts)
        except (TargetError, VectorError, OSError):
            raise
        except Exception as error:  # noqa: BLE001 (the other verdicts must survive any bug)
            errors.append(InternalError.of(f"running {vector.id}", error))
            outcome = Outcome(entry, Verdict.SKIPPED, BROKEN)
        if shared:
            liveness.note(outcome.failure)
        if not time:
            on_done()
        return outcome

    if jobs == 1 and pool is None:
        return _reported(target, profile, [check_server(entry) for entry in chain(entries, more)], liveness, errors)
    checked = _side_by_side(check_server, entries, more, jobs, pool)
    outcomes = {id(entry): None for entry in entries} | {id(each.entry): each for each in checked}
    failed = [each.entry for each in checked if each.failure is not None and not each.failure.is_imitation]
    if len(failed) <= min(_CHANCE_MAX, len(checked) // _CHANCE_MAX):
        outcomes |= {id(entry): check_server(entry, " again") for entry in failed}
    return _reported(target, profile, [each for each in outcomes.values() if each is not None], liveness, errors)


def _until_error(entries: Iterable[Entry], errors: list[InternalError]) -> Iterator[Entry]:
    with recorded(errors, "generating vectors"):
        yield from entries


def _reported(
    target: str, profile: Profile, outcomes: list[Outcome], liveness: Liveness, errors: list[InternalError]
) -> Report:
    """Build the report. If the server became unreachable, vectors that could not connect count as skipped."""
    if liveness.lost:
        outcomes = [Outcome(each.entry, Verdict.SKIPPED, LOST) if is_unmet(each.failure) else each for each in outcomes]
    return Report(target, profile, outcomes, liveness.lost, errors)


def _side_by_side(
    run_one: Callable[[Entry], Outcome], entries: list[Entry], more: Iterable[Entry], jobs: int, pool: ServerPool | None
) -> list[Outcome]:
    if pool is None:
        return side_by_side(run_one, [(chain(entries, more), jobs)])[0]
    late: list[Entry] = []

    def coming() -> Iterator[Entry]:
        for entry in more:
            if entry.vector.need is None:
                yield entry
            else:
                late.append(entry)

    plain = [entry for entry in entries if entry.vector.need is None]
    clustered = [entry for entry in entries if entry.vector.need is Need.CLUSTER]
    alone = [entry for entry in entries if entry.vector.need not in {None, Need.CLUSTER}]
    groups = [(chain(plain, coming()), jobs), (alone, pool.at_a_time), (clustered, pool.at_a_time)]
    stages = [groups] if pool.apart else [[group] for group in groups]
    stages.append([(late, pool.at_a_time)])
    return [outcome for stage in stages for done in side_by_side(run_one, stage) for outcome in done]


def _check_server(
    entry: Entry,
    connect: LinkFactory,
    profile: Profile,
    salt: str,
    expected: Mapping[str, str],
    timeouts: TimeoutTracker,
) -> Outcome:
    reason = reason_to_skip(entry.vector, profile)
    if reason:
        return Outcome(entry, Verdict.SKIPPED, reason)
    foreseen = timeouts.predict_failure(entry.vector)
    tried = entry.vector if foreseen is None else without(entry.vector, foreseen)
    link = connect()
    need = entry.vector.need
    if need is not None and not link.grants(need):
        _close(link)
        return Outcome(entry, Verdict.SKIPPED, f"{NOT_CHECKED}{need}")
    if link.login and any(isinstance(step, Open) for step in entry.vector.steps):
        _close(link)
        return Outcome(entry, Verdict.SKIPPED, NO_LOGIN)
    vector_run = VectorRun(link, {"u": token_of(salt)}, timeouts.timeout)
    start = link.now()
    try:
        failure = vector_run.run(tried)
        elapsed = link.now() - start
    except PatternError as error:
        raise VectorError(f"{entry.path}.json: {error}.") from error
    finally:
        _close(link)
    if foreseen is None:
        timeouts.note(entry.vector, None if failure is None or failure.is_imitation else failure)
    elif failure is None or failure.lets_go_on:
        vector_run.failures.append(foreseen)
        failure = foreseen if failure is None or failure.is_imitation else failure
    verdict, reason = _verdict(entry.vector, failure, expected)
    return Outcome(
        entry, verdict, reason, failure, vector_run.transcript, elapsed, vector_run.failures, vector_run.scope
    )


def _close(link: Link) -> None:
    # Ignore errors while closing, because a server failure has already made the vector fail.
    with suppress(TargetError):
        link.close_all()


def _verdict(vector: Vector, failure: Failure | None, expected: Mapping[str, str]) -> tuple[Verdict, str]:
    if failure is None:
        return Verdict.PASSED, ""
    if failure.is_imitation and vector.level == "MUST":
        return Verdict.DEVIATES, IMITATION
    if vector.id in expected:
        return Verdict.EXPECTED, expected[vector.id]
    return (Verdict.FAILED if vector.level == "MUST" else Verdict.DEVIATES), ""
