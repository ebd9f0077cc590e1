"""The preparation of a run on real servers: the playable plan, the configuration, and the checks of the input."""

import json
from contextlib import closing
from pathlib import Path
from threading import Event

import msgspec
import pytest

from refjs.cli.main import main
from refjs.configuration.parser import parse_text
from refjs.core.types.rng import Rng
from refjs.support.bad_input import BadInputError
from sim import faults as f
from sim.checkers.scope import unchecked_properties
from sim.clients.info_responses import Peer, Placement
from sim.deployments.real.cluster import _allow_direct_gets
from sim.deployments.real.monitoring import StreamDetail
from sim.faults.store_folder import StoreFolder
from sim.histories.history import History
from sim.histories.records import Began, Completed, Ended, Mark, Marked, Outcome, Reading
from sim.plans.actions import AddStream, Crash, Play, default_workload
from sim.plans.plan import Plan, check, load_plan
from sim.plans.server_config import read_server_config
from sim.real.fleet import Installation, ProcessFleet
from sim.real.processes import Supervisor
from sim.scenarios.playable import adapt_plan_to_real_time
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.run_checks import check_run
from sim.scenarios.scenario import generate_plan
from sim.world.disk_corruption import files_of_kind, flip_bits
from sim.world.releases import Release
from sim.world.settings import ServerSettings
from sim.world.setup import Setup
from tools.tidy import ROOT

PRODUCTION = """
LIMIT: 2GB
listen: 0.0.0.0:4222
log_file: /var/log/nats.log
Max_Payload: 64KB
authorization { token: "s3cret" }
leafnodes { remotes: [{url: "nats://user:s3cret@hub.example.com"}] }
jetstream { store_dir: /data, max_file: $LIMIT, sync: "10s", key: "s3cret" }
cluster { listen: 0.0.0.0:6222, routes: ["nats://prod.example.com"], pool_size: 5 }
"""


def test_fault_unsupported_on_real_servers_is_listed_with_a_substitute() -> None:
    """A clock fault is dropped, and a power failure becomes a kill of each target."""
    faults = f.Kill(1, 1), f.ClockDrift(2, 1), f.PowerFailure(3, 5, ("n1", "n2"))

    plan, omitted = adapt_plan_to_real_time(Plan(10, 20, faults, default_workload()), can_upgrade=False)

    assert plan.faults == (f.Kill(1, 1), f.Kill(3, 5, "n1"), f.Kill(3, 5, "n2"))
    assert [(each.step, each.instead) for each in omitted] == [
        (f.describe(faults[1]), ""),
        (f.describe(faults[2]), "a kill"),
    ]


def test_an_upgrade_needs_a_second_command() -> None:
    """Without a second command, an upgrade is listed and played as a rolling restart."""
    plan = Plan(10, 20, (f.Upgrade(1, 6, ("n1", "n2"), Release.REFJS, 2),), default_workload())

    assert adapt_plan_to_real_time(plan, can_upgrade=True)[0].faults == plan.faults
    assert adapt_plan_to_real_time(plan, can_upgrade=False)[0].faults == (f.RollingRestart(1, 6, ("n1", "n2"), 2),)


def test_the_steps_of_a_dropped_client_are_dropped_too() -> None:
    """The played plan does not refer to a client that plays conformance traces."""
    clients = (*default_workload(), Play(0, "s", ("streams/*",)), Crash(5, "s", 1))

    plan, omitted = adapt_plan_to_real_time(Plan(10, 20, (f.SlowClient(1, 1, "s"),), clients), can_upgrade=False)

    assert (plan.clients, plan.faults, len(omitted)) == (default_workload(), (), 2)


def test_real_servers_get_their_full_election_timeouts() -> None:
    """A plan for shortened timeouts gets the normal deadlines, and a recovery phase that is long enough for them."""
    plan, _ = adapt_plan_to_real_time(Plan(1_000, 5_000, (), default_workload(), Setup(quicker=10)), can_upgrade=False)

    assert (plan.setup, plan.end_ms) == (Setup(), 36_000)


@pytest.mark.parametrize("name", ["chaos", "fuzz", "maintenance", "corruption"])
def test_plan_adapted_for_real_servers_is_still_valid(name: str) -> None:
    """Removing steps from a generated plan leaves a valid plan."""
    for seed in range(5):
        check(adapt_plan_to_real_time(generate_plan(SCENARIOS[name], seed), can_upgrade=False)[0])


def test_streams_allow_direct_gets_unless_they_are_mirrored() -> None:
    """A mirror must not inherit the right to answer for its origin."""
    actions = _allow_direct_gets((AddStream(0, "A"), AddStream(0, "B", mirror="A")))

    assert [each.config for each in actions if isinstance(each, AddStream)] == [{}, {"allow_direct": True}]


def test_only_tuning_settings_are_taken_from_a_production_config(tmp_path: Path) -> None:
    """No listener, remote, path or secret of a production file reaches a test server."""
    (tmp_path / "nats.conf").write_text(PRODUCTION)
    tuning = read_server_config(tmp_path / "nats.conf")
    with closing(Supervisor()) as supervisor:
        plan = Plan(1, 2, setup=Setup(2, sync_interval="always", config=tuning.config))
        fleet = ProcessFleet(supervisor, Installation((), (), tmp_path), plan, Event())
        with closing(fleet.relay.poller):
            fleet.configuration.change("n1", ServerSettings(tags=("a",)))
            text, ports = fleet._render_config(fleet.all["n1"]), list(fleet.relay.ports.values())

    config = json.loads(text)
    assert parse_text(text, "", {}).keys() == config.keys()
    assert not [word for word in ("s3cret", "0.0.0.0", "example.com", "/var/log", '"/data') if word in text]
    assert (config["max_payload"], config["cluster"]["pool_size"], config["server_tags"]) == (65_536, 5, ["a"])
    assert (config["jetstream"]["max_file_store"], config["jetstream"]["sync_interval"]) == (2 << 30, "always")
    assert config["jetstream"]["key"]
    assert config["cluster"]["routes"] == [f"nats://127.0.0.1:{port}" for port in ports]
    assert set(tuning.ignored) == {
        *("listen", "log_file", "authorization", "leafnodes.remotes"),
        *("jetstream.store_dir", "cluster.listen", "cluster.routes"),
    }


