"""Divides a search's clusters between new plans and the investigation of failures."""

from __future__ import annotations

import re
from collections import Counter, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from time import monotonic
from typing import Any, Final, TypeVar, final

from refjs.core.types.rng import Rng
from sim.campaigns.pool import Pool
from sim.exploration.corpus import Corpus
from sim.exploration.search import Execution
from sim.plans.plan import Plan
from sim.real.causes import list_fault_kinds_and_features
from sim.real.fleet import Installation
from sim.real.report import Report
from sim.real.search.findings import Finding, Findings, Rounds
from sim.real.search.plans import generate_real_plan, generate_setup
from sim.real.search.trials import (
    Trial,
    leaves_cluster_unchanged,
    play_plans_until_failure,
    run_reproduction_script,
    simulate_plans,
)
from sim.world.releases import Release
from sim.world.setup import Setup

T = TypeVar("T")

_PLANS_PER_CLUSTER: Final = 3
_CANDIDATES: Final = 3
_SIMULATION_SHARE: Final = 0.15
"""The share of one core that choosing plans in the simulator may use."""
_PROFILES: Final = (((2, 13), Release.NATS_2_15), ((2, 12), Release.NATS_2_12_1), ((), Release.NATS_2_10_22))
_ATOMIC_SINCE: Final = (2, 12)


@final
@dataclass(slots=True)
class _Investigation:
    """The current round of a finding. ``started`` counts the round's jobs that were given to a worker."""

    rounds: Rounds
    jobs: Sequence[Plan | Report] = ()
    started: int = 0
    trials: dict[int, Trial] = field(default_factory=dict)


@final
class Search:
    """The state of a search. The caller decides when to start a task, and when to stop."""

    def __init__(self, pool: Pool[Any], installation: Installation, server: tuple[str, bool], seed: int) -> None:
        """``server`` is the result of ``detect_server_version``."""
        self.findings = Findings()
        self.played = self.replayed = 0
        self.obstacles = Counter[str]()
        self.other_violations = Counter[str]()
        self.other_histories: dict[str, bytes] = {}
        """The first history that violated each of those properties."""
        self._pool, self._installation, self._rng = pool, installation, Rng(seed)
        self._version = tuple(map(int, re.findall(r"\d+", server[0])))
        self._profile = next(each for first, each in _PROFILES if self._version >= first) if server[1] else Release.SAFE
        self._investigations: dict[Finding, _Investigation] = {}
        self._handlers: dict[int, Callable[[Any], None]] = {}
        self._task_numbers = count()
        self._planned = self._replaying = 0
        self._coverage = Corpus()
        self._promising = deque[Plan]()
        self._simulate_at = monotonic()

    def start_next_task(self, plans_max: int, *, is_ending: bool) -> None:
        """Start one task, if there is any. Replays get half of the clusters, and all near the end."""
        wanted = plans_max - self.played - self._planned
        waiting = [finding for finding, each in self._investigations.items() if each.started < len(each.jobs)]
        if waiting and (is_ending or wanted <= 0 or 2 * self._replaying < self._pool.pending + self.played % 2):
            self._start_replay(min(waiting, key=_finding_priority_key))
        elif wanted <= 0:
            return
        elif self._planned and monotonic() > self._simulate_at:
            self._simulate_at = float("inf")
            candidates = [self._generate_plan(generate_setup(self._rng)) for _ in range(_CANDIDATES)]
            self._submit_task(partial(simulate_plans, candidates, self._profile), self._queue_best_simulated_plan)
        else:
            plans = [self._promising.popleft() if self._promising else self._generate_plan(generate_setup(self._rng))]
            while len(plans) < min(wanted, _PLANS_PER_CLUSTER) and leaves_cluster_unchanged(plans[-1]):
                # A restarted server replays the deletion of earlier streams, which must not affect this plan.
                plans.append(self._generate_plan(plans[0].setup or Setup(), f"S{len(plans) + 1}"))
            self._planned += len(plans)
            self._submit_task(
                partial(play_plans_until_failure, self._installation, plans),
                partial(self._record_new_plan_trials, len(plans)),
            )

    def process_next_result(self) -> None:
        """Wait for a task to finish, and update the findings."""
        number, result = self._pool.next_result()
        self._handlers.pop(number)(result)
        for finding in self.findings.merge_duplicates():
            self._investigations.pop(finding, None)

    def _submit_task(self, task: Callable[[], T], handler: Callable[[T], None]) -> None:
        number = next(self._task_numbers)
        self._handlers[number] = handler
        self._pool.submit(partial(_run_task_with_id, number, task))

    def _generate_plan(self, setup: Setup, stream: str = "S1") -> Plan:
        while True:
            plan = generate_real_plan(self._rng, setup, stream, can_upgrade=bool(self._installation.upgrade_to))
            if self._version >= _ATOMIC_SINCE or "atomic batches" not in list_fault_kinds_and_features(plan):
                return plan

    def _queue_best_simulated_plan(self, runs: list[Execution]) -> None:
        """Queue a plan that failed in the simulator, or else the one that covered the most new behaviour there."""
        best = max(runs, key=lambda run: (run.has_unexcused_violation, len(run.coverage - self._coverage.hits.keys())))
        self._coverage.add_plan_if_new_coverage(best.plan, best.coverage, best.cpu_seconds)
        self._promising.append(best.plan)
        self._simulate_at = monotonic() + sum(run.cpu_seconds for run in runs) / _SIMULATION_SHARE

    def _record_new_plan_trials(self, planned: int, trials: list[Trial]) -> None:
        self._planned -= planned
        self.obstacles.update(trial.obstacle for trial in trials if trial.obstacle)
        for trial in trials:
            self.played += not trial.obstacle
            self.other_violations.update(trial.other_violations)
            for name in trial.other_violations:
                self.other_histories.setdefault(name, trial.files["history.jsonl"])
            if trial.reports and (finding := self.findings.add_failure(trial)):
                rounds = finding.replay_and_shrink()
                self._investigations[finding] = _Investigation(rounds, next(rounds))

    def _start_replay(self, finding: Finding) -> None:
        investigation = self._investigations[finding]
        job, record = (
            investigation.jobs[investigation.started],
            partial(self._record_replay, finding, investigation.started),
        )
        investigation.started += 1
        self._replaying += 1
        if isinstance(job, Plan):
            self._submit_task(partial(play_plans_until_failure, self._installation, [job]), record)
        else:
            self._submit_task(partial(run_reproduction_script, self._installation, finding.trial.plan, job), record)

    def _record_replay(self, finding: Finding, index: int, trials: list[Trial]) -> None:
        self._replaying -= 1
        self.replayed += len(trials)
        self.obstacles.update(trial.obstacle for trial in trials if trial.obstacle)
        state = self._investigations.get(finding)
        if state is None or not trials:
            return
        state.trials[index] = trials[0]
        try:
            while len(state.trials) == len(state.jobs):
                jobs = state.rounds.send([state.trials[each] for each in range(len(state.jobs))])
                state = self._investigations[finding] = _Investigation(state.rounds, jobs)
        except StopIteration:
            del self._investigations[finding]


def _finding_priority_key(finding: Finding) -> tuple[bool, bool, float, int]:
    """Put new failures before known ones, measuring before shrinking, and reliable failures before rare ones."""
    failures, attempts = finding.replays
    is_measuring = finding.is_shrunk or not (finding.has_recurred or attempts)
    return finding.report.known is not None, not is_measuring, -failures / attempts if attempts else -1, finding.number


def _run_task_with_id(number: int, task: Callable[[], T]) -> tuple[int, T]:
    return number, task()
