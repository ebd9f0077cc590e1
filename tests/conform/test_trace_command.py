"""``refjs conform trace``: verdicts, exit codes, JSON fields and resumption, with a simulated server."""

import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

import pytest

from refjs.cli.main import main
from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import ANY_SERVER, random_trace
from refjs.conform.hunting.check import check
from refjs.conform.hunting.comparisons import Target
from refjs.conform.hunting.scheduler import FAST, SLOWEST, Comparison
from refjs.conform.hunting.symptoms import features_of_steps
from refjs.conform.traces import trace
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.compare import Mismatch
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import Request, Trace

URL: Final = "nats://user:s3cret-word@127.0.0.1:1"
Behaviour = Callable[[Trace, int], TraceDeviation | None]


class _Server(Comparison):
    """Answers one trace at a time as ``behaviour`` says, without a connection."""

    def __init__(self, behaviour: Behaviour) -> None:
        self._behaviour = behaviour
        self._begun: list[tuple[Trace, int]] = []

    def has_room(self, speed: int = FAST) -> bool:
        return not self._begun

    def begin(self, trace: Trace, speed: int, *, on_control: bool = False) -> str:
        self._begun.append((trace, speed))
        return "only"

    def turn(self) -> Mapping[str, TraceDeviation | None]:
        return {"only": self._behaviour(*self._begun.pop())}

    def close(self) -> None:
        self._begun.clear()


def _serve(monkeypatch: pytest.MonkeyPatch, behaviour: Behaviour) -> None:
    monkeypatch.setattr(Target, "comparison", lambda *_: _Server(behaviour))


def _wrong_purge(played: Trace, _speed: int) -> TraceDeviation | None:
    purges = [step for step in played.steps if isinstance(step, Request) and ".PURGE." in step.subject]
    mismatch = Mismatch(purges[0].lane, "[0].json.purged", "a", "s3cret-word") if purges else None
    return mismatch and TraceDeviation(played, mismatch, {}, {})


def _run(*words: object) -> int:
    return main(["conform", "trace", *map(str, words), "--server", URL])


def _read(path: Path) -> Any:  # noqa: ANN401 (JSON)
    return json.loads(path.read_text())


def test_a_difference_is_shrunk_and_can_be_replayed(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The summary keeps its fields, the printed trace is minimal, and no output contains the password."""
    _serve(monkeypatch, _wrong_purge)
    summary, saved = tmp_path / "summary.json", tmp_path / "found.json"
    assert _run("--random", 12, "--json", summary) == 1
    result = _read(summary)
    assert {"played", "same", "different", "untold", "kinds", "seconds", "seed", "differences"} <= result.keys()
    assert 0 < result["different"] == 12 - result["same"] < 12
    (difference,) = result["differences"]
    assert difference.keys() == {"trace", "lane", "place", "ours", "theirs"}
    assert len(difference["trace"]["steps"]) == 1
    saved.write_text(json.dumps(difference["trace"]))
    assert _run(saved) == 1
    assert "s3cret" not in capsys.readouterr().out + summary.read_text()
    assert _run("--random", 12, "--json", summary, "--no-shrink") == 1
    assert len(_read(summary)["differences"][0]["trace"]["steps"]) > 1


def test_an_interrupted_run_resumes(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """After Ctrl-C, the same command ends with the same result as an uninterrupted run."""
    state, whole, calls = tmp_path / "state.json", tmp_path / "whole.json", iter(range(20))

    def interrupted(played: Trace, speed: int) -> TraceDeviation | None:
        if next(calls, None) is None:
            raise KeyboardInterrupt
        return _wrong_purge(played, speed)

    _serve(monkeypatch, interrupted)
    assert _run("--streams", 30, "--state", state, "--no-shrink") == 4
    assert 0 < _read(state)["played"] < 30
    _serve(monkeypatch, _wrong_purge)
    assert _run("--streams", 30, "--state", state, "--no-shrink") == 1
    assert _run("--streams", 30, "--json", whole, "--no-shrink") == 1
    resumed, expected = _read(state), _read(whole)
    assert (resumed["played"], resumed["doubtful"], resumed["same"]) == (30, [], expected["same"])
    assert sorted(resumed["different"]) == sorted(expected["different"])


def test_a_state_file_of_version_0_2_resumes(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Traces that were doubtful or different are played again."""
    _serve(monkeypatch, lambda *_: None)
    state = tmp_path / "state.json"
    state.write_text('{"seed":1,"played":5,"same":2,"untold":1,"different":[0],"doubtful":[3]}\n')
    assert _run("--consumers", 8, "--state", state) == 0
    counts = {"played": 8, "same": 7, "untold": 1, "known": 0}
    assert _read(state) == {"seed": 1, **counts, "different": [], "doubtful": []}


def test_only_a_stable_difference_is_confirmed(monkeypatch: pytest.MonkeyPatch) -> None:
    """A difference that vanishes at a lower speed is dropped. One that keeps changing is inconclusive."""
    positions = iter("abcd")

    def behaviour(played: Trace, speed: int) -> TraceDeviation | None:
        name = str(getattr(played.steps[0], "subject", ""))
        mismatch = Mismatch("ask0", next(positions) if name == "changing" else "", 1, 2)
        return (
            None
            if name == "vanishing" and speed == SLOWEST
            else TraceDeviation(played, mismatch, {}, {}, name == "late")
        )

    _serve(monkeypatch, behaviour)
    names = ("stable", "vanishing", "changing", "late")
    found = check(Target(URL), {name: Trace(steps=[Request(at=0, lane="ask0", subject=name)], end=1) for name in names})
    assert {name: each.inconclusive for name, each in found.items()} == {
        "stable": False,
        "changing": True,
        "late": True,
    }


def test_saved_trace_with_a_restart_needs_the_start_option(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The command says what is missing before it connects."""
    builder, saved = TraceBuilder(), tmp_path / "restart.json"
    builder.restart()
    saved.write_text(trace.encode(builder.trace()))
    assert _run(saved) == 2
    assert "--start" in capsys.readouterr().err


def test_random_traces_combine_streams_and_consumers() -> None:
    """The traces of ``--random`` have lists, account info, limits and purges alongside consumers."""
    fixed = {**ANY_SERVER, Option.JETSTREAM: True}
    missing = {"CONSUMER.NAMES", "CONSUMER.LIST", "INFO", "STREAM.UPDATE", "DIRECT.GET", "STREAM.PURGE filter"}
    missing |= {"STREAM.CREATE max_age", "STREAM.CREATE max_bytes", "publish Nats-Rollup", "ack -NAK"}
    for number in range(300):
        missing -= features_of_steps(random_trace(1, number, fixed).steps)
        if not missing:
            break
    assert missing == set()


def test_budget_ends_a_run_that_can_be_resumed(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A spent budget admits one trace, ``--json`` alone prints the summary, and the next run plays the others."""
    _serve(monkeypatch, lambda *_: None)
    assert _run("--budget", "0s", "--state", tmp_path / "state.json", "--json") == 0
    assert json.loads(capsys.readouterr().out)["same"] == 1
    assert _run("--random", 12, "--budget", "1h", "--state", tmp_path / "state.json", "--json") == 0
    assert json.loads(capsys.readouterr().out)["same"] == 12
