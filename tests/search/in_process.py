"""Gives new traces to a judge that runs in this process, and shrinks and saves each kind of failure."""

from __future__ import annotations

import time
import traceback
from itertools import count
from pathlib import Path
from typing import NamedTuple

from refjs.conform.generator.generate import random_trace
from refjs.conform.hunting.shrink import shrink
from refjs.conform.traces.compare import Mismatch
from refjs.conform.traces.run import Finding
from refjs.conform.traces.trace import Trace, encode
from tests.search.judge import Judge, Verdict
from tests.search.pairs import Pairs, features_of


class Outcome(NamedTuple):
    """What one judge did during a search. Each failure is a line that names the saved file."""

    name: str
    traces: int
    pairs: Pairs
    failures: list[str]


def search(judge: Judge, seed: int, seconds: float, folder: Path) -> Outcome:
    """Judge new traces until the time is up."""
    end, pairs, failures = time.monotonic() + seconds, Pairs(), dict[str, str]()
    for number in count():
        trace = random_trace(seed, number, judge.fixed)
        verdict = decide(judge, trace, number)
        pairs.add(features_of(verdict.judged) | verdict.features)
        if verdict.failure and verdict.kind not in failures:
            small, path = shrunk(judge, trace, number), folder / f"{judge.name}-{number}.json"
            path.write_text(encode(small), encoding="utf-8")
            failures[verdict.kind] = f"{path} (--seed {number}): {decide(judge, small, number).failure}"
        if time.monotonic() >= end:
            break
    return Outcome(judge.name, number + 1, pairs, list(failures.values()))


def decide(judge: Judge, trace: Trace, seed: int) -> Verdict:
    """Return the judge's verdict. An exception is a failure too."""
    try:
        return judge.decide(trace, seed)
    except Exception as error:  # noqa: BLE001 (the search must save the trace and go on)
        place = traceback.extract_tb(error.__traceback__)[-1]
        kind = f"{type(error).__name__} in {place.name}"
        return Verdict(trace, f"{kind}: {error}", kind)


def shrunk(judge: Judge, trace: Trace, seed: int) -> Trace:
    """Return the smallest trace that fails in the same way, using the shrinker of ``refjs conform hunt``."""
    kind = decide(judge, trace, seed).kind

    def finding(candidate: Trace) -> Finding | None:
        verdict = decide(judge, candidate, seed)
        is_same = verdict.failure and verdict.kind == kind
        return Finding(candidate, Mismatch("", "", None, None), {}, {}) if is_same else None

    task = shrink(Finding(trace, Mismatch("", "", None, None), {}, {}))
    try:
        batch = next(task)
        while True:
            batch = task.send([finding(each) for each in batch.traces])
    except StopIteration as stop:
        return trace if stop.value is None else stop.value.trace
