"""``campaign``, ``shrink`` and ``app`` on nats-server in simulated time."""

import json
import shlex
import shutil
from pathlib import Path

import pytest

from refjs.cli.main import main
from refjs.support.cache_folder import find_cache_folder
from refjs.support.release_names import NEWEST
from sim import faults as f
from sim import first_failure, load_plan, load_scenario
from sim.histories.records import AppRan
from sim.plans.actions import AddStream, CrashService, Publish
from sim.plans.plan import Plan
from sim.plans.server_choice import ServerChoice
from sim.scenarios.scenario import run
from sim.search.campaigns import results
from sim.world.setup import Setup
from tests.sim.app.applications import application, command

pytest_plugins = ["pytester"]
REAL = f"nats-server {NEWEST}"
CACHE = find_cache_folder()
POWER_FAILURE = f.PowerFailure(3_000, 100, ("n1",))
LOSS = Plan(
    4_000,
    20_000,
    (f.Pause(1_000, 100, "n1"), POWER_FAILURE),
    (AddStream(0, replicas=1), Publish(0, "p1", 2, 100)),
    Setup(servers=1),
    "fuzz",
)
"""A single server loses its power before its first fsync."""
ASSERT_REAL = """
nc = await nats.connect(servers)
assert nc._server_info["go"].startswith("go1."), "imitated"
"""


@pytest.fixture
def campaign(tmp_path: Path) -> list[str]:
    """The words of a campaign with two seeds of ``LOSS``."""
    (tmp_path / "loss.yaml").write_text(LOSS.dump())
    return ["sim", "campaign", "--plan", str(tmp_path / "loss.yaml"), "--seeds", "2"]


def list_fingerprints(capsys: pytest.CaptureFixture[str], *words: str) -> list[str]:
    main([*words, "--real", "--json"])
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [row["server"] for row in rows] == [REAL, REAL]
    return [row["fingerprint"] for row in rows]


