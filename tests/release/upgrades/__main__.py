"""Plays new random traces on a release of refjs, and compares each store before and after an upgrade to this version.

The first failure of each kind is shrunk and saved. The command exits with 1 if a trace failed, and with 6 if the
release could not play any trace.
"""

import argparse
import sys
import time
from collections import Counter
from pathlib import Path

from refjs.conform.traces.trace import encode
from refjs.support.exit_codes import Exit
from tests.release.upgrades.generator import generate_trace
from tests.release.upgrades.judge import DEPLOYMENTS, make_judge
from tests.release.upgrades.versions import run_release
from tests.search.in_process import decide, shrunk
from tests.support.released_refjs import COMMITS, PREVIOUS


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.release.upgrades", description=__doc__)
    parser.add_argument("--release", choices=COMMITS, default=PREVIOUS, help="default: %(default)s")
    parser.add_argument("--deployment", choices=DEPLOYMENTS, default="standalone", help="default: %(default)s")
    parser.add_argument("--seed", type=int, default=int(time.time()), help="default: the current time")
    parser.add_argument("--first", type=int, default=0, help="the number of the first trace (default: %(default)s)")
    parser.add_argument("--traces", type=int, default=1_000, help="the number of traces (default: %(default)s)")
    parser.add_argument("--out", type=Path, default=Path("build/upgrades"), help="the folder for failing traces")
    return parser.parse_args()


def main() -> Exit:
    """Run the search, and return its exit code."""
    args, failures, judged = _parse_arguments(), Counter[str](), 0
    with run_release(args.release) as release:
        judge = make_judge(release, args.deployment)
        for number in range(args.first, args.first + args.traces):
            trace = generate_trace(args.seed, number)
            verdict = decide(judge, trace, number)
            judged += bool(verdict.judged.steps)
            if verdict.failure and not failures[verdict.kind]:
                small, path = shrunk(judge, trace, number), args.out / f"{args.release}-{args.seed}-{number}.json"
                args.out.mkdir(parents=True, exist_ok=True)
                path.write_text(encode(small), encoding="utf-8")
                print(f"{path}: {decide(judge, small, number).failure}", flush=True)
            failures[verdict.kind] += bool(verdict.failure)
    print(f"{args.release}, {args.deployment}, seed {args.seed}: {judged} traces judged, {failures.total()} failed.")
    return Exit.FAILED if failures.total() else Exit.PASSED if judged else Exit.INCONCLUSIVE


if __name__ == "__main__":
    sys.exit(main())
