"""Compare a reload with a restart for generated pairs of configurations. The exit code is 1 if one differs."""

import argparse
import sys
import tempfile
from contextlib import closing
from pathlib import Path

from tests.server.reloads.generator import Site, draw_pair
from tests.server.reloads.judge import find_differences
from tests.support.served_in_thread import Loop


def main() -> int:
    """Judge the pairs that the command line selects."""
    parser = argparse.ArgumentParser(prog="python -m tests.server.reloads", description=__doc__)
    parser.add_argument("--pairs", type=int, default=200, help="the number of pairs (default: %(default)s)")
    parser.add_argument("--seed", type=int, default=0, help="the seed of the first pair (default: %(default)s)")
    args, failed = parser.parse_args(), 0
    with tempfile.TemporaryDirectory() as home, closing(Site(Path(home))) as site, closing(Loop()) as loop:
        for seed in range(args.seed, args.seed + args.pairs):
            pair = draw_pair(site, seed)
            if differences := find_differences(site, loop, pair):
                failed += 1
                print(f"Seed {seed} changes:", pair.describe_changes(), *differences[:12], sep="\n", flush=True)
    print(f"{args.pairs - failed} of {args.pairs} reloads agree with a restart.")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
