"""``refjs sim explore``: look for runs that no run before was like, and tell of each objection as a small plan."""

from __future__ import annotations

import sys
from argparse import Namespace
from collections import Counter
from contextlib import closing
from pathlib import Path
from time import monotonic, time_ns
from typing import Final, final

import msgspec
from rich.console import Console
from rich.progress import Progress, SpinnerColumn, TextColumn, TimeElapsedColumn
from rich.text import Text

from refjs.types.rng import Rng
from sim.bad_input import BadInputError
from sim.checkers.verdict import GRAVITY, Exit, Kind
from sim.commands.campaign_command import termination_interrupts
from sim.commands.verdict_table import COLORS
from sim.exploration.corpus import Corpus
from sim.exploration.search import Found, explore, plans, runnable
from sim.plans.tour import tour
from sim.scenarios.shrink import size
from sim.wording import counted

INTERRUPTED: Final = 130
_MINUTE: Final = 60


def run_exploration(args: Namespace) -> int:
    """Explore until the budget is spent or an interrupt comes; the exit code is that of the worst verdict."""
    scenarios: list[str] = args.scenario or runnable()
    for name in scenarios:
        if name not in runnable():
            raise BadInputError(f"{name!r} cannot be explored with this core; these can: {', '.join(runnable())}")
    with closing(Corpus(args.out)) as corpus:
        if corpus.kept:
            print(f"{counted(len(corpus.kept), 'plan')} in {args.out} already", file=sys.stderr)
        journal = _Journal(args, corpus)
        columns = SpinnerColumn(), TextColumn("{task.description}"), TimeElapsedColumn()
        with termination_interrupts(), Progress(*columns, console=Console(stderr=True), transient=True) as progress:
            task = progress.add_task("exploring")
            interrupted = False
            try:
                seed = time_ns() if args.seed is None else args.seed
                drawn = plans(Rng(seed), corpus, scenarios, tour(), is_new=not corpus.kept)
                with closing(explore(corpus, drawn, jobs=args.jobs)) as runs:
                    for found in runs:
                        journal.add(found, progress.console)
                        progress.update(task, description=journal.summary())
                        if journal.is_over():
                            break
            except KeyboardInterrupt:
                interrupted = True
    if not args.json:
        print(f"{journal.summary()}; go on with: refjs sim explore --out {args.out}")
    return INTERRUPTED if interrupted else Exit[journal.worst().name]


@final
class _Journal:
    """What an exploration has come to so far."""

    def __init__(self, args: Namespace, corpus: Corpus) -> None:
        self._args = args
        self._corpus = corpus
        self._kinds: Counter[Kind] = Counter()
        self._files: Counter[str] = Counter()
        self._until = monotonic() + args.minutes * _MINUTE if args.minutes else None
        self._shrinking = 0

    def add(self, found: Found, console: Console) -> None:
        """Count a run, and tell of it where a judge objects in a new way; its small plan is kept."""
        if found.is_smallest:
            self._shrinking -= 1
            self._tell(found, self._keep(found), console)
            return
        self._kinds[found.kind] += 1
        if found.is_new_failure:
            self._shrinking += 1
            self._tell(found, None, console)

    def is_over(self) -> bool:
        """Whether the budget is spent, and every objection told of as small as it goes."""
        runs: int | None = self._args.runs
        is_spent = runs is not None and self._kinds.total() >= runs
        return (is_spent or (self._until is not None and monotonic() > self._until)) and not self._shrinking

    def worst(self) -> Kind:
        """Return the worst verdict on any run."""
        return min(self._kinds, key=GRAVITY.index, default=Kind.OK)

    def summary(self) -> str:
        """Say in a clause how far the exploration has come."""
        failing = sum(times for kind, times in self._kinds.items() if kind not in (Kind.OK, Kind.ALLOWED_LOSS))
        reached = f"{len(self._corpus.times):,} things reached by {counted(len(self._corpus.kept), 'plan')}"
        return f"{counted(self._kinds.total(), 'run')}, {failing:,} failing; {reached}"

    def _keep(self, found: Found) -> Path:
        name = found.violated[0] if found.violated else found.kind.value
        path: Path = self._args.out / f"{name}.yaml"
        while path.exists():
            self._files[name] += 1
            path = self._args.out / f"{name}-{self._files[name] + 1}.yaml"
        path.write_text(found.plan.dump(), encoding="utf-8")
        return path

    def _tell(self, found: Found, path: Path | None, console: Console) -> None:
        if self._args.json:
            if path is not None:
                told = {"kind": found.kind, "violated": found.violated, "finding": found.finding, "plan": str(path)}
                print(msgspec.json.encode(told).decode(), flush=True)
            return
        if path is None:
            title = Text(f"{found.kind}, {', '.join(found.violated)}: ", COLORS[found.kind])
            console.print(Text.assemble(title, found.finding), soft_wrap=True)
            return
        faults, publishes, _, _ = size(found.plan)
        small = f"{counted(faults, 'fault')} and {counted(publishes, 'publish')}"
        console.print(f"  made small: {small}; refjs sim run --plan {path} --story", soft_wrap=True, markup=False)
