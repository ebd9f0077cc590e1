"""Divides a search's clusters between new plans and the investigation of failures."""

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple, final

from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.rng import Rng
from refjs.search.loop import Loop, Task
from refjs.search.workers import Workers
from sim.plans.plan import Plan
from sim.real.fleet import Installation
from sim.real.playable import generate_playable_plan
from sim.real.search.findings import Finding, Findings, Job, OnControl
from sim.real.search.trials import Trial, play_plan, run_reproduction_script

_AFTER_REPLAYS: Final = (2,)


class Play(NamedTuple):
    """The work for one cluster. A lower rank starts sooner."""

    rank: tuple[float, ...]
    run: Callable[[], Trial]


@final
class Search:
    """The state of a search. Replays get half of the clusters."""

    def __init__(
        self,
        workers: Workers[Play, Trial],
        installation: Installation,
        control: Installation | None,
        profile: ReleaseBehaviour,
        seed: int,
    ) -> None:
        """Start a search whose plans use only the features of ``profile``."""
        self.loop = Loop(workers, rank=lambda play: play.rank, new_every=1)
        self.findings = Findings(has_control=control is not None)
        self.played = self.replayed = 0
        self.obstacles = Counter[str]()
        self.other_violations = Counter[str]()
        self.other_histories: dict[str, bytes] = {}
        """The first history that violated each of those properties."""
        self._installation, self._control, self._profile, self._rng = installation, control, profile, Rng(seed)
        self._investigations: dict[Finding, Task[Play, Trial, None]] = {}

    def play_new_plan(self) -> Task[Play, Trial, None]:
        """Play new plans until one play counts, and start to investigate its failure."""
        while True:
            plan = generate_playable_plan(self._rng, self._profile, can_upgrade=bool(self._installation.upgrade_to))
            (trial,) = yield [Play(_AFTER_REPLAYS, partial(play_plan, self._installation, plan))]
            if not trial.obstacle:
                break
            self.obstacles[trial.obstacle] += 1
        self.played += 1
        self.other_violations.update(trial.other_violations)
        for name in trial.other_violations:
            self.other_histories.setdefault(name, trial.files["history.jsonl"])
        if trial.reports and (finding := self.findings.add_failure(trial)):
            self._investigations[finding] = self._investigate(finding)
            self.loop.add_task(self._investigations[finding])

    def merge_duplicates(self) -> None:
        """Stop investigating the findings that another one explains."""
        for finding in self.findings.merge_duplicates():
            self.loop.cancel_task(self._investigations.pop(finding))

    def _investigate(self, finding: Finding) -> Task[Play, Trial, None]:
        rounds = finding.replay_and_shrink()
        jobs: Sequence[Job] = next(rounds)
        with suppress(StopIteration):
            while True:
                trials = yield [Play(_rank_finding(finding), self._choose_work(finding, job)) for job in jobs]
                self.replayed += len(trials)
                self.obstacles.update(each.obstacle for each in trials if each.obstacle)
                jobs = rounds.send(trials)

    def _choose_work(self, finding: Finding, job: Job) -> Callable[[], Trial]:
        if isinstance(job, Plan):
            return partial(play_plan, self._installation, job)
        if isinstance(job, OnControl):
            assert self._control is not None, "only a search with a control compares"
            return partial(play_plan, self._control, job.plan)
        return partial(run_reproduction_script, self._installation, finding.trial.plan, job)


def _rank_finding(finding: Finding) -> tuple[bool, float, int]:
    """Put measuring before shrinking, and reliable failures before rare ones."""
    failures, attempts = finding.replays
    is_measuring = finding.is_shrunk or not (finding.has_recurred or (attempts and finding.counts is None))
    return not is_measuring, -failures / attempts if attempts else -1, finding.number


def run_play(play: Play) -> Trial:
    """Do the work of a play in a worker process."""
    return play.run()
