"""Supplies the traces of one search: the corpus and then new random traces, each in a drawn environment."""

from collections.abc import Callable, Container, Iterable, Iterator
from itertools import chain, count, islice, zip_longest
from random import Random
from typing import Final, final

from refjs.conform.environments import choices
from refjs.conform.environments.environment import Cluster, Environment, Timers, rewrite_trace
from refjs.conform.environments.settings import starts_short_timer
from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import ANY_SERVER, Generated, generate_trace
from refjs.conform.generator.themes import draw_theme
from refjs.conform.hunting.cases import BATCH, Need, Part, restart_or_timing_requirement
from refjs.conform.hunting.on_clusters import SHARING
from refjs.conform.running.selection import Selection
from refjs.conform.traces.api_levels import restrict_to_release
from refjs.conform.traces.builder import Case
from refjs.conform.traces.compare import Observations, normalize_recording
from refjs.conform.traces.run import refjs_replies_or_error
from refjs.conform.traces.setup import Account, Setup
from refjs.conform.traces.stored import read_corpus
from refjs.conform.traces.trace import Request, Restart, Trace, has_restarts, restarts_of, setups_of
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour

_WITH_ACCOUNTS: Final = Setup(accounts=(Account(name="A"),))
_SETUP_BATCH: Final = 40
"""The number of traces with the same settings. There are many kinds, and a short hunt should reach several."""
_REAL_TIME_MAX: Final = 9_000
"""The longest trace, in ms, that is played on its schedule. All traces of a batch wait for the slowest one."""
_REMEMBERED: Final = 500
"""The number of traces whose expected replies are cached. An entry must last until the control plays its trace."""
_CREATES_STREAM: Final = "$JS.API.STREAM.CREATE."


