"""Running vectors against a target: the profile first, then one conversation for each, and the verdicts."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import field
from enum import StrEnum, unique
from functools import partial
from itertools import chain
from typing import Final, TypeAlias, final

from refjs.conform.concurrency import side_by_side
from refjs.conform.corpus import Entry, Profile, profile_of, reason_to_skip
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
"""How the reason starts if a vector is skipped because the oracle does not control the server; a ``Need`` follows."""

LOST: Final = "not run: the server became unreachable"
NO_TIME: Final = "not run: the time budget ran out"
NO_LOGIN: Final = "not run: the vector uses a raw connection, which does not log in"

TOKEN_LENGTH: Final = 8
_CHANCE_MAX: Final = 10
"""So many failures, or one vector in so many, may be chance: servers have races when many clients come and go."""
_ALPHABET: Final = "ABCDEFGHJKLMNPQRSTUVWXYZ23456789"

LinkFactory: TypeAlias = Callable[[], Link]


@unique
class Verdict(StrEnum):
    """How a vector ended."""

    PASSED = "passed"
    FAILED = "failed"
    DEVIATES = "deviates"  # a SHOULD or MAY that is not met
    EXPECTED = "expected"  # failed, as the baseline says
    SKIPPED = "skipped"


@final
@dataclass(slots=True)
class Outcome:
    """One vector's verdict; ``reason`` says why it was skipped or was expected to fail."""

    entry: Entry
    verdict: Verdict
    reason: str = ""
    failure: Failure | None = None
    transcript: list[str] = field(default_factory=list)
    elapsed: Nanos = 0
    failures: list[Failure] = field(default_factory=list)
    """All that was not met: ``failure`` is the first."""
    names: Scope = field(default_factory=dict)
    """What ``{{name}}`` stood for."""


@final
@dataclass(slots=True)
class Report:
    """All verdicts on one target."""

    target: str
    profile: Profile
    outcomes: list[Outcome]
    lost: str = ""
    """Why the server was not there any more before the run ended, in a sentence."""

    def count(self, *verdicts: Verdict) -> int:
        """Return how many vectors ended with one of ``verdicts``."""
        return sum(outcome.verdict in verdicts for outcome in self.outcomes)


def token_of(text: str) -> str:
    """Return the eight characters that ``{{u}}`` stands for in a run known by ``text``."""
    digest = hashlib.sha256(text.encode()).digest()
    return "".join(_ALPHABET[byte % len(_ALPHABET)] for byte in digest[:TOKEN_LENGTH])


def probe(connect: LinkFactory, release: str | None = None) -> Profile:
    """Return the profile of a target, which ``release`` may name; raise ``TargetError`` where it is no NATS server."""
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


def run(  # noqa: PLR0913 (what a run depends on)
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
    """Run every entry on a link of its own and return the verdicts in the order of the entries.

    ``more`` runs after them, and may be generated meanwhile.  ``on_done`` is called once for each vector.

    On a ``pool`` those that need the operator of a server have servers of their own.
    ``salt`` makes the names of this run its own; ``baseline`` maps ids that may fail to the reason; ``release`` is the
    one to judge by, where it is not the target's own.  Raises
    ``TargetError`` where there is no server, ``VectorError`` where a vector uses a name that it never saved.
    """
    profile = probe(connect, release)
    expected = baseline or {}
    timeouts = TimeoutTracker()
    liveness = Liveness(partial(probe, connect, release))

    def check_server(entry: Entry, time: str = "") -> Outcome:
        vector = entry.vector
        shared = pool is None or vector.need is None
        if shared and liveness.lost:
            return Outcome(entry, Verdict.SKIPPED, LOST)
        reach = connect if pool is None or vector.need is None else partial(pool.connect, vector)
        outcome = _check_server(entry, reach, profile, f"{salt} {vector.id}{time}", expected, timeouts)
        if shared:
            liveness.note(outcome.failure)
        if not time:
            on_done()
        return outcome

    if jobs == 1 and pool is None:
        return _reported(target, profile, [check_server(entry) for entry in chain(entries, more)], liveness)
    checked = _side_by_side(check_server, entries, more, jobs, pool)
    outcomes = {id(entry): None for entry in entries} | {id(each.entry): each for each in checked}
    failed = [each.entry for each in checked if each.failure is not None]
    if len(failed) <= min(_CHANCE_MAX, len(checked) // _CHANCE_MAX):
        outcomes |= {id(entry): check_server(entry, " again") for entry in failed}
    return _reported(target, profile, [each for each in outcomes.values() if each is not None], liveness)


def _reported(target: str, profile: Profile, outcomes: list[Outcome], liveness: Liveness) -> Report:
    """Return the report; a vector that did not meet the server because it was gone says nothing about it."""
    if liveness.lost:
        outcomes = [Outcome(each.entry, Verdict.SKIPPED, LOST) if is_unmet(each.failure) else each for each in outcomes]
    return Report(target, profile, outcomes, liveness.lost)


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
        timeouts.note(entry.vector, failure)
    elif failure is None or failure.lets_go_on:
        vector_run.failures.append(foreseen)
        failure = failure or foreseen
    verdict, reason = _verdict(entry.vector, failure, expected)
    return Outcome(
        entry, verdict, reason, failure, vector_run.transcript, elapsed, vector_run.failures, vector_run.scope
    )


def _close(link: Link) -> None:
    with suppress(TargetError):  # a server that failed has had its verdict
        link.close_all()


def _verdict(vector: Vector, failure: Failure | None, expected: Mapping[str, str]) -> tuple[Verdict, str]:
    if failure is None:
        return Verdict.PASSED, ""
    if vector.id in expected:
        return Verdict.EXPECTED, expected[vector.id]
    return (Verdict.FAILED if vector.level == "MUST" else Verdict.DEVIATES), ""
