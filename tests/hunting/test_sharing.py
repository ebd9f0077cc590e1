"""The searches of a hunt do not spend their time on a bug that one of them knows or is examining."""

import subprocess
import sys
import threading
import time
from collections.abc import Callable, Container, Iterable
from contextlib import closing
from itertools import islice
from typing import Final

import pytest

from refjs.conform.connections.link import TargetError
from refjs.conform.hunting.cases import Need
from refjs.conform.hunting.comparisons import Target
from refjs.conform.hunting.crashes import CrashExaminer
from refjs.conform.hunting.fatal import Bisection, Culprit, CulpritShrinker, KnownCrashes, play_ignoring_differences
from refjs.conform.hunting.hunt import Hunt
from refjs.conform.hunting.messages import Fatal, Message, Progress, Search
from refjs.conform.hunting.pacing import Pacer, measure_cpu_seconds
from refjs.conform.hunting.scheduler import Batch, Comparison, Scheduler, Task
from refjs.conform.hunting.search import Searcher
from refjs.conform.hunting.supply import Supply
from refjs.conform.hunting.triage import Triage
from refjs.conform.owned import OwnedServer
from refjs.conform.traces.builder import Case
from refjs.conform.traces.trace import Request, Trace
from refjs.core.types.release_behaviour import DEFAULT
from refjs.support.processes.supervisor import poll_for

_ENDING: Final = f"{sys.executable} -m tests.hunting.ending_server {{port}}"
_LOG: Final = "exited\npanic: nil\ngoroutine {0} [running]:\nserver.{1}(0xc0{0})\n"


def _build_trace(*endpoints: str) -> Trace:
    steps = [Request(at=at, lane=f"l{at}", subject=f"$JS.API.{each}") for at, each in enumerate(endpoints)]
    return Trace(steps=steps, end=9)


@pytest.mark.parametrize(
    ("log", "others", "is_known"),
    [(_LOG.format(8, "info"), 9, True), (_LOG.format(8, "names"), 9, False), (_LOG.format(8, "info"), 0, False)],
    ids=["same stack", "another stack", "common step"],
)
def test_repeated_crash_is_blamed_on_the_traces_with_its_fatal_step(log: str, others: int, *, is_known: bool) -> None:
    """The goroutine and the addresses differ in each crash."""
    known, first = KnownCrashes(), _build_trace("STREAM.NAMES", "INFO")
    known.record(_LOG.format(7, "info"), Culprit(first, play_ignoring_differences, first))
    culprits = [_build_trace("STREAM.LIST", "INFO", "STREAM.NAMES"), _build_trace("INFO")]
    suspects = [*culprits, *[_build_trace("STREAM.NAMES")] * others]
    assert known.find_culprits(log, suspects) == (culprits if is_known else [])


def _play_until_crash(scheduler: Scheduler, trace: Trace) -> TargetError:
    def play() -> Task[None]:
        yield Batch([trace])

    with pytest.raises(TargetError) as crash:
        scheduler.run([play()])
    return crash.value


