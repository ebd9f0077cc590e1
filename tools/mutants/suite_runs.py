"""A pytest plugin that runs the collected tests against each mutant, in a forked process."""

import gc
import hashlib
import json
import os
import resource
import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass, field
from functools import cache
from pathlib import Path
from types import CodeType, FrameType
from typing import Any, Final, Self

import pytest

from refjs.models.injection import find_function_code_object
from refjs.testing.virtual import VirtualServer
from tests.support.virtual_api import ask, connect
from tools.mutants.patch import Mutant, apply_mutants, module_path

BUILD: Final = Path("build/mutants")
_TIMEOUT_SECONDS: Final = 2
"""The CPU time that a test may use beyond twice its measured time. Some tests never end with a mutant."""
_ASLEEP_SECONDS: Final = 900
_RESULTS: Final = BUILD / "results.jsonl"
_MEMORY: Final = 2 << 30


@dataclass(frozen=True)
class Outcome:
    """The test that killed a mutant, or "", and the number of tests that run the changed line."""

    killed_by: str
    tests: int


@dataclass
class Coverage:
    """The lines that one test runs in each function of the modules under test, counted from the function's start."""

    seconds: float = 0.0
    lines: dict[str, list[int]] = field(default_factory=dict)
    """The key consists of the module, the function and the digest of the function's code."""


_ALIVE: Final = Outcome("", 0)
Round = Callable[[str, Path], bool]
"""Decides whether a module's mutants run against the tests of a file."""


class Runner:
    """Runs each mutant against the tests that cover it."""

    def __init__(self, mutants: Sequence[Mutant], rounds: Sequence[Round], measured: Sequence[str]) -> None:
        self.outcomes: dict[str, Outcome] = {}
        self.processes = 1
        self._mutants = mutants
        self._rounds = rounds
        self._measured = measured
        self._failed = ""
        self._killers: dict[str, None] = {}
        """The tests that have killed a mutant, which run first against the next mutants."""
        self._coverage: dict[Path, dict[str, Coverage]] = {}
        self._round = 0

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Remember that a test has failed."""
        if report.failed:
            self._failed = report.nodeid

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        """Replace pytest's own loop."""
        BUILD.mkdir(parents=True, exist_ok=True)
        ask(connect(VirtualServer()), "INFO")  # Otherwise, each process would repeat the imports of a first request.
        gc.collect()
        gc.freeze()
        for number, meets in enumerate(self._rounds):
            self._round = number
            left = [mutant for mutant in self._mutants if not self.outcomes.get(mutant.identity, _ALIVE).killed_by]
            self._meet(left, session.items, meets)
        return True

    def _meet(self, mutants: Sequence[Mutant], every: Sequence[pytest.Item], meets: Round) -> None:
        """Run each mutant against the tests of one round that cover it."""
        known = _known()
        running: dict[int, tuple[Mutant, list[pytest.Item], int]] = {}
        for number, mutant in enumerate(mutants):
            coverages = self._coverage_of([item for item in every if meets(mutant.module, item.path)])
            items = [item for item in every if _covers(coverages.get(item.nodeid), mutant)]
            items.sort(key=lambda item: coverages[item.nodeid].seconds * (0.1 if item.nodeid in self._killers else 1))
            found = known.get(_key(mutant, self._round))
            if found is not None and found[1] == _proof(found[0], items):
                self._note(mutant, Outcome(found[0], len(items)))
                continue
            while len(running) >= self.processes:
                self._settle(running)
            print(f"{number + 1} of {len(mutants)}: {mutant.name}, {len(items)} tests", flush=True)
            pid, read_end = _forked(lambda write: self._try(mutant, items, coverages, write))  # noqa: B023
            running[pid] = (mutant, items, read_end)
        while running:
            self._settle(running)

    def _note(self, mutant: Mutant, outcome: Outcome) -> None:
        before = self.outcomes.get(mutant.identity, _ALIVE)
        self.outcomes[mutant.identity] = Outcome(outcome.killed_by, before.tests + outcome.tests)
        if outcome.killed_by:
            self._killers[outcome.killed_by] = None

    def _settle(self, running: dict[int, tuple[Mutant, list[pytest.Item], int]]) -> None:
        """Wait for one mutant's process, and save its outcome."""
        pid, status = os.wait()
        mutant, items, read_end = running.pop(pid)
        with os.fdopen(read_end) as reported:
            killed_by = reported.read().strip().rpartition("\n")[2]
        killed_by = killed_by if os.waitstatus_to_exitcode(status) else ""
        self._note(mutant, Outcome(killed_by, len(items)))
        with _RESULTS.open("a") as file:
            file.write(json.dumps((_key(mutant, self._round), (killed_by, _proof(killed_by, items)))) + "\n")
        print(f"    {mutant.identity}: {killed_by or 'survived'}", flush=True)

    def _try(self, mutant: Mutant, items: Sequence[pytest.Item], coverages: dict[str, Coverage], write: int) -> int:
        """Run the tests with the mutant until one fails. That test's name is the last line written."""
        with apply_mutants(mutant):
            for item in items:
                os.write(write, f"{item.nodeid}\n".encode())
                _limit(coverages[item.nodeid].seconds)
                self._run(item)
                if self._failed:
                    return 1
        return 0

    def _run(self, item: pytest.Item) -> None:
        item.config.hook.pytest_runtest_protocol(item=item, nextitem=None)

    # --- coverage of tests ----------------------------------------------------------------------------------------

    def _coverage_of(self, items: Sequence[pytest.Item]) -> dict[str, Coverage]:
        """Return the coverage of each passing test, which is measured once for each test file."""
        coverages: dict[str, Coverage] = {}
        for path in dict.fromkeys(item.path for item in items):
            if path not in self._coverage:
                kept = BUILD / f"coverage-{_digest(*self._measured, _file_digest(path))}.json"
                if not kept.exists():
                    print(f"measuring the coverage of {path.name}", flush=True)
                    own = [item for item in items if item.path == path]
                    pid, read_end = _forked(lambda _write: self._measure(own, kept))  # noqa: B023
                    os.waitpid(pid, 0)
                    os.close(read_end)
                found = json.loads(kept.read_text())
                self._coverage[path] = {name: Coverage(**coverage) for name, coverage in found.items()}
            coverages.update(self._coverage[path])
        return coverages

    def _measure(self, items: Sequence[pytest.Item], kept: Path) -> int:
        found: dict[str, object] = {}
        for item in items:
            self._failed = ""
            began = time.process_time()
            with _Tracing(self._measured) as tracing:
                self._run(item)
            if not self._failed:
                found[item.nodeid] = asdict(Coverage(time.process_time() - began, tracing.lines()))
        kept.write_text(json.dumps(found))
        return 0


