"""Reads the result of each test from the output of ``go test -json`` and from JUnit XML, and finds why one failed."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple, final
from xml.etree import ElementTree as ET

import msgspec

from refjs.observation.output import clean_line, generalise_cause

COMMAND: Final = ""
"""The name under which the command itself fails, if it names no failed test."""
LINES_MAX: Final = 500
"""The number of lines that are kept of one test's output."""
_LINE_BYTES_MAX: Final = 1 << 20
_GO_LOCATION: Final = re.compile(r"\w[\w.-]*\.go:\d+:")
_GO_FRAMING: Final = re.compile(r"(===|---) [A-Z]+\b|(FAIL|PASS|ok)( |$)|exit status \d+$")
_TESTIFY_TRACE: Final = re.compile(r"Error Trace: |/\S+\.(go|s):\d+$")
_CAUSES: Final = (
    r"^(panic: |fatal error: |Exception in thread|E  |thread '.*' panicked)|^[\w.$]*Assertion\w*Error\b",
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


def read_outcomes(output: Path, junit: Path) -> dict[str, Outcome]:
    """Return the tests that ran, by name. ``junit`` is a file, a folder of files, or absent."""
    with output.open("rb") as file:
        outcomes = _read_go_events(iter(partial(file.readline, _LINE_BYTES_MAX), b""))
    for path in sorted(junit.rglob("*.xml")) if junit.is_dir() else [junit]:
        with suppress(OSError, ET.ParseError, LookupError, ValueError):  # A killed command leaves a partial file.
            for name, outcome in _read_junit(path):
                _add_outcome(outcomes, name, outcome)
    return outcomes


def _add_outcome(outcomes: dict[str, Outcome], name: str, outcome: Outcome) -> None:
    """Add a result. A test that runs several times has failed if it failed once."""
    name = _RANDOM_ID.sub("#", name)
    if name not in outcomes or not outcomes[name].has_failed:
        outcomes[name] = outcome


def _read_go_events(lines: Iterable[bytes]) -> dict[str, Outcome]:
    """Read Go's events. A test that never ends has failed. A parent or a package fails only if nothing in it did."""
    running: dict[tuple[str, str], deque[str]] = {}
    ended: list[tuple[str, str, Outcome]] = []
    for event in filter(None, map(_decode_go_event, lines)):
        key = event.package, event.test
        if event.action == "run" or (event.action == "start" and event.package):
            running[key] = deque(maxlen=LINES_MAX)
        elif event.action == "output" and key in running:
            _append_go_output(running[key], clean_line(event.output))
        elif event.action in ("pass", "fail", "skip"):
            kept = tuple(running.pop(key, ()))
            if event.action == "fail" or (event.action == "pass" and event.test):
                ended.append((*key, Outcome(event.action == "fail", kept)))
    # After a panic, Go attributes the message to one test, and the other running tests were only cut short.
    has_panic = {package for (package, _), kept in running.items() if _mentions_panic(kept)}
    has_panic |= {package for package, _, outcome in ended if outcome.has_failed and _mentions_panic(outcome.lines)}
    for (package, test), output in running.items():
        if package not in has_panic or _mentions_panic(output):
            ended.append((package, test, Outcome(has_failed=True, lines=tuple(output))))
    parents = {(package, each) for package, test, one in ended if one.has_failed for each in _list_parents(test)}
    outcomes: dict[str, Outcome] = {}
    for package, test, outcome in ended:
        if not outcome.has_failed or (package, test) not in parents:
            _add_outcome(outcomes, clean_line(f"{package} {test}") or "go test", outcome)
    return outcomes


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
            if problem is not None:
                texts = f"{problem.get('message', '')}\n{problem.text or ''}\n{problem.get('type', 'failed')}"
                yield name, Outcome(has_failed=True, message=clean_line(texts.strip().partition("\n")[0]))
            elif case.find("skipped") is None:
                yield name, Outcome(has_failed=False)
            case.clear()


def find_cause(failed: Outcome, control: Outcome | None) -> str:
    """Return the line that says why a test failed. A line that the test also printed without faults is not it."""
    if failed.message:
        return failed.message
    usual = {_identify_line(each) for each in control.lines} if control else set()
    lines = [each for each in failed.lines if _identify_line(each) not in usual] or failed.lines
    for pattern in _CAUSES:
        if matching := [each for each in lines if re.search(pattern, each)]:
            # Go prints a log line like an error, but a test usually stops at its error.
            return matching[-1] if _GO_LOCATION.match(matching[0]) else matching[0]
    return lines[-1] if lines else "no output"


def _identify_line(line: str) -> str:
    location = _GO_LOCATION.match(line)
    return location[0] if location else generalise_cause(line)
