"""The pytest plugin, which provides refjs servers as fixtures.

pytest loads the plugin automatically when refjs is installed. Each of the following fixtures gives every test a new
server:

- ``refjs_server``: an ``InProcessServer``, whose ``advance`` does not wait for clients.
- ``refjs_sync`` and ``refjs_async``: a test server with a clock that real clients survive, faults and snapshots
  (docs/test-an-application/README.md). The marker ``refjs`` passes options, such as
  ``@pytest.mark.refjs(size=3, frozen=True)``.
- ``virtual_server``: a server that uses no sockets and runs in virtual time.

All of them behave like the newest nats-server, unless the marker ``refjs`` has another ``release``.

pytest loads the refjs plugin even for projects that use no refjs fixture. To keep pytest's startup fast, the plugin
imports the server code only when a test requests a refjs fixture.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from contextlib import ExitStack, contextmanager, suppress
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

import pytest

from refjs.support.lazy_names import missing_extra_message

if TYPE_CHECKING:
    from refjs.control.client import AsyncControl, Control
    from refjs.testing.inprocess import InProcessServer
    from refjs.testing.virtual import VirtualServer

_SERVER: Final = pytest.StashKey["Control"]()
_KEPT: Final = pytest.StashKey[dict[str, "Control"]]()
"""The servers of failed tests, by the test's ID."""
_KEPT_MAX: Final = 20
"""Kept servers must leave enough sockets for the remaining tests."""