def _known() -> dict[str, tuple[str, str]]:
    """Return the outcomes of earlier runs: the killing test, or "", and the digest of the tests that it applies to."""
    lines = _RESULTS.read_text().splitlines() if _RESULTS.exists() else []
    return {key: (killed_by, proof) for key, (killed_by, proof) in map(json.loads, lines)}


def _key(mutant: Mutant, tests_round: int) -> str:
    return _digest(mutant.identity, _function_of(mutant)[2], str(tests_round))


def _proof(killed_by: str, items: Sequence[pytest.Item]) -> str:
    """Return the digest of the killing test's file, or of all test files if the mutant survived."""
    return _digest(*sorted({_file_digest(item.path) for item in items if killed_by in ("", item.nodeid)}))


class _Tracing:
    """Records which lines of the given modules this process runs."""

    def __init__(self, modules: Sequence[str]) -> None:
        self._modules = {str(module_path(module)): module for module in modules}
        self._seen: dict[CodeType, set[int]] = {}

    def __enter__(self) -> Self:
        sys.settrace(self._call)
        return self

    def __exit__(self, *_: object) -> None:
        sys.settrace(None)

    def lines(self) -> dict[str, list[int]]:
        """Return the lines of each function."""
        found: dict[str, list[int]] = {}
        for code, lines in self._seen.items():
            function = _enclosing(self._modules[code.co_filename], code.co_firstlineno)
            if function is not None:
                name, first, digest = function
                known = found.setdefault(f"{name} {digest}", [])
                known.extend(sorted({line - first for line in lines} - set(known)))
        return found

    def _call(self, frame: FrameType, _event: str, _arg: object) -> Callable[..., Any] | None:
        code = frame.f_code
        if code.co_filename not in self._modules:
            return None
        seen = self._seen.setdefault(code, set())
        add = seen.add

        def line(frame: FrameType, _event: str, _arg: object) -> Callable[..., Any]:
            add(frame.f_lineno)
            return line

        return line


