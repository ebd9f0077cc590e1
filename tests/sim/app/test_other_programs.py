"""Programs that were not written for the simulator get true verdicts. asyncio's real loop judges the simulated one."""

import asyncio
import inspect
import sqlite3
import textwrap
import threading
from contextlib import closing
from pathlib import Path

import pytest

from refjs.cli.main import main
from refjs.sim_app.observation.traffic import Traffic
from sim.app import host
from sim.faults import LEADER, Kill, Partition, Pause
from sim.histories.records import AppRan, Mark, Marked
from sim.plans.plan import Plan
from sim.scenarios.application import build_application_scenario as application_scenario
from sim.scenarios.custom import load_scenario
from sim.scenarios.scenario import generate_plan, run
from tests.sim.app import asyncio_cases
from tests.sim.app.applications import EXAMPLES, application, calm, command

CONNECT = "js = (await nats.connect(servers)).jetstream()\n"


@pytest.mark.parametrize("name", [each for each in vars(asyncio_cases) if each.startswith("case_")])
def test_program_has_the_same_result_as_on_the_real_loop(name: str) -> None:
    """The run passes, and leaves no thread behind."""
    case, results, threads = getattr(asyncio_cases, name), [], set(threading.enumerate())

    def play(_servers: list[str]) -> None:
        results.append(asyncio.run(case()) if inspect.iscoroutinefunction(case) else case())

    outcome = run(application_scenario(name, lambda: play, asyncio_cases.__file__), 1, Plan(12_000, 13_000))
    assert set(threading.enumerate()) <= threads
    play([])

    assert [finding for each in outcome.result.verdicts for finding in each.findings] == []
    assert results[0] == results[1]


def test_random_payloads_and_headers_pass(tmp_path: Path) -> None:
    """No part of the simulator assumes that a message is text."""
    body = """
        await js.add_stream(name="S", subjects=["s.>"], num_replicas=3, allow_direct=True)
        reader = await js.pull_subscribe("s.>", "c")
        for size in range(1, 40):
            data, word = random.randbytes(size), chr(random.randrange(0xC0, 0x1000))
            ack = await js.publish(f"s.{word}", data, headers={"Nats-Msg-Id": f"{word}{size}"})
            assert (await reader.fetch(1))[0].data == (await js.get_msg("S", ack.seq, direct=True)).data == data
    """
    scenario = load_scenario(application(tmp_path, CONNECT + textwrap.dedent(body)))
    assert [each.findings for each in run(scenario, 1, Plan(12_000, 13_000)).result.verdicts if not each.ok] == []


