"""Reads the result of each test from the output of ``go test -json`` and from JUnit XML, and finds why one failed."""

import re
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import takewhile
from pathlib import Path
from typing import Final, NamedTuple, final
from xml.etree import ElementTree as ET

import msgspec

from refjs.sim_app.observation.output import clean_line, generalise_cause

COMMAND: Final = ""
"""The name under which the command itself fails, if it names no failed test."""
LINES_MAX: Final = 500
"""The number of lines that are kept of one test's output."""
_LINE_BYTES_MAX: Final = 1 << 20
_GO_LOCATION: Final = re.compile(r"\w[\w.-]*\.go:\d+:")
_GO_FRAMING: Final = re.compile(r"(===|---) [A-Z]+\b|(FAIL|PASS|ok)( |$)|exit status \d+$")
_TESTIFY_TRACE: Final = re.compile(r"Error Trace: |/\S+\.(go|s):\d+$")
_BENCHMARK_RESULT: Final = re.compile(r"\d \S+/op\b")
_RUST_PANIC: Final = re.compile(r"^thread '.*' (\(\d+\) )?panicked at ")
_STACK_TRACE: Final = re.compile(r"at \S|stack backtrace:|note: run with |-+ \S+ std(out|err) -+$|failures:$")
"""Matches the first line that follows the message of a failure."""
_MESSAGE_LINES_MAX: Final = 8
_CAUSES: Final = (
    rf"^(panic: |fatal error: |Exception in thread|E  )|{_RUST_PANIC.pattern}|^[\w.$]*Assertion\w*Error\b",
    rf"^{_GO_LOCATION.pattern} |^[\w.$]*(Error|Exception)\b.*: |^error: ",
    r"FAIL|^not ok",
)
"""Patterns for the line of output that says why a test failed, with the most telling first."""
_RANDOM_ID: Final = re.compile(r"(?i:[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{16,})|\b0[0-9A-Z]{25}\b")
"""Matches a UUID, a long hexadecimal number or a ULID, with which a test has another name in every run."""


class Outcome(NamedTuple):
    """What one test did. ``lines`` is its output, and ``message`` is the failure as the test framework states it."""

    has_failed: bool
    lines: Sequence[str] = ()
    message: str = ""
    passes: int = 0
    """How often the test passed. A test can be repeated, or retried after a failure."""


@final
class _GoEvent(msgspec.Struct, rename="pascal"):
    action: str
    package: str = ""
    test: str = ""
    output: str = ""


_GO_DECODER: Final = msgspec.json.Decoder(_GoEvent)


def _decode_go_event(line: bytes) -> _GoEvent | None:
    if line.startswith(b"{"):
        with suppress(msgspec.MsgspecError, UnicodeError, RecursionError):
            return _GO_DECODER.decode(line)
    return None


def decode_output_line(line: bytes) -> str:
    """Return a line of a command's output as printable text. Of a Go test event, only the test's own output is kept."""
    if (event := _decode_go_event(line)) is None:
        return clean_line(line.decode(errors="replace"))
    text = clean_line(event.output)
    return "" if _GO_FRAMING.match(text) else text


def read_outcomes(output: Path, junit: Path, *, was_stopped: bool = False) -> dict[str, Outcome]:
    """Return the tests that ran, by name. ``junit`` is a file, a folder of files, or absent.

    If refjs has stopped the command, the tests that were still running have no result.
    """
    with output.open("rb") as file:
        outcomes = _read_go_events(iter(partial(file.readline, _LINE_BYTES_MAX), b""), was_stopped=was_stopped)
    for path in sorted(junit.rglob("*.xml", case_sensitive=False)) if junit.is_dir() else [junit]:
        with suppress(OSError, ET.ParseError, LookupError, ValueError):  # A killed command leaves a partial file.
            for name, outcome in _read_junit(path):
                _add_outcome(outcomes, name, outcome)
    return outcomes


def _add_outcome(outcomes: dict[str, Outcome], name: str, outcome: Outcome) -> None:
    """Add a result. A test that runs several times has failed if it failed once."""
    name = _RANDOM_ID.sub("#", name)
    known = outcomes.get(name, Outcome(has_failed=False))
    outcomes[name] = (known if known.has_failed else outcome)._replace(passes=known.passes + (not outcome.has_failed))


def _read_go_events(lines: Iterable[bytes], *, was_stopped: bool) -> dict[str, Outcome]:
    """Read Go's events. A parent or a package fails only if nothing in it did."""
    packages = defaultdict[str, _GoPackage](_GoPackage)
    for event in filter(None, map(_decode_go_event, lines)):
        packages[event.package].record_event(event)
    outcomes: dict[str, Outcome] = {}
    for name, package in packages.items():
        if not was_stopped:
            package.judge_unfinished_tests()
        parents = {each for test, outcome in package.ended if outcome.has_failed for each in _list_parents(test)}
        for test, outcome in package.ended:
            if not outcome.has_failed or test not in parents:
                _add_outcome(outcomes, clean_line(f"{name} {test}") or "go test", outcome)
    return outcomes