@final
class Supply:
    """An endless sequence of traces that require ``need``. The sequence depends only on the arguments.

    A case from the corpus has a name, and a new one has none. Neither has rules, because its difference may be in the
    steps that the environment has added. ``is_supported`` tells whether the server can have a set-up. A case is left
    out if its name is in ``avoided`` when its turn comes.
    """

    def __init__(  # noqa: PLR0913 (independent options)
        self,
        need: Need,
        seed: int,
        profile: ReleaseBehaviour = DEFAULT,
        part: Part = Part.ALL,
        *,
        selection: Selection = Selection(),  # noqa: B008 (it is immutable)
        is_supported: Callable[[Setup], bool] = lambda _: True,
        corpus: Iterable[Case] | None = None,
        avoided: Container[str] = (),
    ) -> None:
        self._need, self._profile, self._part = need, profile, part
        self._selection, self._is_supported, self._avoided = selection, is_supported, avoided
        self._corpus = read_corpus() if corpus is None else corpus
        self._chance = Random(f"{seed}/{need.name}/{part.name}")  # noqa: S311 - not a secret
        self._latest: Generated | None = None
        self._expected: dict[int, tuple[Trace, Observations]] = {}

    def __iter__(self) -> Iterator[Case]:
        if self._part is Part.SETUPS:
            return self._yield_cases_with_setups()
        if self._need is Need.NOTHING:
            return (self._rewrite(case, choices.draw_storage(self._chance)) for case in self._yield_plain_cases())
        if self._need is Need.TIME:
            cases = (self._rewrite(case, self._draw_timers(case.trace)) for case in self._yield_plain_cases())
            return filter(_is_quick, cases)
        return self._yield_cluster_cases() if self._need is Need.CLUSTER else self._yield_cases_with_restarts()

    def expect(self, trace: Trace, profile: ReleaseBehaviour) -> Observations:
        """Return the replies of refjs to ``trace``. They are kept for its next plays, such as the control's."""
        latest, entry = self._latest, self._expected.pop(id(trace), None)
        if entry is None and latest is not None and latest.trace is trace:
            entry = trace, normalize_recording(latest.recording)
        entry = self._expected[id(trace)] = entry or (trace, refjs_replies_or_error(trace, profile))
        if len(self._expected) > _REMEMBERED:
            del self._expected[next(iter(self._expected))]
        return entry[1]

    def _rewrite(self, case: Case, environment: Environment) -> Case:
        trace = restrict_to_release(case.trace, self._profile)
        self._latest = rewrite_trace(trace, environment, self._chance.getrandbits(48), self._profile)
        return Case(case.name, "", (), self._latest.trace)

    def _draw_new_case(self, options: dict[str, bool]) -> Case:
        chance, fixed = self._chance, {**options, **self._selection.fixed_trace_options()}
        trace = generate_trace(chance.getrandbits(48), 0, fixed, self._profile, draw_theme(chance)).trace
        return Case("", "", (), trace)

    def _yield_plain_cases(self) -> Iterator[Case]:
        """Yield traces without set-ups. Those that were made for this search's need alternate with the others."""
        self._corpus = corpus = list(self._selection.select_generated_cases(self._corpus))
        needs = [restart_or_timing_requirement(case.trace) for case in corpus]
        usable = [(case, need) for case, need in zip(corpus, needs, strict=True) if not setups_of(case.trace)]
        if self._need is not Need.NOTHING:
            usable = [(case, need) for case, need in usable if _creates_stream(case.trace)]
        own = [case for case, need in usable if need is self._need]
        others = [case for case, need in usable if need is Need.NOTHING or self._need is Need.CLUSTER]
        pairs = zip_longest(own, others if self._need is not Need.NOTHING else ())
        yield from (case for pair in pairs for case in pair if case is not None and case.name not in self._avoided)
        yield from self._selection.strip_unselected_features(self._draw_new_plain_case() for _ in count())

    def _draw_new_plain_case(self) -> Case:
        options = {**ANY_SERVER, Option.TIME: self._need is Need.TIME and self._chance.choice((True, False))}
        return self._draw_new_case(options if self._need is Need.NOTHING else {**options, Option.JETSTREAM: True})

    def _draw_timers(self, trace: Trace) -> Environment:
        is_timed = restart_or_timing_requirement(trace) is Need.TIME and starts_short_timer(trace)
        return choices.draw_storage(self._chance) if is_timed else choices.draw_short_timers(self._chance)

    def _yield_cluster_cases(self) -> Iterator[Case]:
        """Yield traces for clusters. The traces of a batch have the same server faults, if the part has any."""
        cases = self._yield_plain_cases()
        while True:
            faults = choices.draw_faults(self._chance) if self._part is Part.FAULTS else ()
            for case in islice(cases, SHARING):
                environment = choices.draw_cluster(self._chance)
                if faults:
                    environment = environment._replace(cluster=Cluster.STEADY, faults=faults)
                yield self._rewrite(case, environment)

    def _yield_cases_with_restarts(self) -> Iterator[Case]:
        cases = self._yield_plain_cases()
        while True:
            kills = self._chance.choice((True, False)) if self._part is Part.ALL else self._part is Part.KILLS
            yield from self._restart_cases(islice(cases, BATCH), None, choices.draw_restarts(self._chance, kills=kills))

    def _restart_cases(
        self, cases: Iterable[Case], setup: Setup | None, restarts: tuple[Restart, ...]
    ) -> Iterator[Case]:
        for case in cases:
            timers = Timers.OWN
            if restart_or_timing_requirement(case.trace) is Need.NOTHING:
                timers = self._chance.choice((Timers.LONG, Timers.LONG, Timers.LONG, Timers.SHORT))
            environment = choices.draw_storage(self._chance, must_persist=True)
            rewritten = self._rewrite(case, environment._replace(timers=timers, setup=setup, restarts=restarts))
            if _is_quick(rewritten):
                yield rewritten

    def _yield_cases_with_setups(self) -> Iterator[Case]:
        """Yield batches with accounts, and batches whose store has other settings, in turn."""
        plain, configured = self._yield_plain_cases(), None
        stores = [pair for pair in choices.STORES if all(map(self._is_supported, filter(None, pair)))]
        has_accounts = self._is_supported(_WITH_ACCOUNTS)
        for number in count(self._chance.randrange(len(stores) or 1)) if stores or has_accounts else ():
            if stores:
                first, second = stores[number % len(stores)]
                restart = Restart(at=0, kill=self._chance.choice((True, False)), setup=second)
                yield from self._restart_cases(islice(plain, _SETUP_BATCH), first, (restart,))
            if has_accounts:
                configured = configured or chain(self._group_own_setups(), self._draw_batches_with_accounts())
                yield from next(configured)

    def _group_own_setups(self) -> Iterator[list[Case]]:
        """Yield the corpus's traces with set-ups, in batches that can share their restarts."""
        groups: dict[tuple[Restart, ...], list[Case]] = {}
        for case in self._selection.select_generated_cases(self._corpus):
            setups = setups_of(case.trace)
            if setups and all(self._is_supported(each.server_sharing_key()) for each in setups):
                groups.setdefault(restarts_of(case.trace), []).append(case)
        cases = (case for group in groups.values() for case in group)
        while batch := [self._rewrite(case, Environment()) for case in islice(cases, _SETUP_BATCH)]:
            yield batch

    def _draw_batches_with_accounts(self) -> Iterator[list[Case]]:
        while True:
            kills = (Option.KILL, Option.SECOND_KILL)
            options: dict[str, bool] = {each: self._chance.choice((True, False)) for each in kills}
            cases = (self._draw_new_case({**options, Option.ACCOUNTS: True}) for _ in range(_SETUP_BATCH))
            yield [case for case in self._selection.strip_unselected_features(cases) if has_restarts(case.trace)]


def _is_quick(case: Case) -> bool:
    return case.trace.end <= _REAL_TIME_MAX


def _creates_stream(trace: Trace) -> bool:
    return any(isinstance(step, Request) and step.subject.startswith(_CREATES_STREAM) for step in trace.steps)
