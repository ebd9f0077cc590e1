"""Probes a server's version and features, runs test vectors against the server and collects the verdicts."""

import hashlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import field, replace
from enum import StrEnum, unique
from functools import partial
from itertools import chain
from typing import Final, final

from refjs.conform.connections.link import Link, TargetError
from refjs.conform.connections.login import AUTH_REQUIRED, omits_connect
from refjs.conform.corpus import Entry, Profile, profile_from_info, reason_to_skip
from refjs.conform.language.matching import PatternError, Scope, substitute_in_text
from refjs.conform.language.vector import Need, Request, Vector, VectorError
from refjs.conform.levels import configures_authentication, needs_global_subjects
from refjs.conform.owned.server_pool import ServerPool
from refjs.conform.running.concurrency import map_groups_concurrently
from refjs.conform.running.interpreter import CLOSED, Failure, VectorRun
from refjs.conform.running.leftovers import delete_leftover_streams
from refjs.conform.running.liveness import Liveness, is_first_connect_failure
from refjs.conform.running.timeouts import TimeoutTracker, truncate_before_failure
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.units import Nanos
from refjs.support.internal_error import InternalError, catch_and_record_errors

LOST: Final = "not run: the server became unreachable"
NO_TIME: Final = "not run: the time budget ran out"
INTERRUPTED: Final = "not run: the run was interrupted"
AS_CONTROL: Final = "the control fails in the same way"
BY_CHANCE: Final = "the difference from the control did not repeat"
NOT_ON_CONTROL: Final = "not compared: the vector failed, and the control could not run it"
NO_LOGIN: Final = "not run: the vector sends no CONNECT or configures its own users, but the server requires a login"
NEEDS_LOGIN: Final = "not run: the vector applies only to a server that requires a login"
NO_LEVEL: Final = "not run: the server lacks the level "
BLOCKED: Final = "not run: the vector relies on the failed vector "
BROKEN: Final = "not run: refjs had an internal error"
_UNFINISHED: Final = (LOST, NO_TIME, INTERRUPTED, NOT_ON_CONTROL, BLOCKED, BROKEN)
IMITATION: Final = "differs from nats-server only in ways that no official client acts on"
"""The reason for the verdict ``deviates`` if a vector checks a MUST rule."""

TOKEN_LENGTH: Final = 8
_CHANCE_MAX: Final = 10
"""Failed vectors are retried only if no more than 10 vectors, and no more than 10 % of all vectors, failed.

A small number of failures may be caused by races instead of bugs.
"""
_ALPHABET: Final = "ABCDEFGHJKLMNPQRSTUVWXYZ23456789"
_ISSUED: Final[deque[str]] = deque(maxlen=100_000)
"""The newest name prefixes of this process. Only a run that has not ended needs them."""

type LinkFactory = Callable[[], Link]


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

    @property
    def is_applicable(self) -> bool:
        """Whether the vector ran or should have run. The total in every report is the number of such vectors."""
        return self.verdict is not Verdict.SKIPPED or self.reason.startswith(_UNFINISHED)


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
    leftovers: list[str] = field(default_factory=list)
    """The names of the streams that the vectors created and that the server did not delete."""
    captured: bool = False
    """Whether a leftover stream captures subjects that other tests use, so that no further test can be trusted."""

    def count(self, *verdicts: Verdict) -> int:
        """Return how many vectors ended with one of ``verdicts``."""
        return sum(outcome.verdict in verdicts for outcome in self.outcomes)


class RunInterrupt(KeyboardInterrupt):
    """Ctrl-C has ended a run of vectors. In ``report``, the vectors that had not finished are skipped."""

    def __init__(self, report: Report) -> None:
        super().__init__()
        self.report = report


def with_deviations_as_failures(report: Report, baseline: Mapping[str, str] | None = None) -> Report:
    """Return a copy of ``report`` in which every difference from nats-server fails a MUST vector."""
    outcomes = list(report.outcomes)
    for index, each in enumerate(outcomes):
        if each.reason == IMITATION:
            reason = (baseline or {}).get(each.entry.vector.id)
            verdict = Verdict.FAILED if reason is None else Verdict.EXPECTED
            outcomes[index] = replace(each, verdict=verdict, reason=reason or "")
    return replace(report, outcomes=outcomes)


def derive_unique_name_prefix(text: str) -> str:
    """Derive from ``text`` the eight-character name prefix that replaces ``{{u}}`` in a vector."""
    digest = hashlib.sha256(text.encode()).digest()
    return "".join(_ALPHABET[byte % len(_ALPHABET)] for byte in digest[:TOKEN_LENGTH])


