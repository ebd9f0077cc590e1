"""Users' applications in the simulator: the examples, the virtual surroundings, bad input and the pytest marker."""

import gc
import os
import re
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest

from refjs.cli.main import main
from sim.scenarios.scenario import infrequent_gc
from sim.world.world import World
from tests.sim.app.applications import EXAMPLES, ROOT, application, calm, command

pytest_plugins = ["pytester"]
MISTAKES = {
    "retry_without_id": ("was stored 2 times", r"no response|\(after \d"),
    "ack_before_work": ("was acknowledged but never shipped", "shipping crashes"),
    "not_idempotent": ("was charged 2 times", r"again \(delivery 2\)"),
    "short_ack_wait": ("two workers have", r"again \(delivery 2\)"),
    "update_without_revision": ("is not in the cart", r"\$KV.carts.cart"),
}
"""For each example, a part of its failure and a pattern for the line in the timeline that shows the cause."""
REPLAYED = "retry_without_id"
"""The example whose timeline is checked in the test of replays, so that its failure is shrunk only once."""


def assert_fails_with_a_short_timeline(example: str, capsys: pytest.CaptureFixture[str], *options: str) -> None:
    """Search 50 seeds for the failure of an example, and check its timeline."""
    code, result = command(capsys, str(EXAMPLES / f"{example}.py"), "--seeds", "50", *options)

    failure, cause = MISTAKES[example]
    assert (code, result["verdict"]) == (1, "safety")
    assert failure in result["timeline"][-1]
    assert any(re.search(cause, line) for line in result["timeline"])
    assert any("FAULT" in line for line in result["timeline"])
    assert len(result["timeline"]) <= 10


@pytest.mark.long
@pytest.mark.parametrize("example", [each for each in MISTAKES if each != REPLAYED])
def test_buggy_example_app_fails_with_a_short_timeline(example: str, capsys: pytest.CaptureFixture[str]) -> None:
    """Each faulty example fails within 50 seeds, and a timeline of at most ten lines shows the cause."""
    assert_fails_with_a_short_timeline(example, capsys)


@pytest.mark.parametrize("seeds", [pytest.param(4, marks=pytest.mark.long), pytest.param(1000, marks=pytest.mark.slow)])
@pytest.mark.parametrize("example", [*MISTAKES, "read_after_write"])
def test_a_corrected_example_passes(example: str, seeds: int, capsys: pytest.CaptureFixture[str]) -> None:
    """The corrected version of each example raises no false alarm."""
    code, result = command(capsys, f"{EXAMPLES / example}.py:fixed", "--seeds", str(seeds))
    assert (code, result["verdict"], result["seeds"]) == (0, "ok", seeds)


