"""Finds the trace that crashed a server of a cluster. Every attempt starts a new cluster."""

from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from functools import partial

from refjs.conform.connections.link import TargetError
from refjs.conform.hunting.cases import Need
from refjs.conform.hunting.comparisons import Target
from refjs.conform.hunting.fatal import bisect_to_fatal_trace, cut_after_fatal_step
from refjs.conform.hunting.on_clusters import ClusterCrashError
from refjs.conform.hunting.scheduler import Batch, Task
from refjs.conform.hunting.shrink import shrink_while_failing
from refjs.conform.traces.trace import Trace
from refjs.search.confirmation import Counts, Side
from refjs.search.loop import play_each
from refjs.search.workers import ThreadPool


def find_crash_log(command: str, traces: Sequence[Trace], is_over: Callable[[], bool] = lambda: False) -> str | None:
    """Play ``traces`` on a cluster that ``command`` starts. Return the output of a server that crashes, or None."""

    def play_once() -> Task[None]:
        yield Batch(traces)

    with closing(Target("", commands=[command]).make_scheduler(Need.CLUSTER)) as scheduler:
        try:
            scheduler.run(iter([play_once()]), is_over)
        except ClusterCrashError as crash:
            return crash.log
    return None


def examine_crash(
    commands: Sequence[str], crash: ClusterCrashError, is_over: Callable[[], bool]
) -> tuple[Trace | None, Counts | None]:
    """Return the smallest trace that repeats a crash, if there is one, and its counts if there is a control."""

    def crashes(command: str, traces: Sequence[Trace]) -> bool:
        with suppress(TargetError):
            return not is_over() and find_crash_log(command, traces, is_over) is not None
        return False

    crashed = commands[crash.is_control]
    culprit = bisect_to_fatal_trace(crash.suspects, partial(crashes, crashed))
    if culprit is None:
        return None, None
    counts = None
    if commands[1:]:
        with ThreadPool(partial(crashes, traces=[culprit]), len(commands)) as pool:
            counts = Counts(Side.CANDIDATE if crash.is_control else Side.CONTROL, 0, 0, 0).play_until_decided(
                lambda: [each != crash.is_control for each in play_each(pool, commands, in_order=True)]
            )
    if counts is None or (counts.is_proven and not counts.is_fix):
        culprit = cut_after_fatal_step(culprit, partial(crashes, crashed))
        culprit = shrink_while_failing(culprit, lambda trace: crashes(crashed, [trace]))
    return culprit, counts
