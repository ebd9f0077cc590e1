"""``python -m tests.growth``: judge all cases of growth, or a sample. Exit with 1 if something has grown."""

from __future__ import annotations

import argparse
import random
import re
import sys
from itertools import groupby

from tests.growth.judge import SIZE, judge_cases, list_cases


def main() -> int:
    """Print each finding, and return the exit code."""
    parser = argparse.ArgumentParser(prog="python -m tests.growth")
    parser.add_argument("pattern", nargs="?", default="", help="a regular expression that selects cases by their names")
    parser.add_argument("--count", type=int, help="judge only this many random cases")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--size", type=int, default=SIZE, help="the size of the smaller state")
    options = parser.parse_args()
    cases = [case for case in list_cases() if re.search(options.pattern, str(case))]
    if options.count is not None:
        drawn = set(random.Random(options.seed).sample(cases, min(options.count, len(cases))))
        cases = [case for case in cases if case in drawn]
    failed = 0
    for setup, group in groupby(cases, key=lambda case: case.setup):
        for case, findings in judge_cases(setup, [each.operation for each in group], options.size):
            failed += bool(findings)
            for finding in findings:
                print(f"{case}: {finding}", flush=True)
    print(f"{len(cases) - failed} passed, {failed} failed")
    return 1 if failed or not cases else 0


if __name__ == "__main__":
    sys.exit(main())
