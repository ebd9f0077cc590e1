"""A plan holds everything that determines a run. Plans can be saved and loaded, and invalid ones are refused."""

from pathlib import Path
from statistics import median

import pytest

from sim.checkers.evidence import collect
from sim.checkers.verdict import Kind
from sim.faults import Kill, Partition, Reshape, SlowClient
from sim.histories.records import Outcome
from sim.plans.actions import (
    AddConsumer,
    AddStream,
    Ask,
    Crash,
    Follow,
    Publish,
    Pull,
    Scale,
    default_workload,
    describe_action,
)
from sim.plans.plan import BadPlanError, Plan, check, load_plan, parse_plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import generate_plan, run
from sim.world.setup import Setup
from tests.support.saved_files import ways_to_save
from tools.plan_page import PAGE, update_generated_block
from tools.tidy import ROOT

BRIEF = "heal_ms: 1\nend_ms: 2\n"


def test_the_page_of_faults_and_actions_is_current() -> None:
    """``python -m tools.plan_page`` would change nothing."""
    page = (ROOT / PAGE).read_text()
    assert update_generated_block(page) == page


@pytest.mark.parametrize("name", SCENARIOS)
def test_plan_round_trips_through_yaml(name: str) -> None:
    """In every scenario, a generated plan is read back from its YAML unchanged."""
    plan = generate_plan(SCENARIOS[name], 3)

    assert parse_plan(plan.dump()) == plan


def test_reloaded_plan_gives_the_same_history() -> None:
    """A plan that is read back from its text gives the same history as the seed that generated it."""
    scenario = SCENARIOS["raft_group"]
    text = generate_plan(scenario, 5).dump()

    assert run(scenario, 5, parse_plan(text)).history.fingerprint() == run(scenario, 5).history.fingerprint()


def test_each_step_is_written_on_its_own_line() -> None:
    """Each fault and action takes one line, which starts with the time and omits empty fields."""
    text = Plan(5_000, 30_000, (Kill(1_000, 500, "n2"),), (Publish(0, "p1", 3), Scale(7, 5))).dump()

    assert "- {at_ms: 1000, fault: kill, lasting_ms: 500, target: n2}\n" in text
    assert "- {at_ms: 7, do: scale, replicas: 5, stream: ORDERS}\n" in text
    assert "subject" not in text


def test_step_us_setting_increases_publish_latency() -> None:
    """If each event takes processor time, a publish takes correspondingly longer."""

    def typical(step_us: int) -> float:
        plan = Plan(20_000, 40_000, setup=Setup(step_us=step_us))
        found = collect(run(SCENARIOS["raft_group"], 1, plan).history).publishes["log"]
        return median(publish.completed - publish.invoked for publish in found if publish.outcome is Outcome.OK)

    quick, slow = typical(0), typical(2_000)
    assert quick + 4_000_000 < slow < quick + 40_000_000


def test_omitted_plan_fields_default_to_the_scenario() -> None:
    """A plan with only faults uses the scenario's clients and set-up. An empty list means no clients."""
    scenario = SCENARIOS["raft_group"]

    assert run(scenario, 1, parse_plan(BRIEF)).plan.clients == scenario.clients
    assert run(scenario, 1, parse_plan(BRIEF + "clients: []\n")).plan.clients == ()


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("", "line 1: the file is empty"),
        ("heal_ms: [", "line 1: while parsing a flow node, expected the node content"),
        ("heal_ms: 5", "line 1: missing field `end_ms`"),
        ("heal_ms: 9\nend_ms: 5", "end_ms (5) must be greater than heal_ms (9)"),
        (BRIEF + "seed: many", "line 3: seed: expected `int | null`, got `str`"),
        (
            BRIEF + "faults:\n- {fault: flood, at_ms: 1, lasting_ms: 1}",
            "line 4: faults[0].fault: unknown value 'flood'",
        ),
        (BRIEF + "faults:\n- {fault: kill, at_ms: -1, lasting_ms: 1}", "line 4: faults[0].at_ms: must be at least 0"),
        (
            BRIEF + "faults:\n- fault: kill\n  at_ms: 1\n  lasting_ms: 1\n  x: 1",
            "line 4: faults[0]: unknown field `x`",
        ),
        (BRIEF + "clients:\n- {do: publish, at_ms: 1, client: p1}", "line 4: clients[0]: missing field `count`"),
        (BRIEF + "clients:\n- {do: sing, at_ms: 1}", "unknown value 'sing'; choose from add_stream, "),
        (BRIEF + "setup: {servers: 0}", "line 3: setup.servers: must be at least 1"),
        (BRIEF + "setup: {servers: 100000}", "line 3: setup.servers: must be at most 1000"),
        (f"heal_ms: 1\nend_ms: {'9' * 26}", "line 2: end_ms: must be at most 31536000000"),
        (BRIEF + "setup: {latency_ns: -1}", "line 3: setup.latency_ns: must be at least 0"),
        (BRIEF + "setup: {weather: {loss_ppm: 1000001}}", "line 3: setup.weather.loss_ppm: must be at most 1000000"),
        (
            BRIEF + "setup: {shape: star}",
            "line 3: setup.shape: unknown value 'star'; choose from lan, zones, regions, hub",
        ),
        (BRIEF + "setup: {release: 2.9}", "line 3: setup: there is no release '2.9'"),
        (
            BRIEF + "faults:\n- {fault: clog, at_ms: 1, lasting_ms: 1, targets: []}",
            "line 4: faults[0].targets: must not be empty",
        ),
        (BRIEF + "setup: {weather: {rain: 1}}", "line 3: setup.weather: unknown field `rain`"),
        ("heal_ms: 2024-13-45\nend_ms: 2", "line 1: '2024-13-45' is not a valid timestamp"),
        ("faults: " + "[" * 3_000, "the YAML is nested too deeply"),
        (
            BRIEF + "faults:\n- {fault: reshape, at_ms: 1, lasting_ms: 1, members: []}",
            "line 4: faults[0].members: must not be empty",
        ),
        (
            BRIEF + "faults:\n- {fault: swizzle, at_ms: 1, lasting_ms: 1, order: [], back: []}",
            "line 4: faults[0].order: must not be empty",
        ),
    ],
)
def test_invalid_plan_error_names_file_line_and_field(tmp_path: Path, text: str, says: str) -> None:
    """An invalid plan is refused with a one-line error that names the file, the line and the field."""
    path = tmp_path / "plan.yaml"
    path.write_text(text)

    with pytest.raises(BadPlanError) as caught:
        load_plan(path)
    assert str(caught.value).startswith(f"{path} is not a valid plan: ")
    assert says in str(caught.value)
    assert "\n" not in str(caught.value)


