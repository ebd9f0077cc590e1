"""How many broken rules a hunt finds: ``python -m tests.hunting --seconds 300 --every 5``."""

from __future__ import annotations

import argparse
import signal
import sys
import time
from collections.abc import Sequence

from refjs.conform.deviation import Deviation
from refjs.conform.hunting.hunt import Hunt
from refjs.conform.reports.sentence import sentence
from tests.hunting.broken_rules import BROKEN
from tests.hunting.in_process import try_builds


class FoundError(Exception):
    """A hunt has found something, which is enough."""


def first_deviation(command: str, seconds: float) -> Deviation | None:
    """Hunt the server that ``command`` runs until something is found, or so many seconds."""
    found: list[Deviation] = []

    def stop(deviation: Deviation) -> None:
        found.append(deviation)
        raise FoundError

    try:
        Hunt(url="", command=command, release="", seed=1, tell=stop).run(seconds)
    except FoundError:
        return found[0]
    return None


def hunt_together(numbers: Sequence[int], seconds: float) -> None:
    """Hunt one build with all these rules broken, and print which rule alone each deviation's script tells.

    That takes the time of one hunt and is harder than each alone: every cause has to be made small, and hides others.
    A rule that makes the server hang, as number 37 does, is to be hunted alone.
    """
    hunt = Hunt(url="", command=_command(numbers), release="", seed=1, tell=lambda _: None)
    hunt.run(seconds)
    told = [(f"after {each.seconds} s", each.trace) for each in hunt.deviations if each.trace is not None]
    print(f"{len(hunt.deviations)} deviations in {hunt.played} scripts", flush=True)
    try_builds(numbers, told, patience=30)


def _command(numbers: Sequence[int]) -> str:
    serve = "serve -js -a 127.0.0.1 -p {port} -sd {store}"
    return f"{sys.executable} -m tests.hunting.broken_server {','.join(map(str, numbers))} {serve}"


def main() -> int:
    """Hunt each build that was chosen and print what was found of it."""
    parser = argparse.ArgumentParser(description="Hunt builds of refjs with one rule broken each.")
    parser.add_argument("--seconds", type=float, default=300, help="for each build (default: %(default)s)")
    parser.add_argument("--every", type=int, default=1, metavar="N", help="only every Nth build")
    parser.add_argument("--first", type=int, default=0, metavar="N", help="begin with build N")
    parser.add_argument("--together", type=int, nargs="+", metavar="N", help="one build with all these rules broken")
    args = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # no server is left behind
    if args.together:
        hunt_together(args.together, args.seconds)
        return 0
    numbers = range(args.first, len(BROKEN), args.every)
    missed = 0
    for number in numbers:
        began = time.monotonic()
        found = first_deviation(_command([number]), args.seconds)
        missed += found is None
        told = "NOT FOUND: " + BROKEN[number].sound if found is None else sentence(found)
        print(f"{number:3} {time.monotonic() - began:6.1f} s  {told}", flush=True)
    print(f"{len(numbers) - missed} of {len(numbers)} found")
    return 0


if __name__ == "__main__":
    sys.exit(main())
