"""``python -m tools.corpus``: explore with coverage probes, and regenerate the seed corpus."""

from argparse import ArgumentParser, Namespace
from contextlib import closing
from itertools import chain
from math import inf
from pathlib import Path
from time import monotonic, time_ns

from refjs.core.types.rng import Rng
from refjs.support.bad_input import BadInputError
from refjs.support.core_build import COMPILED
from refjs.support.terminal import Progress, escape_control_chars
from sim.plans.seed_corpus import read_seed_corpus
from sim.search.exploration.corpus import Corpus
from sim.search.exploration.mutators import SHARES
from sim.search.exploration.search import explore, generate_plans
from tools.corpus.sites import (
    CANDIDATES,
    conformance_trace_plans,
    minimize_corpus,
    one_mutant_per_site,
    run_with_rare_site_coverage,
)
from tools.corpus.writer import write_seed_corpus


def main() -> int:
    """Run an exploration and write the minimized seed corpus. Return 1 if a checker reported a violation."""
    parser = ArgumentParser(prog="python -m tools.corpus", description="Regenerate the simulator's seed corpus.")
    parser.add_argument("--minutes", type=float, default=20, metavar="N", help="how long to explore (default 20)")
    parser.add_argument(
        "--scenario",
        action="append",
        choices=SHARES,
        help="generate plans of these scenarios only",
    )
    out = "folder to save runs in and resume from; delete it after changing the core (default %(default)s)"
    parser.add_argument("--out", type=Path, default="build/tour", metavar="FOLDER", help=out)
    parser.add_argument("--traces", action="store_true", help="first run every vector and recorded trace")
    args = parser.parse_args()
    try:
        if COMPILED:
            raise BadInputError("coverage probes need the interpreted core")  # noqa: TRY301 - one error path
        corpus = Corpus(args.out, enough=CANDIDATES)
    except BadInputError as error:
        print(f"sim.exploration: {error}")
        return 2
    with closing(corpus):
        violations = _run_exploration(corpus, args)
    chosen = minimize_corpus(corpus.entries)
    write_seed_corpus(chosen)
    missed = [site for site in one_mutant_per_site() if not corpus.hits[site.name]]
    (args.out / "missed.txt").write_text("".join(f"{site.name}: {site.before}\n" for site in missed), encoding="utf-8")
    covered = f"{len(one_mutant_per_site()) - len(missed):,} of {len(one_mutant_per_site()):,} mutation sites"
    print(f"{len(chosen)} plans cover {covered}; the uncovered sites are listed in {args.out / 'missed.txt'}")
    return int(violations > 0)


def _run_exploration(corpus: Corpus, args: Namespace) -> int:
    """Run the initial plans, then explore for ``--minutes``.  Return the number of distinct violations."""
    rng, seeds, until, violations = Rng(time_ns()), read_seed_corpus(), inf, 0
    with Progress("exploring", unit="runs") as progress:
        first = [*([] if corpus.entries else seeds), *(conformance_trace_plans(rng) if args.traces else [])]
        generated = generate_plans(rng, corpus, args.scenario or list(SHARES), seeds, is_new=False)
        with closing(
            explore(corpus, chain(first, generated), playing=run_with_rare_site_coverage, shrinks=False)
        ) as runs:
            for number, run in enumerate(runs):
                progress.advance()
                if number == len(first):
                    until = monotonic() + args.minutes * 60
                if run.is_new_failure:
                    violations += 1
                    path = args.out / f"{run.plan.scenario}-{run.plan.seed}.yaml"
                    path.write_text(run.plan.dump(), encoding="utf-8")
                    with progress.paused():
                        print(
                            escape_control_chars(f"{path}: {', '.join(run.violated_properties)}: {run.finding}"),
                            flush=True,
                        )
                if monotonic() > until:
                    break
    return violations


if __name__ == "__main__":
    try:
        raise SystemExit(main())
    except KeyboardInterrupt:
        raise SystemExit("sim.exploration: interrupted; the seed corpus is unchanged; rerun to resume") from None