def pytest_addoption(parser: pytest.Parser) -> None:
    """Register the option ``--refjs-keep``."""
    parser.getgroup("refjs").addoption(
        "--refjs-keep", action="store_true", help="keep the servers of failed tests, and wait for Enter at the end"
    )


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker ``refjs``, and check the options."""
    if config.getoption("refjs_keep", default=False) and config.getoption("numprocesses", default=0):
        raise pytest.UsageError("--refjs-keep needs -n 0, because a worker's servers end with the worker")
    config.addinivalue_line(
        "markers",
        "refjs(size, frozen, start, snapshot, seed, config, release, without): options for the refjs fixtures",
    )


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """Name the guarantees that the tests have used but nats-server does not give, and the bugs that concern them."""
    from refjs.testing.used_guarantees import KNOWN_BUGS, USED_GUARANTEES  # noqa: PLC0415 - imported on first use

    used = config.stash.setdefault(USED_GUARANTEES, set())
    for name in sorted(used):
        from refjs.core.types.guarantee import ON_NATS_SERVER  # noqa: PLC0415 - imported on first use

        advice = f'To test that, add without="{name}" to the marker.'
        terminalreporter.write_line(f"refjs: on nats-server, {ON_NATS_SERVER[name]}. {advice}")
    for release, bugs in config.stash.get(KNOWN_BUGS, {}).items():
        from refjs.support.known_bugs import describe_known_bugs  # noqa: PLC0415 - imported on first use

        for line in describe_known_bugs(release, sorted(bugs)):
            terminalreporter.write_line(f"refjs: {line}")


def pytest_unconfigure(config: pytest.Config) -> None:
    """After the last line of the report, name the pages of the kept servers and wait for the user."""
    if kept := config.stash.get(_KEPT, None):
        if capture := config.pluginmanager.get_plugin("capturemanager"):
            capture.stop_global_capturing()
        pages = "".join(f"refjs kept the server of {name}: {each.http_url}/refjs/\n" for name, each in kept.items())
        with suppress(EOFError, KeyboardInterrupt):
            input(f"{pages}Press Enter to stop the servers.\n")


@contextmanager
def _explain_missing_dependency(fixture: str) -> Iterator[None]:
    """Turn a missing dependency of the server into a failure that says what to install."""
    try:
        yield
    except ModuleNotFoundError as error:
        missing = error.name or ""
        if missing.partition(".")[0] == "refjs":
            raise  # The missing module is part of refjs, so suggesting a pip extra would not help.
        message = missing_extra_message(f"the fixture {fixture}", "server", missing)
        raise pytest.fail.Exception(message, pytrace=False) from None


def _read_markers(request: pytest.FixtureRequest) -> dict[str, object]:
    markers = reversed(list(request.node.iter_markers("refjs")))  # The closest marker wins.
    return {name: value for marker in markers for name, value in marker.kwargs.items()}


def _read_release(request: pytest.FixtureRequest) -> str:
    from refjs.support.release_names import choose_tested_release  # noqa: PLC0415 - imported on first use

    try:
        return choose_tested_release(_read_markers(request).get("release"))
    except ValueError as error:
        raise pytest.fail.Exception(f"refjs: {error}", pytrace=False) from None


def _note_for_summary(request: pytest.FixtureRequest, server: Control) -> None:
    from refjs.testing.used_guarantees import KNOWN_BUGS, USED_GUARANTEES  # noqa: PLC0415 - imported on first use

    status, stash = server.call("status"), request.config.stash
    stash.setdefault(USED_GUARANTEES, set()).update(status["used_guarantees"])
    stash.setdefault(KNOWN_BUGS, {}).setdefault(status["release"], set()).update(status["known_bugs"])


@pytest.fixture(scope="session")
def refjs_hub(pytestconfig: pytest.Config) -> Iterator[Control]:
    """Provide the test server that creates the servers of all tests, and that holds the snapshots."""
    with _explain_missing_dependency("refjs_hub"):
        from refjs.control.local import LocalHub  # noqa: PLC0415 - imported on first use
    with ExitStack() as stack:
        yield stack.enter_context(LocalHub())
        if pytestconfig.stash.get(_KEPT, None):
            pytestconfig.add_cleanup(stack.pop_all().close)


@pytest.fixture
def refjs_sync(refjs_hub: Control, request: pytest.FixtureRequest) -> Iterator[Control]:
    """Provide a new test server at ``refjs_sync.url``, with blocking methods such as ``advance("1h")``."""
    from refjs.control.fields import ControlError  # noqa: PLC0415 - imported on first use

    try:
        server = refjs_hub.create(**_read_markers(request))
    except ControlError as error:
        raise pytest.fail.Exception(f"refjs: {error}", pytrace=False) from None
    request.node.stash[_SERVER] = server
    yield server
    try:
        _note_for_summary(request, server)  # This fails if the server has stopped after an internal error.
    except ControlError as error:
        if error.code != HTTPStatus.NOT_FOUND:  # A test may delete its own server.
            raise
    finally:
        if server not in request.config.stash.get(_KEPT, {}).values():
            with suppress(ControlError):
                server.call("delete")


@pytest.fixture
def refjs_async(refjs_sync: Control) -> AsyncControl:
    """Provide the same test server as ``refjs_sync``, with awaitable methods. This needs no asyncio plugin."""
    return refjs_sync.aio


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the test server's explanations and its fault rules to the report of a failed test."""
    report = yield
    server = item.stash.get(_SERVER, None)
    if server is not None and report.failed and report.when == "call":
        from refjs.control.fields import ControlError  # noqa: PLC0415 - imported on first use
        from refjs.support.wording import escape_non_printable  # noqa: PLC0415

        try:
            replies = [(server.call(name), name) for name in ("problems", "faults")]
            lines = [line for reply, name in replies if reply[name] for line in reply["text"]]
            kept = item.config.stash.setdefault(_KEPT, {})
            if item.config.getoption("refjs_keep", default=False) and len(kept) < _KEPT_MAX:
                server.call("freeze")  # Otherwise, messages and consumers would expire before the user looks.
                kept[item.nodeid] = server
        except ControlError as error:
            lines = [str(error)]
        if lines:
            report.sections.append(("refjs explains", "\n".join(map(escape_non_printable, lines))))
    return report


@pytest.fixture
def refjs_server(request: pytest.FixtureRequest) -> Iterator[InProcessServer]:
    """Provide a new, empty JetStream server at ``refjs_server.url``."""
    with _explain_missing_dependency("refjs_server"):
        from refjs.testing.inprocess import InProcessServer  # noqa: PLC0415 - imported on first use
    with InProcessServer(release=_read_release(request)) as server:
        yield server
        _note_for_summary(request, server.control)


@pytest.fixture
def virtual_server(request: pytest.FixtureRequest) -> VirtualServer:
    """Provide a server that runs in virtual time.

    ``connect()`` returns an in-memory client, and ``advance("30s")`` moves the clock forward.
    """
    from refjs.testing.virtual import VirtualServer  # noqa: PLC0415 - imported on first use

    return VirtualServer(release=_read_release(request))