@pytest.mark.long
def test_a_saved_failure_replays_in_another_process(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Another process with another hash seed sends and receives the same bytes at the same times."""
    plan = tmp_path / "plan.yaml"
    assert_fails_with_a_short_timeline(REPLAYED, capsys, "--out", str(plan))

    words = [sys.executable, "-m", "refjs", "sim", "replay", str(plan)]
    environment = {**os.environ, "PYTHONHASHSEED": "7"}
    replayed = subprocess.run(words, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)

    assert replayed.returncode == 0, "exit code 1 would mean that the histories differ"
    assert "identical" in replayed.stdout


def test_memory_of_earlier_runs_is_freed(tmp_path: Path) -> None:
    """A search of many seeds keeps the simulated worlds of only its latest runs."""
    name = application(tmp_path, "pass")
    gc.collect()
    before = sum(type(each) is World for each in gc.get_objects())
    with infrequent_gc():
        for seed in range(30):
            calm(name, seed)
        assert sum(type(each) is World for each in gc.get_objects()) - before < 15


def test_an_abandoned_connection_causes_no_warning(tmp_path: Path, recwarn: pytest.WarningsRecorder) -> None:
    """nats-py abandons a connection if the server closes it during the handshake, but no real socket is left open."""
    assert calm(application(tmp_path, "await asyncio.open_connection('n1', 4222)")).outcome == "returned"
    assert [str(each.message) for each in recwarn] == []


def test_clocks_randomness_and_executors_are_virtual(tmp_path: Path) -> None:
    """Every clock follows simulated time, and random values depend only on the seed."""
    name = application(
        tmp_path,
        """
        from time import monotonic
        start = monotonic()
        await asyncio.gather(asyncio.to_thread(time.sleep, 60), asyncio.to_thread(time.sleep, 60))
        time.sleep(120)
        await asyncio.sleep(60)
        print(round(monotonic() - start), datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds"))
        logging.info("%s", (random.random(), random.Random().random(), os.urandom(4), uuid.uuid4().hex))
        """,
    )
    real = time.monotonic, os.urandom, socket.socket.__init__

    first, again, other = ([each.text for each in calm(name, seed).events] for seed in (1, 1, 2))

    assert first[0] == "logs: 240 2026-01-01T00:04:12+00:00"
    assert first == again
    assert not set(first[1].split()[1:]) & set(other[1].split())
    assert (time.monotonic, os.urandom, socket.socket.__init__) == real


def test_the_object_store_works(tmp_path: Path) -> None:
    """nats-py's object store, which uses an executor and the wall clock, runs unmodified."""
    body = """
        store = await (await nats.connect(servers)).jetstream().create_object_store("files")
        await store.put("a", b"x" * 300_000)
        assert len((await store.get("a")).data) == 300_000
    """

    assert calm(application(tmp_path, body)).outcome == "returned"


@pytest.mark.parametrize(
    ("body", "outcome", "detail"),
    [
        ("assert len(servers) == 2", "assertion", "assert len(servers) == 2 (app.py:3)"),
        ("{}['key']", "exception", "KeyError: 'key' (app.py:3)"),
        ("raise SystemExit(1)", "exception", "SystemExit: 1 (app.py:3)"),
        (
            """\
            async def handle(message): assert False, 'in a callback'
            nc = await nats.connect(servers)
            await nc.subscribe('a', cb=handle)
            await nc.publish('a')
            await asyncio.sleep(5)""",
            "assertion",
            "in a callback (app.py:3)",
        ),
        pytest.param("await asyncio.Event().wait()", "stalled", "it waits at app.py:3", marks=pytest.mark.long),
    ],
)
def test_a_failure_names_its_line(tmp_path: Path, body: str, outcome: str, detail: str) -> None:
    """An assertion, an exception and a stall are reported with the line of the application."""
    ran = calm(application(tmp_path, body))

    assert ran.outcome == outcome
    assert ran.detail.endswith(detail)


@pytest.mark.parametrize(
    ("body", "sentence"),
    [
        ("try: socket.socket()\nexcept Exception: pass", "the application (app.py:3) opened a real socket"),
        ("os.popen('true')", "started a process"),
        ("await nats.connect('nats://127.0.0.1:5432')", "connected to 127.0.0.1:5432; only NATS on port 4222"),
        ("await asyncio.start_server(print, port=0)", "called create_server, which is not simulated"),
    ],
)
def test_real_sockets_processes_and_other_ports_are_refused(
    tmp_path: Path, body: str, sentence: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """A socket, a process or another port ends the command with one sentence, even if the error is caught."""
    assert main(["sim", "app", application(tmp_path, body)]) == 2
    assert sentence in capsys.readouterr().err


@pytest.mark.long
def test_pytest_marker_runs_a_test_in_the_simulator(pytester: pytest.Pytester) -> None:
    """A marked test passes or fails with a timeline, and can use other fixtures."""
    pytester.makepyfile(
        """
        import asyncio, nats, pytest

        @pytest.mark.refjs_sim(seeds=2)
        @pytest.mark.parametrize("expected", [b"hello", b"goodbye"])
        async def test_echo(sim_servers, expected):
            await asyncio.sleep(60)
            print("ready")
            assert len(sim_servers) == 3 and expected == b"hello"
        """
    )

    result = pytester.runpytest_subprocess("-p", "sim.pytest_plugin")  # Same name as when installed.

    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["The test fails with seed 0:", "*72.000 s  app logs: ready", "*FAILED assert*"])


@pytest.mark.long
def test_markers_take_any_release_and_the_summary_names_its_bugs(pytester: pytest.Pytester) -> None:
    """Each fixture reports the version that its marker asks for. ``profile`` is the name in the manual of 0.5.0."""
    pytester.makepyfile(
        """
        import contextlib, nats, pytest

        @pytest.mark.parametrize("minor", [
            pytest.param(15, marks=pytest.mark.refjs_sim(seeds=1)),
            pytest.param(15, marks=pytest.mark.refjs_sim(seeds=1, profile="2.15")),
            pytest.param(12, marks=pytest.mark.refjs_sim(seeds=1, release="2.12.8")),
        ])
        async def test_simulated(sim_servers, minor):
            nc = await nats.connect(sim_servers)
            assert nc.connected_server_version.minor == minor
            while True:
                with contextlib.suppress(nats.errors.Error):
                    return await nc.jetstream().add_stream(name="S", num_replicas=3)

        @pytest.mark.refjs(release="2.14")
        def test_served(refjs_sync, refjs_server, virtual_server):
            assert refjs_sync.status()["release"] == refjs_server.control.status()["release"] == "2.14.6"
            assert b'"version":"2.14.6"' in virtual_server.connect().receive()
        """
    )

    result = pytester.runpytest_subprocess("-p", "sim.pytest_plugin")

    result.assert_outcomes(passed=4)
    result.stdout.fnmatch_lines(["refjs: These known bugs of nats-server 2.12.8 *", "refjs: *#8265*"])


def test_assertion_in_a_handler_fails_the_run_despite_a_silent_error_callback(tmp_path: Path) -> None:
    """nats-py passes the exception only to the application's ``error_cb``, which need not log it."""
    body = """
        async def ignore(error): pass
        async def handle(message): assert False, 'wrong order'
        nc = await nats.connect(servers, error_cb=ignore)
        await nc.subscribe('a', cb=handle)
        await nc.publish('a')
        await asyncio.sleep(1)
        await nc.close()
    """

    assert "wrong order" in str(calm(application(tmp_path, body)))