def test_plan_loads_with_any_encoding_and_line_endings(tmp_path: Path) -> None:
    """The encoding, line endings and blank lines of a plan do not matter."""
    path = tmp_path / "plan.yaml"
    for name, data in ways_to_save(f"# d\u00e9j\u00e0 vu\n{BRIEF}"):
        path.write_bytes(data)
        assert load_plan(path) == parse_plan(BRIEF), name


def test_unknown_server_or_client_name_is_refused() -> None:
    """A fault must name an existing server, and a crash must name an existing client."""
    with pytest.raises(BadPlanError, match="the fault at 3 ms names the unknown server 'n9'; choose from n1, n2, n3"):
        check(Plan(5, 6, (Partition(3, 1, ("n9",)),)))
    with pytest.raises(BadPlanError, match="the crash at 4 ms names the unknown client 'p9'; choose from p1, p2, c1"):
        check(Plan(5, 6, clients=(*default_workload(), Crash(4, "p9", 1))))


@pytest.mark.parametrize(
    ("plan", "says"),
    [
        (
            Plan(5, 6, (SlowClient(3, 1, "p9"),), default_workload()),
            "at 3 ms names the unknown client 'p9'; choose from p1, p2, ",
        ),
        (Plan(5, 6, (Reshape(3, 1, ("leader",)),)), "at 3 ms must list its members by name, not as 'leader'"),
        (Plan(5, 6, clients=(Publish(0, "n1", 1),)), "no client can be called 'n1'"),
        (Plan(5, 6, clients=(Publish(0, "admin", 1),)), "no client can be called 'admin'"),
        (Plan(5, 6, clients=(AddStream(4, config={"max_msgs": "many"}),)), "at 4 ms is invalid: max_msgs: expected"),
        (Plan(5, 6, clients=(AddConsumer(4, config={"ack_wait": "1s"}),)), "at 4 ms is invalid: ack_wait: expected"),
        (Plan(5, 6, clients=(Ask(4, "STREAM.INFO.ORDERS"),)), "at 4 ms needs a request that changes something"),
        (Plan(5, 6, clients=(Ask(4, "STREAM"),)), "at 4 ms is invalid: expected a complete API subject"),
    ],
)
def test_mistake_in_a_plan_is_refused_and_not_a_violation(plan: Plan, says: str) -> None:
    """A plan that cannot be simulated is refused before the run, and is not blamed on the servers."""
    with pytest.raises(BadPlanError) as caught:
        run(SCENARIOS["leader_crash"], 1, plan)
    assert says in str(caught.value)


def test_plan_may_use_deliver_policy_by_start_time() -> None:
    """A plan may use any deliver policy of the API."""
    start: dict[str, object] = {"deliver_policy": "by_start_time", "opt_start_time": "2020-01-01T00:00:00Z"}
    clients = (AddStream(0), AddConsumer(0, config=start), Publish(0, "p1", 3), Pull(0, "c1"))

    assert run(SCENARIOS["leader_crash"], 1, Plan(9_000, 40_000, clients=clients)).result.kind is Kind.OK


@pytest.mark.parametrize("action", [Publish(1, "p1", 4), Pull(1, "p1"), Follow(1, "p1")])
def test_client_of_a_stream_that_is_never_created_is_refused(action: Publish | Pull | Follow) -> None:
    """A plan's clients replace the scenario's. Without a stream they would do nothing, and the run would pass."""
    with pytest.raises(BadPlanError, match="the client 'p1' uses the stream 'ORDERS', which no action creates"):
        run(SCENARIOS["leader_crash"], 1, Plan(2_000, 30_000, clients=(AddStream(0, "OTHER"), action)))


def test_each_action_has_a_readable_description() -> None:
    """Each action is described in a sentence."""
    actions = (
        AddStream(0, config={"max_msgs": 5}), AddStream(0, "TWIN", mirror="ORDERS"), Scale(0, 1), Publish(0, "p1", 1),
        Publish(0, "p1", 5, 1_500), Pull(0, "c1", work_ms=500), Crash(0, "c1", 250),
    )  # fmt: skip

    assert [describe_action(action) for action in actions] == [
        "the stream ORDERS is created with 3 replicas (max_msgs 5)",
        "the mirror TWIN of ORDERS is created with 3 replicas",
        "ORDERS is scaled to one replica",
        "p1 publishes one message to ORDERS",
        "p1 publishes 5 messages to ORDERS, one every 1.5 s",
        "c1 pulls from ORDERS/worker, working 0.5 s on each message",
        "c1 crashes and restarts 0.25 s later",
    ]
