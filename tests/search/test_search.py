"""The search shrinks and saves each kind of failure once, and reports the features that never met."""

from __future__ import annotations

from pathlib import Path

from refjs.conform.generator.generate import STREAMS
from refjs.conform.hunting.symptoms import name_of
from refjs.conform.traces import trace
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Trace
from tests.search.in_process import search
from tests.search.judge import Judge, Verdict
from tests.search.pairs import Pairs, features_of


def _reject_publishes(played: Trace, _seed: int) -> Verdict:
    assert "publish" not in map(name_of, played.steps)
    return Verdict(played)


def test_a_judge_that_raises_gets_one_shrunk_file(tmp_path: Path) -> None:
    """Nearly every trace publishes, and one step is enough to show it."""
    outcome = search(Judge("strict", STREAMS, _reject_publishes), 1, 0.5, tmp_path)
    (saved,) = tmp_path.iterdir()
    assert [name_of(step) for step in trace.read(saved).steps] == ["publish"]
    assert [each.partition(" ")[0] for each in outcome.failures] == [str(saved)]


def test_features_of_different_traces_are_reported_as_unmet() -> None:
    """A feature that only another judge saw is reported on its own."""
    pairs = Pairs()
    for config in ({"max_msgs": 1}, {"retention": "interest"}):
        builder = TraceBuilder()
        builder.create(**config)
        pairs.add(features_of(builder.trace()))
    assert list(pairs.report({"kill"})) == [
        "never seen: kill",
        "never together: stream max_msgs + stream retention interest",
    ]