@final
class _GoPackage:
    """The tests of one package. The package itself has the empty name. Go reports no end of a benchmark that passes."""

    def __init__(self) -> None:
        self.ended: list[tuple[str, Outcome]] = []
        self._running: dict[str, deque[str]] = {}
        self._has_panic = False

    def record_event(self, event: _GoEvent) -> None:
        """Record the start, the output or the end of a test."""
        test = event.test
        if event.action == "run" or (event.action == "start" and event.package):
            self._end_benchmarks(but=_list_parents(test))
            self._running[test] = deque(maxlen=LINES_MAX)
        elif event.action == "output" and test in self._running:
            _append_go_output(self._running[test], clean_line(event.output))
        elif event.action == "fail" or (event.action == "pass" and test):
            self._end_test(test, has_failed=event.action == "fail")
            if not test:
                self.judge_unfinished_tests()
        elif event.action == "skip":
            self._running.pop(test, None)
        elif event.action == "pass":
            self._end_benchmarks(but=())
            self._running.clear()  # These tests belong to an earlier attempt, which a fault has killed.

    def judge_unfinished_tests(self) -> None:
        """Judge the tests that were running when the package failed or its output ended."""
        has_panic = self._has_panic or any(map(_mentions_panic, self._running.values()))
        measured = [test for test, lines in self._running.items() if any(map(_BENCHMARK_RESULT.search, lines))]
        finished = {each for test in measured for each in (test, *_list_parents(test)) if _is_benchmark(each)}
        for test, lines in list(self._running.items()):
            if test in finished and not _mentions_panic(lines):
                self._end_test(test, has_failed=False)
            elif _mentions_panic(lines) or not has_panic:  # The tests beside one that panics were only cut short.
                self._end_test(test, has_failed=True)
        self._running, self._has_panic = {}, False

    def _end_benchmarks(self, *, but: Sequence[str]) -> None:
        for test in [each for each in self._running if _is_benchmark(each) and each not in but]:
            self._end_test(test, has_failed=False)

    def _end_test(self, test: str, *, has_failed: bool) -> None:
        lines = tuple(self._running.pop(test, ()))
        self._has_panic |= has_failed and _mentions_panic(lines)
        self.ended.append((test, Outcome(has_failed, lines)))


def _is_benchmark(test: str) -> bool:
    return test.startswith("Benchmark")


def _mentions_panic(lines: Iterable[str]) -> bool:
    return any(each.startswith("panic: ") for each in lines)


def _list_parents(test: str) -> list[str]:
    names = test.split("/") if test else []
    return ["/".join(names[:count]) for count in range(len(names))]


def _append_go_output(kept: deque[str], text: str) -> None:
    """Keep a panic although its stack traces follow, and join a message to the line that has only its location."""
    if not text or _GO_FRAMING.match(text) or (kept and kept[-1].startswith("panic: ")):
        return
    if _TESTIFY_TRACE.match(text):
        return
    is_open = bool(kept) and kept[-1].endswith(":") and _GO_LOCATION.match(kept[-1]) is not None
    if is_open and not _GO_LOCATION.match(text) and not text.startswith("panic: "):
        text = clean_line(" ".join(f"{kept.pop()} {text.removeprefix('Error: ')}".split()))
    kept.append(text)


def _read_elements(path: Path) -> Iterator[tuple[str, ET.Element]]:
    with path.open("rb") as file:
        yield from ET.iterparse(file, ("start", "end"))  # noqa: S314 - the user's own file; expat limits entities


def _read_junit(path: Path) -> Iterator[tuple[str, Outcome]]:
    suites: list[str] = []
    for event, case in _read_elements(path):
        if case.tag == "testsuite":
            suites = [*suites, case.get("name", "")] if event == "start" else suites[:-1]
        elif case.tag == "testcase" and event == "end":
            # A framework without classes omits the class name, or gives every test the same one, as node:test does.
            owners = suites if case.get("classname") in (None, "", "test") else [case.get("classname", "")]
            name = clean_line(" ".join([*owners, case.get("name", "")])) or "unnamed test"
            problem = next((each for each in case if each.tag in ("failure", "error")), None)
            # node:test also reports the failure of a test that is marked as unfinished, but ignores it.
            if problem is not None and case.find("skipped[@type='todo']") is None:
                yield name, Outcome(has_failed=True, message=_read_junit_message(problem))
            elif case.find("skipped") is None:
                yield name, Outcome(has_failed=False)
            case.clear()


def _read_junit_message(problem: ET.Element) -> str:
    message, text = problem.get("message", "").strip(), (problem.text or "").strip()
    # The message of cargo-nextest is only the first line of the text.
    whole = text if not message or (_RUST_PANIC.match(message) and text.startswith(message)) else message
    return _join_message((whole or problem.get("type", "").strip() or "failed").split("\n", _MESSAGE_LINES_MAX))


def _join_message(lines: Sequence[str]) -> str:
    """Return the first line. If it ends with a colon, the reason is in the lines that follow."""
    first, *rest = (each.strip() for each in lines[:_MESSAGE_LINES_MAX])
    reason = takewhile(lambda each: not _STACK_TRACE.match(each), rest) if first.endswith(":") else ()
    return clean_line(" ".join(filter(None, (_RUST_PANIC.sub("", first), *reason))))


def find_cause(failed: Outcome, control: Outcome | None) -> str:
    """Return the line that says why a test failed. A line that the test also printed without faults is not it."""
    if failed.message:
        return failed.message
    usual = {_identify_line(each) for each in control.lines} if control else set()
    lines = [each for each in failed.lines if _identify_line(each) not in usual] or failed.lines
    for pattern in _CAUSES:
        if matching := [each for each in lines if re.search(pattern, each)]:
            if _RUST_PANIC.match(matching[0]):
                return _join_message(failed.lines[failed.lines.index(matching[0]) :])
            # Go prints a log line like an error, but a test usually stops at its error.
            return matching[-1] if _GO_LOCATION.match(matching[0]) else matching[0]
    return lines[-1] if lines else "no output"


def _identify_line(line: str) -> str:
    location = _GO_LOCATION.match(line)
    return location[0] if location else generalise_cause(line)
