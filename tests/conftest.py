"""Settings for all tests: the number of random examples, missing tools, and the build under test.

Environment variables:
- ``REFJS_REQUIRE_TOOLS``: a test fails, instead of being skipped, if a program is missing.  ``.ci/run`` sets this.
- ``CI``: a test that needs nats-server fails, instead of being skipped, if there is none.
- ``HYPOTHESIS_PROFILE``: ``default`` or ``ci`` (the same examples in each run), ``quick`` (fewer examples),
  ``nightly`` (many new examples in each run) or ``mutants`` (like ``default``, but stops at the first failure).
- ``REFJS_COMPILED``: the core must be the compiled one.  ``make compiled`` and ``make test-more`` set this.
"""

import gc
import os
import shutil
import ssl
import sys
import tempfile
import warnings
from collections.abc import Generator
from pathlib import Path
from typing import Final

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis.internal.conjecture import providers
from hypothesis.internal.entropy import deterministic_PRNG

import refjs.support.terminal
from refjs.conform.connections.tls_socket import TlsSocket
from refjs.testing.peer import find_nats_server
from tests import selection
from tests.compiled_core import CORE_IS_COMPILED, skip_tests_that_patch_the_core
from tests.released_server import build_nats_server, numbers_of, release_of
from tests.support import missing_tools

# A wall-clock deadline would fail tests on a busy machine, which says nothing about refjs.
_COMMON: Final = settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])
_SEEDED: Final = settings(parent=_COMMON, max_examples=100, derandomize=True)
settings.register_profile("default", parent=_SEEDED)
settings.register_profile("ci", parent=_SEEDED)
settings.register_profile("quick", parent=_SEEDED, max_examples=10)
settings.register_profile("nightly", parent=_COMMON, max_examples=5000)
_FIRST: Final = (Phase.explicit, Phase.generate)
settings.register_profile("mutants", parent=_SEEDED, phases=_FIRST, report_multiple_bugs=False)
settings.load_profile(os.environ.get("HYPOTHESIS_PROFILE", "default"))
if settings().derandomize:
    # Hypothesis also tries constants from the modules that are loaded so far. That is turned off, so that the examples
    # do not depend on what ran earlier in the same worker.
    vars(providers)["is_local_module_file"] = lambda _path: False

_COLLECTIONS: Final = (20_000, 10, 10)
"""The garbage collector's thresholds. With the defaults, a worker spends much of its time scanning collected tests."""
_GROWTH_MAX: Final = 1_000_000
"""The memory blocks that tests may leave behind before those are hidden from the garbage collector too."""
_FROZEN_BLOCKS = pytest.StashKey[int]()
_HAS_FAILED = pytest.StashKey[bool]()
PEERS_REQUIRED = bool(os.environ.get("CI"))
TOOLS_REQUIRED = bool(os.environ.get("REFJS_REQUIRE_TOOLS"))
NO_PEER = missing_tools.reason("nats-server")


def pytest_report_header() -> str:
    """Report which build of the core and which nats-server this run uses."""
    return f"core: {'compiled' if CORE_IS_COMPILED else 'interpreted'}; nats-server: {find_nats_server() or 'none'}"


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the options of CI and of ``make test-all WRITE=1``."""
    parser.addoption("--times", type=Path, metavar="FILE", help="write the seconds of every test, the slowest first")
    parser.addoption("--list-skipped", type=Path, metavar="FILE", help="write the ID of every skipped test")
    parser.addoption("--write-durations", action="store_true", help="update tests/durations.txt from this run")


def _isolate_default_stores(config: pytest.Config) -> None:
    """Keep a server without a store directory from using or moving the streams of whoever runs the tests."""
    folder = Path(tempfile.mkdtemp(prefix="refjs-"))
    folder.chmod(0o1777)  # Some tests start a server as another user.
    config.add_cleanup(lambda: shutil.rmtree(folder, ignore_errors=True))
    os.environ.update(TMPDIR=str(folder), XDG_STATE_HOME=str(folder / "state"))


def pytest_configure(config: pytest.Config) -> None:
    """Check that the core is compiled if it should be, and collect garbage less often."""
    _isolate_default_stores(config)
    ssl.SSLContext.sslsocket_class = TlsSocket  # The tests' own clients meet many resets.
    if os.environ.get("REFJS_COMPILED") and not CORE_IS_COMPILED:
        pytest.exit("REFJS_COMPILED is set, but the core found first on sys.path is not compiled", returncode=2)
    if CORE_IS_COMPILED:
        patch = pytest.MonkeyPatch()
        config.add_cleanup(patch.undo)
        skip_tests_that_patch_the_core(patch)
    gc.set_threshold(*_COLLECTIONS)


@pytest.fixture(autouse=True)
def _no_progress_lines(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep progress lines out of a command's output, where they would appear only on a busy machine."""
    monkeypatch.setattr(refjs.support.terminal, "QUIET_SECONDS", 3600.0)


