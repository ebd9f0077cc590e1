"""``python -m sim.exploration``: explore by the places of the core, and write the tour anew (``sim.plans.tour``)."""

from __future__ import annotations

from argparse import ArgumentParser
from collections.abc import Iterator
from contextlib import closing
from itertools import chain
from math import inf
from pathlib import Path
from time import monotonic, time_ns
from typing import Final

from refjs.core_build import COMPILED
from refjs.types.rng import Rng
from sim.bad_input import BadInputError
from sim.exploration.changes import SHARES
from sim.exploration.corpus import Corpus
from sim.exploration.places import ENOUGH, every_script, places, play_watched, telling
from sim.exploration.search import explore, plans
from sim.plans.plan import Plan
from sim.plans.tour import tour, write_tour

_FOLDER: Final = Path("build/tour")
_MINUTE: Final = 60


def main() -> int:
    """Run the tour and more, and keep what comes by most; return 1 where a judge has objected."""
    parser = ArgumentParser(prog="python -m sim.exploration", description="Write the tour of the core anew.")
    parser.add_argument("--minutes", type=float, default=20, metavar="N", help="how long to explore (default 20)")
    parser.add_argument("--scenario", action="append", choices=SHARES, help="draw only plans of these")
    where = f"keep runs there, and go on with them; remove it when the core has changed (default {_FOLDER})"
    parser.add_argument("--out", type=Path, default=_FOLDER, metavar="FOLDER", help=where)
    parser.add_argument("--scripts", action="store_true", help="first try every conversation and recorded script")
    args = parser.parse_args()
    try:
        if COMPILED:
            raise BadInputError("probes need the core in Python")  # noqa: TRY301 - one way to tell
        corpus = Corpus(args.out, enough=ENOUGH)
    except BadInputError as error:
        print(f"sim.exploration: {error}")
        return 2
    with closing(corpus):
        rng = Rng(time_ns())
        first = [*([] if corpus.kept else tour()), *(every_script(rng) if args.scripts else [])]
        drawn = plans(rng, corpus, args.scenario or list(SHARES), tour(), is_new=False)
        objections = _explore(corpus, first, drawn, args.minutes, args.out)
    chosen = telling(corpus.kept)
    write_tour(chosen)
    missed = [place for place in places() if not corpus.times[place.name]]
    (args.out / "missed.txt").write_text("".join(f"{place.name}: {place.before}\n" for place in missed))
    come_by = f"{len(places()) - len(missed):,} of {len(places()):,} places"
    print(f"{len(chosen)} plans come by {come_by}; the others are in {args.out / 'missed.txt'}")
    return int(objections > 0)


def _explore(corpus: Corpus, first: list[Plan], drawn: Iterator[Plan], minutes: float, folder: Path) -> int:
    """Run the ``first`` plans, and explore for so long afterwards; return to how many kinds of runs judges object."""
    until, objections = inf, 0
    runs = explore(corpus, chain(first, drawn), playing=play_watched, shrinks=False)
    with closing(runs):
        for number, found in enumerate(runs):
            if number == len(first):
                until = monotonic() + minutes * _MINUTE
            if found.is_new_failure:
                objections += 1
                path = folder / f"{found.plan.scenario}-{found.plan.seed}.yaml"
                path.write_text(found.plan.dump(), encoding="utf-8")
                print(f"{path}: {', '.join(found.violated)}: {found.finding}", flush=True)
            if monotonic() > until:
                break
    return objections


if __name__ == "__main__":
    try:
        raise SystemExit(main())
    except KeyboardInterrupt:
        raise SystemExit("sim.exploration: interrupted; the tour is as it was, and the same command goes on") from None
