"""A server whose JetStream API has stalled is reported as hung, and does not make every later trace differ."""

import sys
from contextlib import closing
from functools import partial
from typing import Final

import pytest

from refjs.conform.hunting import fatal, reproduction
from refjs.conform.hunting.cases import Need
from refjs.conform.hunting.comparisons import Target
from refjs.conform.hunting.crashes import CrashExaminer
from refjs.conform.hunting.fatal import CulpritShrinker
from refjs.conform.hunting.messages import Fatal, Message, Search
from refjs.conform.hunting.reproduction import Result, run_reproduction_once
from refjs.conform.hunting.scheduler import Batch, Scheduler, Task
from refjs.conform.hunting.stalls import STALLED, StalledError, require_api_responsive
from refjs.conform.owned import OwnedServer
from refjs.conform.reports.failures import failure_from_crash
from refjs.conform.reports.scripts import reproduce_call_argument
from refjs.conform.traces.trace import Request, Trace
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import SECOND

_STALLING: Final = f"{sys.executable} -m tests.hunting.stalling_server {{port}}"


def _build_trace(*endpoints: str) -> Trace:
    steps = [Request(at=at, lane=f"l{at}", subject=f"$JS.API.{each}") for at, each in enumerate(endpoints)]
    return Trace(steps=steps, end=9)


def _play(trace: Trace) -> Task[None]:
    yield Batch([trace])


@pytest.mark.long
def test_trace_that_stalls_the_api_is_reported_as_a_hang_and_reproduced(monkeypatch: pytest.MonkeyPatch) -> None:
    """The server runs again afterwards. The request without a response is not the one to blame."""
    monkeypatch.setattr(fatal, "IDLE_TIMEOUT", SECOND // 2)
    monkeypatch.setattr(reproduction, "require_api_responsive", partial(require_api_responsive, timeout=SECOND))
    sent, trace = list[Message](), _build_trace("INFO", "STREAM.NAMES", "STREAM.LIST")
    task = Search(Need.NOTHING, "", _STALLING, DEFAULT.release, 1, 60.0)
    examiner = CrashExaminer(task, sent.append, CulpritShrinker(lambda: False), lambda: False)
    with OwnedServer(_STALLING) as server:
        target = Target(server.target, stall_timeout=SECOND)
        with closing(Scheduler(target.comparison(Need.NOTHING))) as scheduler:
            with pytest.raises(StalledError) as stall:
                scheduler.run([_play(trace)])
            assert examiner.examine_server(server, None, target, scheduler, stall.value) == [trace]
        require_api_responsive(server.target)
    [hang] = sent
    assert isinstance(hang, Fatal)
    assert ([step.subject for step in hang.trace.steps], hang.log) == (["$JS.API.INFO"], STALLED)
    test = reproduce_call_argument(failure_from_crash(hang.trace, hang.reason, hang.log), DEFAULT.release)
    assert run_reproduction_once(test, None, _STALLING).result is Result.SHOWN