@pytest.hookimpl(tryfirst=True)  # The option -m must see the markers.
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark the comparisons with nats-server and the tests of ``make test``."""
    for item in items:
        if item.get_closest_marker("peer") is not None and item.nodeid.startswith("tests/differential/"):
            item.add_marker(pytest.mark.long)
    selection.mark_fast_tests(items, selection.read_durations())


def _freeze_surviving_objects(config: pytest.Config) -> None:
    gc.collect()
    with deterministic_PRNG():  # Hypothesis makes its generator now, because it cannot see who owns it after this.
        gc.freeze()
    config.stash[_FROZEN_BLOCKS] = sys.getallocatedblocks()


def pytest_collection_finish(session: pytest.Session) -> None:
    """Build the newest nats-server if a selected test needs it. If that fails, the tests use an older one.

    Also hide the collected tests and their modules from the garbage collector, which many simulated runs call.
    """
    _freeze_surviving_objects(session.config)
    if shutil.which("go") and any(item.get_closest_marker("peer") for item in session.items):
        error_text = build_nats_server()
        if error_text:
            warnings.warn(f"{error_text} Tests use {find_nats_server() or 'none'}.", stacklevel=1)


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip a test if a tool that it needs is missing.  If peers are required, a missing nats-server is a failure.

    ``peer("2.15.3")`` names the first nats-server release that behaves as the test expects.
    """
    for marker in item.iter_markers("needs"):
        missing_tools.require(*marker.args)
    markers = list(item.iter_markers("peer"))
    binary = find_nats_server()
    if binary is not None:
        release = release_of(binary) if any(marker.args for marker in markers) else ()
        needed = max((numbers_of(marker.args[0]) for marker in markers if marker.args), default=())
        if release < needed:
            pytest.skip(missing_tools.reason("go"))
    if not markers or binary is not None:
        return
    if PEERS_REQUIRED:
        pytest.fail(f"{NO_PEER} (peers are required here)", pytrace=False)
    pytest.skip(NO_PEER)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print one line that says which tools to install to run the skipped tests. Record durations on request."""
    if terminalreporter.config.getoption("--write-durations"):
        # The reports of a set-up or a teardown that passed are listed under the empty name.
        selection.write_durations([*terminalreporter.stats.get("passed", []), *terminalreporter.stats.get("", [])])
    if times := terminalreporter.config.getoption("--times"):
        reports = [each for group in terminalreporter.stats.values() for each in group]
        selection.write_times([each for each in reports if isinstance(each, pytest.TestReport)], times)
    skipped = terminalreporter.stats.get("skipped", [])
    if listing := terminalreporter.config.getoption("--list-skipped"):
        listing.write_text("".join(f"{report.nodeid}\n" for report in skipped), encoding="utf-8")
    reasons = [str(report.longrepr) for report in skipped]
    if line := missing_tools.summary(reasons):
        terminalreporter.write_line(line)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Record that a test has failed. If all tools are required, a skip for a missing tool is a failure."""
    report = yield
    if TOOLS_REQUIRED and report.skipped and (missing := missing_tools.find_missing_programs(str(report.longrepr))):
        report.outcome, report.longrepr = "failed", f"{missing_tools.reason(*missing)} (all tools are required here)"
    if report.failed:
        item.stash[_HAS_FAILED] = True
    return report


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Silently collect the resources that a failed test left open, so that no later test is blamed for them."""
    done = yield
    if _HAS_FAILED in item.stash:
        for name in ("last_type", "last_value", "last_traceback"):  # These hold the test's frames.
            vars(sys).pop(name, None)
        reported, sys.unraisablehook = sys.unraisablehook, lambda _unraisable: None
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            gc.collect()
        sys.unraisablehook = reported
    if sys.getallocatedblocks() > item.config.stash[_FROZEN_BLOCKS] + _GROWTH_MAX:
        _freeze_surviving_objects(item.config)
    return done


@pytest.fixture(scope="session")
def nats_server_binary() -> Path:
    """The released nats-server. If there is none, the test is skipped or fails, as with the marker ``peer``."""
    binary = find_nats_server()
    if binary is None:
        (pytest.fail if PEERS_REQUIRED else pytest.skip)(NO_PEER)
    return binary