def test_crash_of_both_servers_is_shrunk_once_and_is_no_finding(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each search can then skip the traces that contain the shrunk one."""
    monkeypatch.setattr("refjs.conform.owned.crash_logs._STACK_LINES", 1)
    sent, shrinker = list[Message](), CulpritShrinker(lambda: False)
    task = Search(Need.NOTHING, "", _ENDING, DEFAULT.release, 1, 60.0, control=_ENDING)
    examiner = CrashExaminer(task, sent.append, shrinker, lambda: False)
    with OwnedServer(_ENDING) as server, OwnedServer(_ENDING) as control:
        target = Target(server.target, control=control.target)
        for trace in (_build_trace("STREAM.NAMES", "INFO"), _build_trace("STREAM.LIST", "INFO")):
            scheduler = Scheduler(target.comparison(Need.NOTHING))
            error = _play_until_crash(scheduler, trace)
            assert examiner.examine_server(server, control, target, scheduler, error) == [trace]
            scheduler.close()
            monkeypatch.setattr(Bisection, "find_quickly", None)  # The second crash needs no examination.
    for _ in poll_for(60):
        shrinker.report_shrunk_traces()
        if not shrinker.has_backlog:
            break
    shrinker.close()
    assert not any(isinstance(each, Fatal) for each in sent)
    assert [[step.subject for step in each.steps] for each in sent if isinstance(each, Trace)] == [["$JS.API.INFO"]]


def test_crash_that_needs_a_pause_is_examined_once_while_the_search_goes_on(monkeypatch: pytest.MonkeyPatch) -> None:
    """The quick examination is made to miss the crash. The second crash happens before the slow one has a result."""
    may_end, find_slowly, calls = threading.Event(), Bisection.find_slowly, list[Bisection]()

    def find(bisection: Bisection, server: OwnedServer, is_over: Callable[[], bool]) -> Culprit | None:
        calls.append(bisection)
        may_end.wait(60)
        return find_slowly(bisection, server, is_over)

    monkeypatch.setattr(Bisection, "find_quickly", lambda *_, **__: None)
    monkeypatch.setattr(Bisection, "find_slowly", find)
    monkeypatch.setattr("refjs.conform.hunting.crashes.has_api", lambda _: False)
    sent, command = list[Message](), f"{_ENDING} {{store}}"
    task = Search(Need.NOTHING, "", command, DEFAULT.release, 1, 60.0)
    examiner = CrashExaminer(task, sent.append, CulpritShrinker(lambda: False), lambda: False)
    with OwnedServer(command) as server:
        for _ in range(2):
            with closing(Scheduler(Target(server.target).comparison(Need.NOTHING))) as scheduler:
                error = _play_until_crash(scheduler, _build_trace("STREAM.NAMES", "INFO"))
                assert examiner.examine_server(server, None, Target(server.target), scheduler, error) == []
        assert (server.answers(), sent) == (True, [])
    may_end.set()
    for _ in poll_for(60):
        examiner.report_results()
        if not examiner.has_backlog:
            break
    examiner.close()
    assert (len(calls), [[step.subject for step in each.trace.steps] for each in sent]) == (1, [["$JS.API.INFO"]])


def test_search_without_traces_left_waits_for_the_examination_of_a_crash(monkeypatch: pytest.MonkeyPatch) -> None:
    """Closing the examiner would report the crash without its trace."""
    rounds, left_at_close = [None] * 3, list[int]()
    monkeypatch.setattr(Scheduler, "run", lambda *_: None)
    monkeypatch.setattr(CrashExaminer, "has_backlog", property(lambda _: bool(rounds)))
    monkeypatch.setattr(CrashExaminer, "report_results", lambda _: rounds.pop())
    monkeypatch.setattr(CrashExaminer, "close", lambda _: left_at_close.append(len(rounds)))
    Searcher(Search(Need.NOTHING, "nats://127.0.0.1:1", "", DEFAULT.release, 1, 60.0), lambda _: None).run()
    assert left_at_close == [0]


def test_searches_without_timers_divide_the_corpus(monkeypatch: pytest.MonkeyPatch) -> None:
    """A search leaves out the cases that have differed in another one."""
    names = [case.name for case in islice(Supply(Need.NOTHING, 1), 8)]
    played: list[set[str]] = []

    def run(_: Scheduler, cases: Iterable[Case], listen: Callable[[], bool], _must_wait: object) -> None:
        listen()
        played.append({case.name for case in islice(cases, 8)} & set(names))

    monkeypatch.setattr(Scheduler, "run", run)
    monkeypatch.setattr(Triage, "play_confirm_and_shrink", lambda _, case: case)
    for shard in range(2):
        task = Search(Need.NOTHING, "nats://127.0.0.1:1", "", DEFAULT.release, 1, 60.0, shard=shard, shards=2)
        Searcher(task, lambda _: None, lambda: [Progress(differing=frozenset(names[:1]))]).run()
    assert sorted([*played[0], *played[1]]) == sorted(names[1:])
    assert all(played)


def _search_until_stopped(_task: Search, _parent: object) -> None:
    time.sleep(600)


def test_search_that_is_stopped_before_its_last_message_denies_a_pass(monkeypatch: pytest.MonkeyPatch) -> None:
    """Such a search has not reported how many of its differences are undecided."""
    monkeypatch.setattr("refjs.conform.hunting.hunt.search", _search_until_stopped)
    monkeypatch.setattr(Hunt, "_detect_levels_and_select_vectors", lambda _: ([], []))
    monkeypatch.setattr(Hunt, "_finish_searches", lambda *_: None)
    hunt = Hunt(url="nats://127.0.0.1:1", command="", release="", seed=1, report=print)
    hunt.run(1)
    kinds = ("without timers", "with timers")
    assert hunt.results.doubts == [f"The search {kind} was stopped before it finished." for kind in kinds]


def test_cluster_that_fails_to_form_costs_no_trace(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine, that can happen several times while the same traces wait."""
    failures, repeated = [TargetError("No leader.")] * 2, list[bool]()

    def run(*_: object) -> None:
        if failures:
            raise failures.pop()

    def recover(_: Scheduler, comparison: Comparison, _fatal: object, *, repeats: bool) -> None:
        comparison.close()
        repeated.append(repeats)

    monkeypatch.setattr(Scheduler, "run", run)
    monkeypatch.setattr(Scheduler, "recover", recover)
    Searcher(Search(Need.CLUSTER, "", "server {config}", DEFAULT.release, 1, 60.0), lambda _: None).run()
    assert repeated == [True, True]


def _list_waits(task: Search, examining: Container[int], cpu: float = 0.0, examined: int = 20) -> list[int]:
    """Return the seconds at which a search waits. It uses ``cpu`` cores whenever it does not."""
    now, used, waits = 0, 0.0, list[int]()
    pacer = Pacer(task, lambda: now, lambda: used)
    for now in range(int(task.seconds)):
        pacer.note_progress(is_examining=now in examining)
        if pacer.must_wait(examined):
            waits.append(now)
        else:
            used += cpu
    return waits


@pytest.fixture
def _wait_for_50_seconds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("refjs.conform.hunting.pacing._WAIT_SECONDS_MAX", 50)


_SLOW: Final = Search(Need.RESTARTS, "", "", DEFAULT.release, 1, 100.0, cores=0.2, gives_way=True)


@pytest.mark.parametrize(
    ("examining", "waits"),
    [((), range(3)), ((2, 3, 6, 30), [*range(10), *range(30, 34)]), (range(100), range(50))],
    ids=["no bug", "few bugs", "many bugs"],
)
@pytest.mark.usefixtures("_wait_for_50_seconds")
def test_slow_search_gives_way_for_a_limited_time(examining: Container[int], waits: Iterable[int]) -> None:
    """A short gap between two bugs starts no batch, whose traces would then run for a minute."""
    assert _list_waits(_SLOW, examining) == [*waits]


@pytest.mark.parametrize(("examining", "examined", "seconds"), [((), 20, 30), (range(100), 20, 20), ((), 19, 97)])
@pytest.mark.usefixtures("_wait_for_50_seconds")
def test_search_keeps_to_its_share_once_it_has_examined_enough_for_a_pass(
    examining: Container[int], examined: int, seconds: int
) -> None:
    """It has a head start of ten seconds, and does not make up for the time in which it gave way."""
    assert 100 - len(_list_waits(_SLOW, examining, 1.0, examined)) == pytest.approx(seconds, abs=1)


def test_cpu_time_includes_running_servers() -> None:
    """``os.times`` counts a child only after it has ended."""
    program = "import time\nwhile time.process_time() < 0.5: pass\nprint(flush=True)\ninput()"
    before = measure_cpu_seconds() - time.process_time()
    with subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        server.stdout.readline()
        used = measure_cpu_seconds() - time.process_time() - before
        server.communicate(b"\n")
    assert used > 0.4


def test_slow_search_follows_the_progress_of_the_search_without_timers(monkeypatch: pytest.MonkeyPatch) -> None:
    """It then looks past the same common differences."""
    waits, sent = list[bool](), list[Message]()

    def run(_: Scheduler, _tasks: Iterable[object], listen: Callable[[], bool], must_wait: Callable[[], bool]) -> None:
        waits.append(must_wait())
        listen()
        waits.append(must_wait())

    monkeypatch.setattr(Scheduler, "run", run)
    monkeypatch.setattr("refjs.conform.hunting.pacing._CALM", 0)
    news = [Progress(is_examining=True, passed=frozenset({"config.name"}))]
    Searcher(_SLOW._replace(url="nats://127.0.0.1:1"), sent.append, lambda: news).run()
    assert (waits, sent[-1].passed) == ([False, True], {"config.name"})