def issue_token(salt: str, vector: Vector) -> str:
    """Return the name prefix for a run of ``vector``, and remember it in case the run cannot delete its streams."""
    token = derive_unique_name_prefix(salt)
    if "jetstream" in vector.features:
        _ISSUED.append(token)
    return token


def take_issued_tokens() -> set[str]:
    """Return the name prefixes that ``issue_token`` has returned since the last call."""
    return {_ISSUED.pop() for _ in range(len(_ISSUED))}


def probe_version_and_features(connect: LinkFactory, release: str | None = None) -> Profile:
    """Connect to a server and return its version and features.

    If ``release`` is given, the server is checked against that release instead of the version that it reports. Raises
    ``TargetError`` if the target is not a usable NATS server.
    """
    link = connect()
    try:
        asking = VectorRun(link, {})
        info = asking.fetch_server_info()
        if info.get("tls_required") and not link.encrypted:
            raise TargetError("The server requires TLS. Use a tls:// URL, and --tlsca for a private authority.")
        refusal = asking.login_refusal_reason() if link.login or link.encrypted or info.get(AUTH_REQUIRED) else ""
        if refusal and link.login and not (refusal == CLOSED and info.get("tls_verify")):
            raise TargetError(f"The server refused the login ({refusal}). Check the credentials.")
        if refusal and info.get("tls_verify"):
            raise TargetError(f"The server refused the client ({refusal}). Check --tlscert and --tlskey.")
        if refusal and info.get(AUTH_REQUIRED):
            raise TargetError("The server requires a login. Pass --user and --password, --token, --nkey or --creds.")
        return profile_from_info(info, release, clustered=link.clustered)
    finally:
        _close_link(link)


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
    on_done: Callable[[Outcome], None] = lambda _: None,
) -> Report:
    """Run each vector on its own connections and return the verdicts in the order of ``entries``.

    The vectors in ``more`` run after the vectors in ``entries``, and can be generated while ``entries`` are running.
    ``on_done`` gets the outcome of each vector. ``pool`` provides dedicated servers for the vectors that restart
    or reconfigure a server. A vector that asks for a stream on shared subjects, such as ``>``, runs last and alone.

    ``salt`` makes the stream and subject names of this run unique. ``baseline`` maps the ID of each vector that is
    allowed to fail to the reason why the failure is accepted. If ``release`` is given, the server is checked against
    that release instead of the version that it reports.

    Raises ``TargetError`` if the server is unreachable. Raises ``VectorError`` if a vector uses a variable that it
    never saved. Raises ``RunInterrupt`` after Ctrl-C.
    """
    runner = _Runner(connect, probe_version_and_features(connect, release), salt, baseline or {}, pool, on_done)
    exclusive: list[Entry] = []
    ordinary = list(_split_off_exclusive_vectors(entries, exclusive))
    more = _split_off_exclusive_vectors(_yield_vectors_until_error(more, runner.errors), exclusive)
    try:
        if jobs == 1 and pool is None:
            checked = [runner.check(entry) for entry in chain(ordinary, more)]
        else:
            checked = runner.rerun_failed_vectors(_run_vectors_concurrently(runner.check, ordinary, more, jobs, pool))
        checked += map(runner.run_exclusive_vector, exclusive)
    except KeyboardInterrupt:
        so_far = {id(each): Outcome(each, Verdict.SKIPPED, INTERRUPTED) for each in entries} | runner.finished
        # The threads that are still running fail as their servers stop, and those errors are not bugs.
        raise RunInterrupt(Report(target, runner.profile, [*so_far.values()], errors=[*runner.errors])) from None
    positions = {id(entry): number for number, entry in enumerate(entries)}
    return runner.build_report(target, sorted(checked, key=lambda each: positions.get(id(each.entry), len(entries))))


