"""Divides a search's clusters between new plans and the investigation of failures."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import Any, final

from refjs.core.types.profile import Profile
from refjs.core.types.rng import Rng
from sim.campaigns.pool import Pool
from sim.plans.plan import Plan
from sim.real.fleet import Installation
from sim.real.playable import generate_playable_plan
from sim.real.search.findings import Finding, Findings, Job, OnControl, Rounds
from sim.real.search.trials import Trial, play_plan, run_reproduction_script


@final
@dataclass(slots=True)
class _Investigation:
    """The current round of a finding. ``started`` counts the round's jobs that were given to a worker."""

    rounds: Rounds
    jobs: Sequence[Job] = ()
    started: int = 0
    trials: dict[int, Trial] = field(default_factory=dict)


@final
class Search:
    """The state of a search. The caller decides when to start a task, and when to stop."""

    def __init__(
        self, pool: Pool[Any], installation: Installation, control: Installation | None, profile: Profile, seed: int
    ) -> None:
        """Start a search whose plans use only the features of ``profile``."""
        self.findings = Findings(has_control=control is not None)
        self.played = self.replayed = 0
        self.obstacles = Counter[str]()
        self.other_violations = Counter[str]()
        self.other_histories: dict[str, bytes] = {}
        """The first history that violated each of those properties."""
        self._pool, self._installation, self._rng = pool, installation, Rng(seed)
        self._control, self._profile = control, profile
        self._investigations: dict[Finding, _Investigation] = {}
        self._handlers: dict[int, Callable[[Trial | None], None]] = {}
        self._task_numbers = count()
        self._planned = self._replaying = 0

    def start_next_task(self, plans_max: int, *, is_ending: bool) -> None:
        """Start one task, if there is any. Replays get half of the clusters, and all near the end."""
        wanted = plans_max - self.played - self._planned
        waiting = [finding for finding, each in self._investigations.items() if each.started < len(each.jobs)]
        if waiting and (is_ending or wanted <= 0 or 2 * self._replaying < self._pool.pending + self.played % 2):
            self._start_replay(min(waiting, key=_finding_priority_key))
        elif wanted > 0:
            plan = generate_playable_plan(self._rng, self._profile, can_upgrade=bool(self._installation.upgrade_to))
            self._planned += 1
            self._submit_task(partial(play_plan, self._installation, plan), self._record_new_plan_trial)

    def process_next_result(self) -> None:
        """Wait for a task to finish, and update the findings."""
        number, result = self._pool.next_result()
        if result is not None and result.obstacle:
            self.obstacles[result.obstacle] += 1
        self._handlers.pop(number)(result)
        for finding in self.findings.merge_duplicates():
            self._investigations.pop(finding, None)

    def _submit_task(self, task: Callable[[], Trial | None], handler: Callable[[Trial | None], None]) -> None:
        number = next(self._task_numbers)
        self._handlers[number] = handler
        self._pool.submit(partial(_run_task_with_id, number, task))

    def _record_new_plan_trial(self, trial: Trial | None) -> None:
        self._planned -= 1
        if trial is None or trial.obstacle:
            return
        self.played += 1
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
            self._submit_task(partial(play_plan, self._installation, job), record)
        elif isinstance(job, OnControl):
            assert self._control is not None, "only a search with a control compares"
            self._submit_task(partial(play_plan, self._control, job.plan), record)
        else:
            self._submit_task(partial(run_reproduction_script, self._installation, finding.trial.plan, job), record)

    def _record_replay(self, finding: Finding, index: int, trial: Trial | None) -> None:
        self._replaying -= 1
        self.replayed += trial is not None
        state = self._investigations.get(finding)
        if state is None or trial is None:
            return
        state.trials[index] = trial
        try:
            while len(state.trials) == len(state.jobs):
                jobs = state.rounds.send([state.trials[each] for each in range(len(state.jobs))])
                state = self._investigations[finding] = _Investigation(state.rounds, jobs)
        except StopIteration:
            del self._investigations[finding]


def _finding_priority_key(finding: Finding) -> tuple[bool, float, int]:
    """Put measuring before shrinking, and reliable failures before rare ones."""
    failures, attempts = finding.replays
    is_measuring = finding.is_shrunk or not (finding.has_recurred or (attempts and finding.counts is None))
    return not is_measuring, -failures / attempts if attempts else -1, finding.number


def _run_task_with_id(number: int, task: Callable[[], Trial | None]) -> tuple[int, Trial | None]:
    return number, task()