def test_error_of_the_simulator_is_not_a_violation(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The application cannot catch the error, and the verdict names it."""
    monkeypatch.setattr(Traffic, "sent", lambda *_: 1 / 0)
    code, result = command(capsys, application(tmp_path, f"try: {CONNECT}except Exception: pass"))
    assert code == 5
    assert "a bug in refjs, not in the application" in result["timeline"][0]
    assert "ZeroDivisionError" in result["timeline"][0]


@pytest.mark.parametrize("ending", ["", "asyncio.run(main())", "asyncio.get_event_loop().run_until_complete(main())"])
def test_program_with_module_level_objects_starts_afresh_in_each_run(
    tmp_path: Path, ending: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """The program reads NATS_URL when it is imported, and its ``main`` takes no argument."""
    (tmp_path / "shop_state.py").write_text("import os, nats\nURL, nc, runs = os.environ['NATS_URL'], nats.NATS(), []")
    (tmp_path / "app.py").write_text(
        "import asyncio\nfrom shop_state import *\nasync def main():\n"
        f"    await nc.connect(URL)\n    runs.append(1)\n    assert len(runs) == 1\n    print('done')\n{ending}"
    )
    assert command(capsys, str(tmp_path / "app.py"), "--seeds", "2") == (
        0,
        {"verdict": "ok", "seeds": 2, "release": "2.15.4", "server": "an imitation of nats-server 2.15.4"},
    )


def test_failure_from_a_file_of_an_earlier_run_is_bad_input(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """No fault causes this failure, so it is not a violation."""
    assert main(["sim", "app", application(tmp_path, f"os.mkdir({str(tmp_path / 'made')!r})")]) == 2
    assert "passes only its first run (FileExistsError" in capsys.readouterr().err


@pytest.mark.parametrize("exists", [False, True])
def test_sqlite_file_is_the_same_in_each_run(tmp_path: Path, *, exists: bool) -> None:
    """Concurrent writers wait for each other, and the user's own database is not changed."""
    file = tmp_path / "shop.db"
    if exists:
        with closing(sqlite3.connect(file)) as database:
            database.execute("create table old (x)")
    before = exists and file.read_bytes()
    body = f"""
        import aiosqlite
        async def write(sql):
            database = await aiosqlite.connect({str(file)!r})
            await database.execute(sql)
            await asyncio.sleep(1)
            await database.commit()
        await write("create table orders (x unique)")
        await asyncio.gather(*(write(f"insert into orders values ({{each}})") for each in range(3)))
    """
    assert [calm(application(tmp_path, body)).detail for _ in range(2)] == ["", ""]
    assert (file.exists() and file.read_bytes()) == before


class _EarlierConnection(sqlite3.Connection):
    """A class that exists before the run, as in a library."""

    def __init__(self, folder: str) -> None:
        super().__init__(f"{folder}/shop.db")


@pytest.mark.parametrize(
    "opening",
    [
        "db = sqlite3.Connection(file); assert isinstance(sqlite3.connect(file), sqlite3.Connection)",
        "db = type('Own', (sqlite3.Connection,), {})(file)",
        f"from {__name__} import _EarlierConnection; db = _EarlierConnection(file.removesuffix('/shop.db'))",
        "db = sqlite3.connect(file, factory=sqlite3.Connection)",
        "db.execute(f\"ATTACH '{file}' AS shop\")",
        "db.cursor().execute('/* as */ attach database :as as shop', {'as': file})",
        "db.executescript(f\"select 'attach x as y'; ATTACH CAST('file:{file}' AS text) AS [shop];\")",
    ],
)
def test_sqlite_file_is_copied_however_it_is_opened(tmp_path: Path, opening: str) -> None:
    """The run sees the file's rows and its own, and the file keeps its bytes."""
    file = tmp_path / "shop.db"
    with closing(sqlite3.connect(file)) as database:
        database.executescript("create table orders (x); insert into orders values (1)")
    before = file.read_bytes()
    body = f"""
        import sqlite3
        file, db = {str(file)!r}, sqlite3.connect(":memory:", uri=True)
        {opening}
        db.execute("insert into orders values (2)")
        db.commit()
        assert sqlite3.connect(file).execute("select count(*) from orders").fetchone() == (2,)
        try:
            sqlite3.Cursor(db).execute("attach ? as real", [file])
        except sqlite3.DatabaseError:
            pass
        else:
            raise AssertionError("the real file was attached")
    """
    assert calm(application(tmp_path, body)).detail == ""
    assert file.read_bytes() == before


@pytest.mark.parametrize("caught", ["Exception", "BaseException"])
def test_task_that_resists_its_end_does_not_hang_the_run(tmp_path: Path, caught: str) -> None:
    """taskiq's worker has such a loop."""
    body = f"""
        import anyio
        async def work():
            while True:
                try:
                    async with anyio.create_task_group() as group:
                        group.start_soon(asyncio.sleep, 1000)
                except {caught}:
                    pass
        asyncio.create_task(work())
        await anyio.to_thread.run_sync(time.sleep, 1)
    """
    assert calm(application(tmp_path, body)).outcome == "returned"


def test_loop_that_never_waits_is_a_stall(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The verdict names the line."""
    monkeypatch.setattr(host, "COMPUTING_SECONDS", 0.2)
    ran = calm(application(tmp_path, "while True: len(servers)"))
    assert (ran.outcome, ran.detail) == ("stalled", "the application computed for 0.2 s without waiting (app.py:3)")


@pytest.mark.parametrize("wait", ["asyncio.Event().wait()", "asyncio.gather(task, return_exceptions=True)"])
def test_assertion_that_is_never_raised_again_fails_the_run(tmp_path: Path, wait: str) -> None:
    """A worker's assertion counts even if ``main`` does not look at it."""
    body = f"async def work(): assert False, 'unseen'\ntask = asyncio.create_task(work())\nawait {wait}"
    assert calm(application(tmp_path, body)).detail == "unseen (app.py:3)"


def test_service_that_never_returns_passes_with_stop_after(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The service is ended after the given simulated time."""
    name = application(tmp_path, "await asyncio.sleep(10)\nassert False")
    assert [command(capsys, name, "--seeds", "1", "--stop-after", each)[0] for each in ("9", "11")] == [0, 1]


def test_fault_before_the_first_publish_hits_the_streams_leader(tmp_path: Path) -> None:
    """Another stream's name starts with the same letters."""
    body = "for name in 'JOBS_OLD', 'JOBS': info = await js.add_stream(name=name, num_replicas=3)\n"
    scenario = load_scenario(application(tmp_path, f"{CONNECT}{body}print(info.cluster.leader)"))
    for seed in range(4):
        history = run(scenario, seed, Plan(15_000, 15_100, (Kill(14_000, 500, LEADER),))).history
        hit = next(each.server for each in history.of(Marked) if each.mark is Mark.KILLED)
        assert next(history.of(AppRan)).events[-1].text == f"logs: {hit}"


def test_faults_hit_the_work_and_not_a_long_verification(tmp_path: Path) -> None:
    """The application makes 3 writes and then 100 reads."""
    body = "await js.add_stream(name='S')\nfor _ in range(3): await js.publish('S')\nawait asyncio.sleep(5)\n"
    scenario = load_scenario(application(tmp_path, f"{CONNECT}{body}for _ in range(100): await js.get_msg('S', 1)"))
    assert sum(generate_plan(scenario, seed).faults[0].at_ms > 15_000 for seed in range(100)) <= 10


@pytest.mark.long
@pytest.mark.parametrize("example", ["with_faststream", "with_taskiq", "with_key_value", "with_sqlalchemy"])
def test_framework_example_passes_and_repeats_exactly(
    example: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first run also imports the framework, which must not change the run."""
    monkeypatch.chdir(tmp_path)
    first, second = (calm(f"{EXAMPLES / example}.py:main") for _ in range(2))
    assert (first.outcome, first.detail) == ("returned", "")
    assert first.digest == second.digest


@pytest.mark.parametrize("server", ["n1", "n2", "n3"])
def test_requests_with_a_long_timeout_survive_a_pause(tmp_path: Path, server: str) -> None:
    """nats-server answers them after the pause, whether the client's or the stream's server stood still."""
    body = "for name in 'ABC': await js.add_stream(name=name)\nawait asyncio.sleep(3)\n"
    body += "await asyncio.gather(*(js.publish(name, timeout=20) for name in 'ABC'))"
    plan = Plan(23_000, 23_100, (Pause(14_500, 8_000, server),))
    assert run(load_scenario(application(tmp_path, CONNECT + body)), 0, plan).result.kind == "ok"


@pytest.mark.parametrize("server", ["n1", "n2", "n3"])
@pytest.mark.parametrize("kind", [Pause, Kill, Partition])
def test_stream_of_a_silent_server_is_not_reported_as_offline(tmp_path: Path, kind: type, server: str) -> None:
    """nats-server lets these requests time out, so a program that handles only timeouts must not see those errors."""
    body = """
        for name in "ABC":
            await js.add_stream(name=name)
            await js.add_consumer(name, durable_name="c")
        await asyncio.sleep(11)
        requests = [
            each for name in "ABC" for each in (
                js.stream_info(name), js.consumer_info(name, "c"), js.add_consumer(name, durable_name="d"),
                js.update_stream(name=name), js.purge_stream(name), js.get_msg(name, 1),
            )
        ]
        for each in await asyncio.gather(*requests, return_exceptions=True):
            assert getattr(each, "err_code", 0) not in (10023, 10118, 10119), each
    """
    fault = Partition(14_000, 12_000, (server,)) if kind is Partition else kind(14_000, 12_000, server)
    scenario = load_scenario(application(tmp_path, CONNECT + textwrap.dedent(body)))
    assert next(run(scenario, 0, Plan(26_000, 26_100, (fault,))).history.of(AppRan)).detail == ""


@pytest.mark.parametrize("holder", ["", "task = "])
def test_passing_result_remarks_on_a_task_that_died(
    tmp_path: Path, holder: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """The file is part of a package, and uses a relative import."""
    (tmp_path / "jobs.py").write_text("async def work(): {}['key']")
    name = application(tmp_path, f"from .jobs import work\n{holder}asyncio.create_task(work())\nawait asyncio.sleep(1)")
    code, result = command(capsys, name, "--seeds", "1")
    assert (code, result["remarks"]) == (0, {"a task or a handler raised KeyError: 'key' (jobs.py:1)": [0]})


def test_unhandled_timeout_is_a_remark_with_only_assertions(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The search continues with the next seed, and is inconclusive because most seeds end early."""
    body = "await js.add_stream(name='S')\nfor _ in range(30): await js.publish('S', timeout=0.1)"
    code, result = command(capsys, application(tmp_path, CONNECT + body), "--seeds", "3", "--only-assertions")
    assert (code, "main raised TimeoutError" in str(result["remarks"])) == (6, True)
    assert (result["verdict"], result["ended_early"] >= 2) == ("inconclusive", True)


def test_reduced_faults_raise_the_same_exception_as_their_seed(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A shorter outage would let the retry succeed, and the program would then fail in its last line."""
    body = """
        await js.add_stream(name="S")
        try:
            for _ in range(30): await js.publish("S", timeout=0.1)
        except Exception:
            await asyncio.sleep(2)
            await js.publish("S", timeout=0.1)
            raise KeyError
    """
    seed = [application(tmp_path, CONNECT + textwrap.dedent(body)), "--seed", "1", "--seeds", "1"]
    [remark] = command(capsys, *seed, "--only-assertions")[1]["remarks"]
    assert command(capsys, *seed)[1]["timeline"][-1].endswith(remark.removeprefix("main raised "))


def test_inconclusive_result_counts_early_ends_and_omitted_remarks(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Each publish has its own line, so most seeds get a remark of their own."""
    publishes = "await js.publish('S', timeout=0.1); await asyncio.sleep(0.01)\n" * 30
    name = application(tmp_path, f"{CONNECT}await js.add_stream(name='S')\n{publishes}")
    search = [name, "--seeds", "10", "--only-assertions"]
    remarks = command(capsys, *search)[1]["remarks"]

    assert main(["sim", "app", *search]) == 6
    shown = capsys.readouterr().out
    assert f"{sum(map(len, remarks.values()))} of them ended early" in shown
    assert f"--json lists {len(remarks) - 5} more" in shown


def test_refused_pull_request_appears_in_the_timeline(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Pull requests are not events, but the status that makes one fail is."""
    body = "await js.add_stream(name='S')\nawait (await js.pull_subscribe_bind('gone', 'S')).fetch(1)"
    result = command(capsys, application(tmp_path, CONNECT + body), "--seeds", "1")[1]
    assert "receives the status 503" in result["timeline"][-2]