@final
@dataclass(slots=True)
class _Runner:
    """The state that the vectors of one run share."""

    connect: LinkFactory
    profile: Profile
    salt: str
    expected: Mapping[str, str]
    pool: ServerPool | None
    on_done: Callable[[Outcome], None]
    errors: list[InternalError] = field(default_factory=list)
    finished: dict[int, Outcome] = field(default_factory=dict)
    """The latest outcome of each vector that has run, by the identity of its entry."""
    _timeouts: TimeoutTracker = field(default_factory=TimeoutTracker)
    _liveness: Liveness = field(init=False)
    _tokens: set[str] = field(default_factory=set)
    """The values of ``{{u}}`` of the vectors that may have created a stream on the shared server."""
    _captured_by: Outcome | None = None
    """The outcome of the vector whose stream captures the subjects of other vectors and cannot be deleted."""

    def __post_init__(self) -> None:
        self._liveness = Liveness(partial(probe_version_and_features, self.connect))

    def check(self, entry: Entry, time: str = "") -> Outcome:
        """Run one vector. ``time`` distinguishes a rerun from the first run."""
        vector, pool = entry.vector, self.pool
        shared = pool is None or vector.required_server_control is None
        if shared and self._liveness.lost:
            return Outcome(entry, Verdict.SKIPPED, LOST)
        reach = (
            self.connect if pool is None or vector.required_server_control is None else partial(pool.connect, vector)
        )
        salt = f"{self.salt} {vector.id}{time}"
        try:
            outcome = _run_vector_on_server(entry, reach, self.profile, salt, self.expected, self._timeouts)
        except TargetError, VectorError, OSError:
            raise
        except Exception as error:  # noqa: BLE001 (the other verdicts must survive any bug)
            self.errors.append(InternalError.of(f"running {vector.id}", error))
            outcome = Outcome(entry, Verdict.SKIPPED, BROKEN)
        if shared:
            self._liveness.record_result_and_probe(outcome.failure)
            if "jetstream" in vector.features and outcome.verdict is not Verdict.SKIPPED:
                self._tokens.add(derive_unique_name_prefix(salt))
        self.finished[id(entry)] = outcome
        if not time:
            self.on_done(outcome)
        return outcome

    def rerun_failed_vectors(self, outcomes: list[Outcome]) -> list[Outcome]:
        """Return ``outcomes`` after rerunning the failed vectors, if only a few have failed.

        Each vector runs alone, except for core vectors, which put no load on the server and mostly wait for a timeout.
        """
        failed = [each.entry for each in outcomes if each.failure is not None and not each.failure.is_imitation]
        if len(failed) > min(_CHANCE_MAX, len(outcomes) // _CHANCE_MAX):
            return outcomes
        light = [
            each
            for each in failed
            if each.vector.required_server_control is None and "jetstream" not in each.vector.features
        ]
        rerun = partial(self.check, time=" again")
        [together] = map_groups_concurrently(rerun, [(light, len(light))])
        again = {id(each.entry): each for each in [*together, *(rerun(each) for each in failed if each not in light)]}
        return [again.get(id(each.entry), each) for each in outcomes]

    def run_exclusive_vector(self, entry: Entry) -> Outcome:
        """Run a vector that asks for a stream on shared subjects, unless such a stream is already in the way."""
        if self._captured_by is not None:
            outcome = Outcome(entry, Verdict.SKIPPED, f"{BLOCKED}{self._captured_by.entry.vector.id}")
            self.on_done(outcome)
            return outcome
        outcome = self.check(entry)
        if (
            outcome.failure is not None
            and not outcome.failure.is_imitation
            and not is_first_connect_failure(outcome.failure)
        ):
            self._captured_by = (
                None if delete_leftover_streams(self.connect, {str(outcome.names["u"])}) == [] else outcome
            )
        return outcome

    def build_report(self, target: str, outcomes: list[Outcome]) -> Report:
        """Build the report. If the server became unreachable, vectors that could not connect count as skipped."""
        if self._liveness.lost:
            outcomes = [
                Outcome(each.entry, Verdict.SKIPPED, LOST) if is_first_connect_failure(each.failure) else each
                for each in outcomes
            ]
            return Report(target, self.profile, outcomes, self._liveness.lost, self.errors)
        leftovers = delete_leftover_streams(self.connect, self._tokens) if self._tokens else []
        if leftovers is None:
            leftovers = [] if self._captured_by is None else _streams_deleted_in_cleanup(self._captured_by)
        return Report(target, self.profile, outcomes, "", self.errors, leftovers, self._captured_by is not None)


def _streams_deleted_in_cleanup(outcome: Outcome) -> list[str]:
    """Return the names of the streams that a vector deletes in its cleanup steps."""
    subjects = (step.subject for step in outcome.entry.vector.cleanup if isinstance(step, Request))
    return [
        substitute_in_text(each.rpartition(".")[2], outcome.names) for each in subjects if ".STREAM.DELETE." in each
    ]


def _split_off_exclusive_vectors(entries: Iterable[Entry], exclusive: list[Entry]) -> Iterator[Entry]:
    """Yield the vectors that can share a server with other vectors, and append the rest to ``exclusive``."""
    for entry in entries:
        if entry.vector.required_server_control is None and needs_global_subjects(entry.vector):
            exclusive.append(entry)
        else:
            yield entry


def _yield_vectors_until_error(entries: Iterable[Entry], errors: list[InternalError]) -> Iterator[Entry]:
    with catch_and_record_errors(errors, "generating vectors"):
        yield from entries


def _run_vectors_concurrently(
    run_one: Callable[[Entry], Outcome], entries: list[Entry], more: Iterable[Entry], jobs: int, pool: ServerPool | None
) -> list[Outcome]:
    if pool is None:
        return map_groups_concurrently(run_one, [(chain(entries, more), jobs)])[0]
    late: list[Entry] = []

    def coming() -> Iterator[Entry]:
        for entry in more:
            if entry.vector.required_server_control is None:
                yield entry
            else:
                late.append(entry)

    plain = [entry for entry in entries if entry.vector.required_server_control is None]
    clustered = [entry for entry in entries if entry.vector.required_server_control is Need.CLUSTER]
    alone = [entry for entry in entries if entry.vector.required_server_control not in {None, Need.CLUSTER}]
    groups = [
        (chain(plain, coming()), jobs),
        (alone, pool.max_concurrent_vectors),
        (clustered, pool.max_concurrent_vectors),
    ]
    stages = [groups] if pool.apart else [[group] for group in groups]
    stages.append([(late, pool.max_concurrent_vectors)])
    outcomes = [outcome for stage in stages for done in map_groups_concurrently(run_one, stage) for outcome in done]
    with suppress(TargetError):  # The vector that left the server unable to start has already failed.
        pool.ensure_shared_server_running()
    return outcomes


def _run_vector_on_server(
    entry: Entry,
    connect: LinkFactory,
    profile: Profile,
    salt: str,
    expected: Mapping[str, str],
    timeouts: TimeoutTracker,
) -> Outcome:
    if AUTH_REQUIRED in entry.vector.features and AUTH_REQUIRED not in profile.features:
        return Outcome(entry, Verdict.SKIPPED, NEEDS_LOGIN)
    reason = reason_to_skip(entry.vector, profile)
    if reason:
        return Outcome(entry, Verdict.SKIPPED, reason)
    foreseen = timeouts.predict_endpoint_timeout(entry.vector)
    tried = entry.vector if foreseen is None else truncate_before_failure(entry.vector, foreseen)
    link = connect()
    try:
        reason = link.admit(entry.vector) or _login_conflict_reason(entry.vector, profile, link)
    except TargetError:
        _close_link(link)
        raise
    if reason:
        _close_link(link)
        return Outcome(entry, Verdict.SKIPPED, reason)
    vector_run = VectorRun(link, {"u": issue_token(salt, entry.vector)}, timeouts.timeout)
    start = link.now()
    try:
        failure = vector_run.run(tried)
        elapsed = link.now() - start
    except PatternError as error:
        raise VectorError(f"{entry.path}.json: {error}.") from error
    finally:
        _close_link(link)
    if foreseen is None:
        timeouts.record_vector_result(entry.vector, None if failure is None or failure.is_imitation else failure)
    elif failure is None or failure.lets_go_on:
        vector_run.failures.append(foreseen)
        failure = foreseen if failure is None or failure.is_imitation else failure
    verdict, reason = _decide_verdict(entry.vector, failure, expected)
    return Outcome(
        entry, verdict, reason, failure, vector_run.transcript, elapsed, vector_run.failures, vector_run.scope
    )


def _login_conflict_reason(vector: Vector, profile: Profile, link: Link) -> str:
    """Return why a vector cannot run with the target's login, or an empty string if it can."""
    if AUTH_REQUIRED in vector.features:
        return "" if link.login else NEEDS_LOGIN  # A client certificate logs in every connection.
    if configures_authentication(vector):
        return NO_LOGIN if link.login or AUTH_REQUIRED in profile.features else ""
    return NO_LOGIN if AUTH_REQUIRED in profile.features and omits_connect(vector) else ""


def _close_link(link: Link) -> None:
    # Ignore errors while closing, because a server failure has already made the vector fail.
    with suppress(TargetError):
        link.close_all()


def _decide_verdict(vector: Vector, failure: Failure | None, expected: Mapping[str, str]) -> tuple[Verdict, str]:
    if failure is None:
        return Verdict.PASSED, ""
    if failure.is_imitation and vector.level == "MUST":
        return Verdict.DEVIATES, IMITATION
    if vector.id in expected:
        return Verdict.EXPECTED, expected[vector.id]
    return (Verdict.FAILED if vector.level == "MUST" else Verdict.DEVIATES), ""