def _covers(coverage: Coverage | None, mutant: Mutant) -> bool:
    """Return whether a test runs the changed line, or, if the function has been edited since, the function."""
    if coverage is None:
        return False
    name, first, digest = _function_of(mutant)
    lines = coverage.lines.get(f"{name} {digest}")
    if lines is not None:
        return not _has_code(mutant) or mutant.line - first in lines
    return any(known.startswith(f"{name} ") for known in coverage.lines)


def _has_code(mutant: Mutant) -> bool:
    """Return whether Python traces the changed line, which it does not for later lines of a folded expression."""
    code = find_function_code_object(compile(module_path(mutant.module).read_text(), "", "exec"), mutant.function)
    return any(line == mutant.line for each in _nested(code) for _, _, line in each.co_lines())


# --- functions and their code --------------------------------------------------------------------------------


@cache
def _functions(module: str) -> list[tuple[str, int, int, str]]:
    """Return the name, first line, last line and digest of each function of the module that is not nested."""
    lines = module_path(module).read_text().splitlines()
    found = []
    for code in _outer(compile("\n".join(lines), "", "exec")):
        last = max(line for each in _nested(code) for _, _, line in each.co_lines() if line is not None)
        text = "\n".join(lines[code.co_firstlineno - 1 : last])
        found.append((f"{module}:{code.co_qualname}", code.co_firstlineno, last, _digest(text)))
    return found


def _enclosing(module: str, line: int) -> tuple[str, int, str] | None:
    return next(
        ((name, first, digest) for name, first, last, digest in _functions(module) if first <= line <= last), None
    )


def _function_of(mutant: Mutant) -> tuple[str, int, str]:
    return next(
        (name, first, digest)
        for name, first, _, digest in _functions(mutant.module)
        if name == f"{mutant.module}:{mutant.function}"
    )


def _outer(code: CodeType) -> Iterator[CodeType]:
    """Yield the functions of a module and of its classes."""
    for each in _constants(code):
        # CO_NEWLOCALS marks a function, as opposed to a class. Type parameters get a function around their owner.
        if each.co_flags & 0x2 and not each.co_name.startswith("<generic parameters"):
            yield each
        else:
            yield from _outer(each)


def _nested(code: CodeType) -> Iterator[CodeType]:
    yield code
    for each in _constants(code):
        yield from _nested(each)


def _constants(code: CodeType) -> list[CodeType]:
    return [each for each in code.co_consts if isinstance(each, CodeType)]


# --- processes -------------------------------------------------------------------------------------------------


def _forked(work: Callable[[int], int]) -> tuple[int, int]:
    """Run ``work`` in a forked process without output. Return its PID, and a pipe from which to read its results."""
    read_end, write_end = os.pipe()
    pid = os.fork()
    if pid:
        os.close(write_end)
        return pid, read_end
    status = 3
    try:
        os.close(read_end)
        silence = os.open(os.devnull, os.O_WRONLY)
        os.dup2(silence, 1)
        os.dup2(silence, 2)
        status = work(write_end)
    finally:
        os._exit(status)


def _limit(seconds: float) -> None:
    """End this process if it uses too much CPU time or memory, or sleeps for too long."""
    used = resource.getrusage(resource.RUSAGE_SELF)
    enough = int(used.ru_utime + used.ru_stime + 2 * seconds) + _TIMEOUT_SECONDS
    resource.setrlimit(resource.RLIMIT_CPU, (enough, resource.RLIM_INFINITY))
    resource.setrlimit(resource.RLIMIT_AS, (_MEMORY, resource.RLIM_INFINITY))
    resource.setrlimit(resource.RLIMIT_CORE, (0, resource.RLIM_INFINITY))
    signal.alarm(_ASLEEP_SECONDS)


@cache
def _file_digest(path: Path) -> str:
    return _digest(path.read_text())


def _digest(*texts: str) -> str:
    return hashlib.sha256("\0".join(texts).encode()).hexdigest()[:16]