@pytest.mark.needs("go")
def test_two_workers_give_the_fingerprints_of_one(campaign: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    """The two seeds differ from each other."""
    alone = list_fingerprints(capsys, *campaign, "--jobs", "1")
    assert list_fingerprints(capsys, *campaign, "--jobs", "2") == alone
    assert len(set(alone)) == 2


@pytest.mark.needs("go")
def test_dask_cluster_gives_the_fingerprints_of_a_local_run(
    campaign: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    """A Dask worker starts the servers from a thread."""
    distributed = pytest.importorskip("distributed")
    with distributed.LocalCluster(n_workers=1, threads_per_worker=1, dashboard_address=None) as cluster:
        remote = list_fingerprints(capsys, *campaign, "--scheduler", cluster.scheduler_address)
    assert remote == list_fingerprints(capsys, *campaign, "--jobs", "1")


@pytest.mark.needs("go")
def test_campaign_resumes_only_the_runs_of_the_same_server(
    campaign: list[str], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The imitation, the real server and each configuration have their own rows. The hint repeats the options."""
    config = tmp_path / "nats.conf"

    def resumes(*options: str) -> bool:
        main([*campaign, "--jobs", "1", "--out", str(tmp_path / "runs.jsonl"), "--release", NEWEST, *options])
        output = capsys.readouterr()
        assert f"servers: {'' if options else 'an imitation of '}{REAL}\n" in output.out
        assert f"{shlex.join([*options[:1], '--release', NEWEST, *options[1:]])} --plan" in output.out
        return "Resuming: 2 of 2" in output.err

    assert [resumes(), resumes("--real"), resumes("--real"), resumes()] == [False, False, True, True]
    for size, was_run in (("1KB", False), ("2KB", False), ("1KB", True)):
        config.write_text(f"max_payload: {size}")
        assert resumes("--real", "--config", str(config)) == was_run


@pytest.mark.needs("go")
def test_results_of_a_checkout_are_outdated_after_an_edit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A fix would otherwise be judged by the runs of the bug."""
    monkeypatch.setattr("sim.nats_server.builder.find_cache_folder", lambda: tmp_path / "cache")
    monkeypatch.setattr(results, "build_server", results.build_server.__wrapped__)  # as in a new process
    checkout = shutil.copytree(Path(__file__).parents[1] / "nats_server/fake_checkout", tmp_path / "checkout")
    server = ServerChoice(real=True, checkout=str(checkout))
    before = results.scenario_code_digest("fuzz", server)
    assert results.scenario_code_digest("fuzz", server) == before
    (checkout / "server/fix.go").write_text("package server\n")
    assert results.scenario_code_digest("fuzz", server) != before


@pytest.mark.needs("go")
def test_shrunk_plan_keeps_its_real_server_and_replays(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The pause is not needed for the loss."""
    (tmp_path / "loss.yaml").write_text(LOSS.dump())
    small = tmp_path / "small.yaml"

    assert main(["sim", "shrink", str(tmp_path / "loss.yaml"), "--real", "--out", str(small)]) == 1
    assert [type(each) for each in load_plan(small).faults] == [f.PowerFailure]
    assert main(["sim", "replay", str(small)]) == 0
    output = capsys.readouterr().out
    assert (output.count(f"The servers ran {REAL}."), "The history is identical" in output) == (2, True)


@pytest.mark.needs("go")
def test_application_passes_on_real_servers_and_learns_their_known_bugs(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The application ends before the next regular sample. The result says what was not checked."""
    name = application(
        tmp_path, f"{ASSERT_REAL}await nc.jetstream().add_stream(name='S', retention='interest', num_replicas=3)"
    )
    _, result = command(capsys, name, "--real", "--seeds", "1", "--only-assertions")
    assert (result["server"], result["not_checked"], result["seeds"]) == (REAL, ["stalls of watchers"], 1)
    ran = next(run(load_scenario(name, Setup(real=True)), 0, Plan(12_000, 13_000)).history.of(AppRan))
    assert any("interest stream" in each for each in ran.known_bugs)


@pytest.mark.needs("go")
def test_service_crashes_on_real_servers(tmp_path: Path) -> None:
    """The simulator starts the service a second time."""
    body = """
    from sim.app import service
    starts = []
    async def work(): starts.append(1); await asyncio.sleep(99)
    service("worker", work)
    await asyncio.sleep(3)
    assert len(starts) == 2
    """
    plan = Plan(15_000, 16_000, (), (CrashService(13_000, "worker", 500),), Setup(real=True))
    assert next(run(load_scenario(application(tmp_path, body)), 0, plan).history.of(AppRan)).outcome == "returned"


@pytest.mark.needs("go")
def test_first_failure_uses_real_servers_for_the_run_without_faults_too(tmp_path: Path) -> None:
    """That run times the faults. The application notes each run that has reached a real server."""
    (log := tmp_path / "runs").touch()
    scenario = load_scenario(application(tmp_path, f"{ASSERT_REAL}with open({str(log)!r}, 'a') as log: log.write('x')"))
    assert first_failure(scenario, range(1), real=True) is None
    assert log.read_text() == "xx"


@pytest.mark.needs("go")
def test_pytest_marker_chooses_real_servers_and_their_configuration(
    pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A failure names the server."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(CACHE.parent))  # pytester moves the home folder, which has the build.
    (pytester.path / "nats.conf").write_text("max_payload: 1234")
    pytester.makepyfile(
        """
        import nats, pytest

        @pytest.mark.refjs_sim(seeds=1, real=True, config="nats.conf")
        async def test_payload(sim_servers):
            assert (await nats.connect(sim_servers)).max_payload == 1
        """
    )
    result = pytester.runpytest_subprocess("-p", "sim.pytest_plugin")
    result.stdout.fnmatch_lines(["*assert 1234 == 1*", f"The servers ran {REAL}."])


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["app", "--exec", "true", "--real"], "apply only to a Python application"),
        (["app", "a.py", "--real", "--without", "fresh-reads"], "--without applies only to refjs"),
        (["app", "a.py", "--real", "--release", "refjs"], "--real runs nats-server"),
        (["campaign", "raft_group", "--real"], "creates no stream"),
        (["campaign", "chaos", "--checkout", ".", "--release", "2.12"], "remove --release or --checkout"),
        (["shrink", "leaf_clusters", "--real"], "cannot run on real servers"),
    ],
)
def test_unusable_choice_gets_one_sentence(words: list[str], said: str, capsys: pytest.CaptureFixture[str]) -> None:
    """Nothing is built, so no Go is needed."""
    assert main(["sim", *words]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert said in line
