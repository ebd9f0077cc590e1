"""An experiment runs nats-server itself, with the user's configuration."""

import asyncio
from collections.abc import Generator
from pathlib import Path
from typing import Any

import nats
import pytest

from refjs.support.release_names import NEWEST
from sim import Client, Experiment, RefusedError, faults, sweep
from sim.nats_server.builder import build_server
from sim.world.setup import Setup
from tests.support.waiting import flush_commands


def read_setup(experiment: Experiment) -> Setup:
    """Return the setup of the experiment's plan."""
    setup = experiment.plan().setup
    assert setup is not None
    return setup


@pytest.mark.parametrize(
    ("text", "keyword", "chosen"),
    [
        ("jetstream {}", None, "120s"),
        ('jetstream {sync: "1m30s"}', None, "90s"),
        ("jetstream {sync_interval: 5}", None, "5s"),
        ("jetstream {sync_interval: always}", None, "always"),
        ("jetstream {sync_interval: always}", "2m", "120s"),
    ],
)
def test_keyword_wins_over_the_file_and_the_file_over_the_default(
    tmp_path: Path, text: str, keyword: str | None, chosen: str
) -> None:
    """The plan has the one ``sync_interval`` that the servers get."""
    (tmp_path / "nats.conf").write_text(text)
    assert read_setup(Experiment(config=tmp_path / "nats.conf", sync_interval=keyword)).sync_interval == chosen


def test_checkout_runs_under_its_own_release(tmp_path: Path) -> None:
    """The plan has the folder's absolute path."""
    (tmp_path / "server").mkdir()
    (tmp_path / "server" / "const.go").write_text('VERSION = "2.12.3-dev"')
    (tmp_path / "go.mod").touch()
    setup = read_setup(Experiment(checkout=tmp_path / "server" / ".."))
    assert (setup.real, setup.release, setup.checkout) == (True, "2.12.3", str(tmp_path.resolve()))


def test_missing_go_is_explained_before_any_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A sweep builds its server before it starts a worker, so its error has no note about a run."""
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    build_server.cache_clear()
    for start in (Experiment().run, lambda: sweep(Experiment, seeds=2)):
        with pytest.raises(ValueError, match="needs Go") as raised:
            start()
        assert not hasattr(raised.value, "__notes__")


@pytest.mark.needs("go")
def test_clients_meet_the_accounts_and_limits_of_the_file(tmp_path: Path) -> None:
    """A coroutine logs in as a user of the file, and neither the plan nor the result has the password."""
    config = tmp_path / "nats.conf"
    users = (
        '{user: shop, password: hunter2}, {user: guest, password: hunter2, permissions {publish {deny: "orders.>"}}}'
    )
    config.write_text(f"port: 1\naccounts {{SHOP {{jetstream {{max_file: 2K}}, users: [{users}]}}}}")

    async def log_in(servers: list[str]) -> list[str]:
        errors: list[str] = []

        async def note(error: Exception) -> None:
            errors.append(str(error))

        client = await nats.connect(servers, user="guest", password="hunter2", error_cb=note)
        await client.publish("orders.new", b"tea")
        await flush_commands(client)
        return errors

    def fill(client: Client) -> Generator[Any, Any]:
        yield client.publish("orders.new", "tea")
        with pytest.raises(RefusedError, match="resource limits exceeded"):
            yield client.publish("orders.new", "x" * 3_000)

    result = Experiment(1, config=config, duration=5).stream().coroutine(log_in).process(fill).run()
    assert "permissions violation" in result.returned["log_in"][0]
    assert (result.acknowledged, result.refused) == (1, 1)
    assert result.notes == (f"these settings of {config} are not used: port",)
    assert "hunter2" not in repr(result) + result.run.plan.dump()


@pytest.mark.needs("go")
def test_setting_that_nats_server_rejects_is_named(tmp_path: Path) -> None:
    """The error quotes the server's log."""
    (tmp_path / "nats.conf").write_text("jetstream {cipher: rot13}")
    with pytest.raises(ValueError, match=r"cannot start, because n1 exited.*rot13"):
        Experiment(1, config=tmp_path / "nats.conf").stream().run()


@pytest.mark.needs("go")
def test_seeds_spread_a_power_failure_over_the_fsync_interval() -> None:
    """The stream itself survives, and a loss is at most the 10 s between two fsyncs."""
    experiment = Experiment(1, sync_interval=10, duration=16, settle=1).publish(2).cut_power(at=14.9, lasting=1)
    results = [experiment.run(seed) for seed in range(1, 5)]
    assert [each.origin_ns - results[0].origin_ns for each in results] == [0, 5e9, 2.5e9, 7.5e9]
    losses = sorted(each.lost for each in results)
    assert losses[0] < 10 < losses[-1] <= 20


@pytest.mark.needs("go")
def test_supercluster_carries_publishes_between_regions_and_can_be_drawn() -> None:
    """The publisher's server has no replica, and reaches the other region through a gateway."""
    experiment = Experiment(supercluster=True, duration=3, settle=1).site("west", 3).site("east", 2)
    result = experiment.link("west", "east", "40ms").stream(site="west", replicas=3).publish(1, site="east")
    played = result.run(capture=True)
    assert (played.acknowledged, played.lost, played.server) == (3, 0, f"nats-server {NEWEST}")
    assert played.latency_p50_ms > 80
    assert b"Outbound gateway connection" in played.run.files["n4.log"]
    assert played.arrows(kinds=["entries"])
    assert played.server in played.draw().texts[0].get_text()
    assert "iframe" in played.report()._repr_html_()


@pytest.mark.needs("go")
def test_known_bugs_concern_a_stream_that_a_program_has_deleted() -> None:
    """The stream exists for only a few samples of the monitor."""

    async def use_stream(servers: list[str]) -> None:
        js = (await nats.connect(servers)).jetstream()
        await js.add_stream(name="OWN", max_msgs=5)
        await asyncio.sleep(5)
        await js.delete_stream("OWN")

    assert "`max_msgs`" in " ".join(Experiment(1, duration=10).coroutine(use_stream).run().known_bugs)
    assert "`max_msgs`" not in " ".join(Experiment(1, duration=10).stream().run().known_bugs)


@pytest.mark.needs("go")
@pytest.mark.parametrize("seed", [1, 2])
def test_rolling_update_that_does_not_wait_for_readiness_stalls_for_about_22_s(seed: int) -> None:
    """A lame duck does not lead again, and the server that has returned is too far behind to win an election.

    Both followers are down from 10 to 13 s. The leader is a lame duck from 12 s, and stops when the second returns.
    """
    leader = Experiment(duration=1, settle=1).stream().run(seed).leaders.server.iloc[-1]
    first, second = sorted({"n1", "n2", "n3"} - {leader})
    update = (
        faults.LameDuck(3_000, 10_000, first),
        faults.LameDuck(8_000, 19_000, second),
        faults.LameDuck(12_000, 20_000, leader, grace_ms=15_000),
    )
    result = Experiment(settle=1).publish(4).add(*update).run(seed)
    assert 18 < result.stall_seconds < 27
    assert result.lost == 0
