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
from refjs.support.release_names import REFJS
from refjs.support.terminal import Progress, escape_control_chars, make_console
from refjs.support.wording import format_count
from sim.checkers.headline import describe_failure
from sim.checkers.verdict import Kind
from sim.commands.bug_report import save_simulated_run
from sim.commands.plan_commands import run_plan
from sim.commands.server_options import read_server_choice
from sim.commands.verdict_table import judge_runs
from sim.deployments.real.simulated_fleet import build_programs
from sim.nats_server.builder import build_server
from sim.plans.plan import Plan
from sim.plans.seed_corpus import read_seed_corpus
from sim.plans.server_choice import describe_planned_server
from sim.scenarios.playable import adapt_plan_to_simulated_time
from sim.search.exploration.corpus import Corpus
from sim.search.exploration.mutators import SHARES
from sim.search.exploration.reach import measure_reach
from sim.search.exploration.search import Execution, explore, generate_plans, run_real_plan
from sim.search.shrinking import plan_size
lazy from sim.search.exploration.real_plans import generate_real_plans


def run_exploration(args: Namespace) -> int:
    """Fuzz until the time or run limit is reached or the user interrupts. Return the worst verdict's exit code."""
    if args.real or args.checkout:
        return _explore_nats_server(args)
    if args.release or args.upgrade_to or args.config:
        raise BadInputError("--release, --upgrade-to and --config apply only to nats-server; add --real")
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


def _explore_nats_server(args: Namespace) -> int:
    """Play new plans on nats-server. Its coverage is unknown, so there is no corpus to resume from."""
    if args.scenario:
        raise BadInputError("--real generates its own plans; remove --scenario, or use `refjs sim campaign --real`")
    if args.upgrade_to == REFJS:
        raise BadInputError("refjs cannot join a real cluster; give --upgrade-to a release of nats-server")
    server, seed = read_server_choice(args), time_ns() if args.seed is None else args.seed
    first, _ = adapt_plan_to_simulated_time(server.apply(Plan(0, 1)))
    build_programs(first)
    if args.upgrade_to:
        build_server(args.upgrade_to)
    args.out.mkdir(parents=True, exist_ok=True)
    described = escape_control_chars(describe_planned_server(first))
    with SearchRun(args.budget) as search:
        journal = _Journal(args, corpus := Corpus())
        with search.playing(f"exploring {described}") as progress:
            plans = search.budget.limit(
                islice(generate_real_plans(Rng(seed), server, args.upgrade_to or ""), args.runs)
            )
            with closing(
                explore(corpus, plans, jobs=args.jobs, scheduler=args.scheduler, playing=run_real_plan)
            ) as runs:
                for run in runs:
                    journal.record_run(run, progress)
                    progress.update(description=journal.progress_summary())
        journal.save_unshrunk_plans()
        verdict = search.conclude(judge_runs(journal.runs), format_count(journal.runs.total(), "run"))
        verdict.print_headline(stderr=args.json)
        print(f"{described}, seed {seed}: {journal.progress_summary()}", file=sys.stderr if args.json else sys.stdout)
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
            if run.is_new_failure:
                with progress.paused():
                    self._print_failing_run(run, self._save_failing_plan(run))
            return
        self.runs[run.kind, run.violated_properties] += 1
        if run.is_new_failure:
            self._shrinking[run.failure_signature] = run
            with progress.paused():
                self._print_failing_run(run, None)

    def save_unshrunk_plans(self) -> None:
        """Save the failing plans that the search has not shrunk."""
        for run in self._shrinking.values():
            self._print_failing_run(run, self._save_failing_plan(run))

    def progress_summary(self) -> str:
        """Return a one-line summary of the exploration's progress."""
        failing = sum(times for (kind, _), times in self.runs.items() if kind not in (Kind.OK, Kind.ALLOWED_LOSS))
        coverage = f"{len(self._corpus.hits):,} features covered by {format_count(len(self._corpus.entries), 'plan')}"
        runs = f"{format_count(self.runs.total(), 'run')}, {failing:,} failing"
        return runs if self._args.real or self._args.checkout else f"{runs}; {coverage}"

    def _save_failing_plan(self, run: Execution) -> Path:
        gets_folder = run.plan.is_real and run.shrunk_from
        name = run.harm or (run.violated_properties[0] if run.violated_properties else run.kind.value)
        suffix = "" if gets_folder else ".yaml"
        path: Path = self._args.out / f"{name}{suffix}"
        while path.exists():
            self._files[name] += 1
            path = self._args.out / f"{name}-{self._files[name] + 1}{suffix}"
        if gets_folder:  # The plan replays exactly, so the workers need not send the logs.
            save_simulated_run(run_plan(run.plan), path)
            return path / "plan.yaml"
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
                    "server": describe_planned_server(run.plan),
                } | ({"harm": run.harm, "conditions": sorted(run.conditions)} if run.harm else {})
                print(msgspec.json.encode(fields).decode(), flush=True)
            return
        if path is None:
            title = Text(describe_failure(run.kind, run.violated_properties), COLORS[run.kind])
            details = f"{', '.join(run.violated_properties)}: {run.finding}"
            console.print(Text.assemble(title, "\n  ", escape_control_chars(details)))
            return
        faults, publishes, _, _ = plan_size(run.plan)
        small = f"{format_count(faults, 'fault')} and {format_count(publishes, 'publish')}"
        small += f" ({', '.join(sorted(run.conditions))})" if run.conditions else ""
        what = "shrunk to" if run.shrunk_from else "saved with"
        line = (
            f"  {run.harm or ', '.join(run.violated_properties)}: {what} {small}; refjs sim run --plan {path} --story"
        )
        console.print(Text(escape_control_chars(line)))