def test_corruption_targets_the_right_nats_server_files(tmp_path: Path) -> None:
    """Each class of files selects its counterparts in nats-server's store, and only those files change."""
    classes = {
        f.FileClass.META: ["$SYS/_js_/_meta_/msgs/3.blk", "$SYS/_js_/_meta_/snapshots/snap.2.5"],
        f.FileClass.STREAMS: ["$G/streams/ORDERS/msgs/1.blk", "$SYS/_js_/S-R3F-oOm4j85U/msgs/2.blk"],
        f.FileClass.VOTES: ["$SYS/_js_/_meta_/tav.idx"],
    }
    names = [name for each in classes.values() for name in each] + ["$G/streams/ORDERS/meta.inf"]
    for name in names:
        (tmp_path / "jetstream" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "jetstream" / name).write_bytes(b"data")
    store = StoreFolder(tmp_path)

    assert {kind: files_of_kind(store, kind) for kind in classes} == classes
    flip_bits(store, Rng(1), f.FileClass.META, 1)
    assert [name for name in names if store.read(name) != b"data"] == classes[f.FileClass.META]


def test_stale_reads_are_not_checked_on_real_servers() -> None:
    """P15 needs exact leadership times, so it is not checked in a history of real processes."""

    def unchecked(*, real: bool) -> bool:
        records = [
            Began("", 0, ("n1",), ("c",), real=real),
            Marked(1, Mark.LED, "n1", "$G/S-1", 1),
            Reading(2, "c", 1, "S", "s.a"),
            Completed(3, "c", 1, Outcome.OK),
            Ended(4, 0, 0),
        ]
        return "P15" in unchecked_properties(check_run(History(records=records)))

    assert (unchecked(real=True), unchecked(real=False)) == (True, False)


@pytest.mark.parametrize("path", sorted((ROOT / "examples" / "real_clusters").glob("*.yaml")), ids=lambda p: p.stem)
def test_example_plans_run_unchanged_on_real_servers(path: Path) -> None:
    """Each plan of a published failure is valid, and real processes can play all its steps."""
    plan = load_plan(path)
    check(plan)

    assert plan.scenario in SCENARIOS
    assert adapt_plan_to_real_time(plan, can_upgrade=False) == (plan, [])


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["leader_crash", "--start", "sh"], "must contain {config}"),
        (["leader_crash", "--start", "sh '{config}"], "not a valid command line"),
        (["leader_crash", "--start", "./no-such-server {config}"], "missing or not executable"),
        (["leader_crash", "--start", "sh {config}", "--release", "safe"], "--start names the server itself"),
        (["leader_crash", "--start", "sh {config}", "--config", "no-such.conf"], "cannot read the configuration"),
        (["leader_crash", "--start", "sh {config}", "--upgrade-to", "sh {config}"], "needs a plan with an `upgrade`"),
        (["leader_crash", "--start", "sh {config}", "--keep", str(ROOT)], "is not empty"),
        (["leader_crash", "--keep", "new"], "add --real or --start"),
        (["raft_group", "--start", "sh {config}"], "creates no stream"),
        (["leaf_clusters", "--start", "sh {config}"], "needs clusters of leaf nodes"),
        (["leader_crash", "--start", "sh -c 'echo bad flag; exit 7' {config}"], "code 7; its log ends with: bad flag"),
    ],
)
def test_bad_input_is_refused_in_one_sentence(words: list[str], said: str, capsys: pytest.CaptureFixture[str]) -> None:
    """The command names the problem and exits with code 2."""
    assert main(["sim", "run", *words]) == 2

    (line,) = capsys.readouterr().err.splitlines()
    assert said in line


def test_replica_counts_as_replayed_only_after_joining_its_group() -> None:
    """A restarted nats-server can lower its last sequence while it replays its log, which does not violate P9."""

    def has_replayed(replicas: int, cluster: dict[str, object]) -> bool:
        detail = {"name": "S", "config": {"num_replicas": replicas}, "cluster": cluster}
        return msgspec.convert(detail, StreamDetail).has_reliable_counters()

    assert not has_replayed(3, {"leader": "n1"})
    assert not has_replayed(3, {"replicas": [{"name": "n2"}]})
    assert has_replayed(3, {"leader": "n1", "replicas": [{"name": "n2"}]})
    assert has_replayed(1, {})


def test_an_offline_peer_is_recognised_by_its_id() -> None:
    """nats-server lists a peer that it has not seen since its start without the peer's name."""
    placement = Placement(leader="n1", replicas=(Peer("Server name unknown at this time", "44jzkV9D"),))

    assert placement.member_names(["n1", "n2"]) == {"n1", "n2"}


@pytest.mark.parametrize(
    ("text", "problem"),
    [("password: $hunter2", "an unset variable on line 1"), ("limits { key: a hunter2 }", "a syntax error on line 1")],
)
def test_config_error_does_not_quote_secrets(tmp_path: Path, text: str, problem: str) -> None:
    """The error names only the file and the line, because the parser's message can contain part of a secret."""
    path = tmp_path / "nats.conf"
    path.write_text(f"{text}\n")

    with pytest.raises(BadInputError, match=problem) as refused:
        read_server_config(path)

    assert "hunter2" not in str(refused.value)
