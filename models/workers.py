"""Runs checks in worker processes, and reports their progress.

Unknown integers and injected bugs need the interpreted core. A compiled installation has the sources too, so a worker
can import those instead.
"""

import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ProcessPoolExecutor, wait
from importlib.machinery import SOURCE_SUFFIXES, FileFinder, ModuleSpec, SourceFileLoader
from multiprocessing import get_context
from typing import Final, final

PROGRESS_SECONDS: Final = 10.0
"""The interval between progress lines on stderr."""


@final
class _SourceFinder:
    """Finds the modules of one package in their Python files, even if an extension module has the same name."""

    def __init__(self, package: str) -> None:
        self._prefix = f"{package}."

    def find_spec(self, name: str, path: Sequence[str] | None, _target: object = None) -> ModuleSpec | None:
        for folder in (path or ()) if name.startswith(self._prefix) else ():
            if spec := FileFinder(folder, (SourceFileLoader, SOURCE_SUFFIXES)).find_spec(name):
                return spec
        return None


def prefer_python_sources(package: str = "refjs") -> None:
    """Forget the imported modules of ``package``, and import them from their Python files from now on."""
    for name in [each for each in sys.modules if each.partition(".")[0] == package]:
        del sys.modules[name]
    sys.meta_path.insert(0, _SourceFinder(package))


def run_in_workers[T](
    calls: Sequence[Callable[[], T]], what: str, *, interpreted: bool, jobs: int | None = None
) -> Iterator[T]:
    """Yield the results of ``calls`` in order. ``what`` names them in progress lines. ``jobs`` limits the workers."""
    with ProcessPoolExecutor(jobs, get_context("spawn"), prefer_python_sources if interpreted else None) as workers:
        before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})  # Only the parent process handles SIGINT.
        try:
            futures = [workers.submit(call) for call in calls]
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, before)
        try:
            yield from _await_results(futures, what)
        finally:
            workers.shutdown(wait=False, cancel_futures=True)


def _await_results[T](futures: list[Future[T]], what: str) -> Iterator[T]:
    started = reported_at = time.monotonic()
    for future in futures:
        while not wait([future], timeout=max(reported_at + PROGRESS_SECONDS - time.monotonic(), 0)).done:
            reported_at = time.monotonic()
            minutes, seconds = divmod(int(reported_at - started), 60)
            count = f"{sum(each.done() for each in futures)} of {len(futures)}"
            print(f"refjs models: {count} {what} finished ({minutes}:{seconds:02})", file=sys.stderr, flush=True)
        yield future.result()
