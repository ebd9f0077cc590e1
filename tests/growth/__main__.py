"""``python -m tests.growth``: judge a sample of the cases of growth. Exit with 1 if something has grown."""

import argparse
import sys

from tests.growth.judge import SIZE, draw_cases, judge_cases


def main() -> int:
    """Print each finding, and return the exit code."""
    parser = argparse.ArgumentParser(prog="python -m tests.growth")
    parser.add_argument("pattern", nargs="?", default="", help="a regular expression that selects cases by their names")
    parser.add_argument("--count", type=int, default=100, help="the number of cases (default: %(default)s)")
    parser.add_argument("--per-state", type=int, default=10, help="the cases that share a state (default: %(default)s)")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--size", type=int, default=SIZE, help="the size of the smaller state")
    options = parser.parse_args()
    judged = failed = 0
    for setup, operations in draw_cases(options.seed, options.count, options.per_state, options.pattern):
        for case, findings in judge_cases(setup, operations, options.size):
            judged, failed = judged + 1, failed + bool(findings)
            for finding in findings:
                print(f"{case}: {finding}", flush=True)
    print(f"{judged - failed} passed, {failed} failed")
    return 1 if failed or not judged else 0


if __name__ == "__main__":
    sys.exit(main())
