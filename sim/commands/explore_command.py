"""``refjs sim explore``: run coverage-guided fuzzing, and report each violation with a shrunk plan."""

import sys
from argparse import Namespace
from collections import Counter
from contextlib import closing
from itertools import islice
from pathlib import Path
from time import time_ns
from typing import final

import msgspec
from rich.text import Text

from refjs.core.types.rng import Rng
from refjs.search.run import SearchRun
from refjs.support.bad_input import BadInputError
from refjs.support.core_build import COMPILED
from refjs.support.headline import COLORS
from refjs.support.terminal import Progress, escape_control_chars, make_console
from refjs.support.wording import format_count
from sim.checkers.headline import describe_failure
from sim.checkers.verdict import Kind
from sim.commands.verdict_table import judge_runs
from sim.plans.seed_corpus import read_seed_corpus
from sim.search.exploration.corpus import Corpus
from sim.search.exploration.mutators import SHARES
from sim.search.exploration.reach import measure_reach
from sim.search.exploration.search import Execution, explore, generate_plans
from sim.search.shrinking import plan_size


def run_exploration(args: Namespace) -> int:
    """Fuzz until the time or run limit is reached or the user interrupts. Return the worst verdict's exit code."""
    if args.start is not None:
        from sim.commands.real_explore_command import explore_real_servers  # noqa: PLC0415 - needs sockets

        return explore_real_servers(args)
    if args.upgrade_to is not None or args.config is not None:
        raise BadInputError("--upgrade-to and --config apply only to real servers; add --start")
    if args.control is not None:
        raise BadInputError("--control applies only to real servers; add --start")
    scenarios: list[str] = args.scenario or list(SHARES)
    for name in scenarios:
        if name not in SHARES:
            raise BadInputError(f"{name!r} cannot be explored; these can: {', '.join(SHARES)}")
    with closing(Corpus(args.out)) as corpus, SearchRun(args.budget) as search:
        if corpus.entries:
            print(f"resuming from {format_count(len(corpus.entries), 'plan')} in {args.out}", file=sys.stderr)
        journal = _Journal(args, corpus)
        with search.playing("exploring") as progress:
            seed = time_ns() if args.seed is None else args.seed
            generated = generate_plans(Rng(seed), corpus, scenarios, read_seed_corpus(), is_new=not corpus.entries)
            plans = search.budget.limit(islice(generated, args.runs))
            with closing(explore(corpus, plans, jobs=args.jobs, scheduler=args.scheduler)) as runs:
                for run in runs:
                    journal.record_run(run, progress)
                    progress.update(description=journal.progress_summary())
        journal.save_unshrunk_plans()
        verdict = search.conclude(judge_runs(journal.runs), format_count(journal.runs.total(), "run"))
        verdict.print_headline(stderr=args.json)
        print(_describe_reach(corpus), file=sys.stderr if args.json else sys.stdout)
        if not args.json:
            print(f"{journal.progress_summary()}; resume with: refjs sim explore --out {args.out}")
    return verdict.code


def _describe_reach(corpus: Corpus) -> str:
    if COMPILED:
        return "functions entered: not measured, because the core is compiled"
    shares = [f"{name} {100 * each.entered // each.functions} %" for name, each in measure_reach(corpus.hits).items()]
    return f"functions entered: {', '.join(shares)}"


@final
class _Journal:
    """The results that a fuzzing session has produced so far."""

    def __init__(self, args: Namespace, corpus: Corpus) -> None:
        self._args = args
        self._corpus = corpus
        self.runs: Counter[tuple[Kind, tuple[str, ...]]] = Counter()
        self._files: Counter[str] = Counter()
        self._shrinking: dict[str, Execution] = {}

    def record_run(self, run: Execution, progress: Progress) -> None:
        """Count a run, and report the run if it found a new violation.

        A failing plan is saved after it has been shrunk.
        """
        if run.shrunk_from:
            del self._shrinking[run.shrunk_from]
            with progress.paused():
                self._print_failing_run(run, self._save_failing_plan(run))
            return
        self.runs[run.kind, run.violated_properties] += 1
        if run.is_new_failure:
            self._shrinking[run.failure_signature] = run
            with progress.paused():
                self._print_failing_run(run, None)

    def save_unshrunk_plans(self) -> None:
        """Save the failing plans whose shrinking an interrupt has cut short."""
        for run in self._shrinking.values():
            self._print_failing_run(run, self._save_failing_plan(run))

    def progress_summary(self) -> str:
        """Return a one-line summary of the exploration's progress."""
        failing = sum(times for (kind, _), times in self.runs.items() if kind not in (Kind.OK, Kind.ALLOWED_LOSS))
        coverage = f"{len(self._corpus.hits):,} features covered by {format_count(len(self._corpus.entries), 'plan')}"
        return f"{format_count(self.runs.total(), 'run')}, {failing:,} failing; {coverage}"

    def _save_failing_plan(self, run: Execution) -> Path:
        name = run.violated_properties[0] if run.violated_properties else run.kind.value
        path: Path = self._args.out / f"{name}.yaml"
        while path.exists():
            self._files[name] += 1
            path = self._args.out / f"{name}-{self._files[name] + 1}.yaml"
        path.write_text(run.plan.dump(), encoding="utf-8")
        return path

    def _print_failing_run(self, run: Execution, path: Path | None) -> None:
        console = make_console(stderr=True, soft_wrap=True)
        if self._args.json:
            if path is not None:
                fields = {
                    "kind": run.kind,
                    "violated": run.violated_properties,
                    "finding": run.finding,
                    "plan": str(path),
                }
                print(msgspec.json.encode(fields).decode(), flush=True)
            return
        if path is None:
            title = Text(describe_failure(run.kind, run.violated_properties), COLORS[run.kind])
            details = f"{', '.join(run.violated_properties)}: {run.finding}"
            console.print(Text.assemble(title, "\n  ", escape_control_chars(details)))
            return
        faults, publishes, _, _ = plan_size(run.plan)
        small = f"{format_count(faults, 'fault')} and {format_count(publishes, 'publish')}"
        console.print(
            f"  {'shrunk to' if run.shrunk_from else 'saved with'} {small}; refjs sim run --plan {path} --story"
        )
