"""Gives new traces to a judge that runs in this process, and shrinks and saves each kind of failure."""

import traceback
from contextlib import suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final, NamedTuple

from refjs.conform.generator.generate import random_trace
from refjs.conform.hunting.shrink import shrink_while_failing
from refjs.conform.traces.trace import Trace, encode
from refjs.search.budget import Budget
from tests.search.judge import Judge, Verdict
from tests.search.pairs import Pairs, features_of

_SHRINK_SECONDS: Final = 45


class Outcome(NamedTuple):
    """What one judge did during a search. Each failure is a line that names the saved file."""

    name: str
    traces: int
    """The number of traces that failed, or of which the judge compared at least one step."""
    pairs: Pairs
    failures: list[str]
    obstacle: str = ""
    """A sentence that says why the judge could not run or finish, or an empty string."""


def search(judge: Judge, seed: int, seconds: float, folder: Path) -> Outcome:
    """Judge new traces until the time is up, or until an interrupt."""
    judged, pairs, failures = 0, Pairs(), dict[str, str]()

    def save(number: int, trace: Trace, kind: str, failure: str) -> None:
        path = folder / f"{judge.name}-{number}.json"
        path.write_text(encode(trace), encoding="utf-8")
        failures[kind] = f"{path} (--seed {number}): {failure.splitlines()[0]}"

    with suppress(KeyboardInterrupt):
        for number in Budget(seconds).limit(count()):
            trace = (judge.draw_trace or partial(random_trace, fixed=judge.fixed))(seed, number)
            verdict = decide(judge, trace, number)
            judged += bool(verdict.failure or verdict.judged.steps)
            pairs.add(features_of(verdict.judged) | verdict.features)
            if verdict.failure and verdict.kind not in failures:
                save(number, trace, verdict.kind, verdict.failure)
                small = shrunk(judge, trace, number)
                # A real server may not repeat a failure, and shrinking can then remove the steps that caused it.
                if failure := decide(judge, small, number).failure:
                    save(number, small, verdict.kind, failure)
                    if bug := judge.find_excuse(small, failure):
                        print(f"{judge.name} found the known bug {bug}: {failures.pop(verdict.kind)}", flush=True)
    return Outcome(judge.name, judged, pairs, list(failures.values()))


def decide(judge: Judge, trace: Trace, seed: int) -> Verdict:
    """Return the judge's verdict. An exception is a failure too."""
    try:
        return judge.decide(trace, seed)
    except Exception as error:  # noqa: BLE001 (the search must save the trace and go on)
        place = traceback.extract_tb(error.__traceback__)[-1]
        kind = f"{type(error).__name__} in {place.name}"
        return Verdict(trace, "\n".join([f"{kind}: {error}", *getattr(error, "__notes__", ())]), kind)


def shrunk(judge: Judge, trace: Trace, seed: int) -> Trace:
    """Return the smallest trace that fails in the same way, using the shrinker of ``refjs conform hunt``."""
    kind, budget = decide(judge, trace, seed).kind, Budget(_SHRINK_SECONDS)
    return shrink_while_failing(trace, lambda each: not budget.is_spent() and decide(judge, each, seed).kind == kind)
