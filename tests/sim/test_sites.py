"""Sites, their links, their leaf nodes and their faults."""

import pytest
from msgspec.structs import replace

from refjs.core.types.units import MILLISECOND, SECOND
from sim import SCENARIOS, Plan, Setup, run
from sim.faults import Fault, Kill, LameDuck, Partition, PowerFailure, Replace
from sim.histories.history import History
from sim.histories.records import Completed, Mark, Marked, Observed
from sim.plans.actions import Action, AddConsumer, AddStream, Publish, Work
from sim.plans.locations import Locations
from sim.plans.plan import BadPlanError, check, parse_plan
from sim.world.network import Network
from sim.world.setup import Weather
from sim.world.sites import Site, SiteLink
from sim.world.topology import all_paths
from sim.world.world import World

REGIONS = Setup(
    5,
    sites=(
        Site("a", ("n1", "n2"), ("near",), region="west"),
        Site("b", ("n3",), region="west"),
        Site("c", ("n4", "n5"), ("far",), region="east"),
    ),
    links=(SiteLink(("west", "east"), 40, bytes_per_second=1_000_000),),
)
CLIENTS = (AddStream(0, replicas=5), *(Publish(0, name, 60, 500) for name in ("near", "far", "anywhere")))
EDGE = Setup(
    leaf_nodes=1,
    sites=(Site("cloud", ("n1", "n2", "n3")), Site("shop", ("leaf1",))),
    links=(SiteLink(("cloud", "shop"), 30),),
)


def play(setup: Setup, clients: tuple[Action, ...], *faults: Fault) -> History:
    """Run a plan in which every property must hold."""
    played = run(
        SCENARIOS["standalone" if setup.servers == 1 else "chaos"], 1, Plan(30_000, 75_000, faults, clients, setup)
    )
    assert played.result.kind == "ok", [each for each in played.result.verdicts if each.kind != "ok"]
    return played.history


def count_acks(history: History, client: str, start: int, end: int) -> int:
    """Return the number of publishes that the client saw acknowledged between two seconds of the run."""
    return sum(
        record.client == client and record.outcome == "ok" and start * SECOND < record.at < end * SECOND
        for record in history.of(Completed)
    )


def test_latency_follows_the_sites_and_a_client_without_one_is_no_shortcut() -> None:
    """The regions are 40 ms apart, although the administrator is near both."""
    paths = all_paths(Locations(REGIONS, CLIENTS).build_topology(REGIONS.server_names))
    pairs = [("n1", "n2"), ("n1", "n3"), ("n3", "n4"), ("far", "n1"), ("far", "n5"), ("anywhere", "n4")]
    assert [paths[pair].latency_ns / MILLISECOND for pair in pairs] == [0.25, 1.25, 42.25, 42.25, 0.25, 0.25]


def test_connections_over_one_link_share_its_bandwidth() -> None:
    """A megabyte waits for that of another pair of servers, but not for one in the other direction."""
    network = Network(World(1), Locations(REGIONS, CLIENTS).build_topology(REGIONS.server_names), Weather())
    pairs = [("n1", "n4"), ("n3", "n5"), ("n4", "n1"), ("n1", "n3")]
    assert [network.flight_ns(network.link(*pair), 1_000_000) // SECOND for pair in pairs] == [1, 2, 1, 0]


def test_client_tries_the_servers_of_its_site_first() -> None:
    """The other servers follow, so that the client survives the loss of the nearest ones."""
    locations = Locations(REGIONS, CLIENTS)
    assert locations.list_servers("far", 1) == ("n5", "n4", "n2", "n3", "n1")
    assert locations.list_servers("anywhere", 2) == ("n3", "n4", "n5", "n1", "n2")


@pytest.mark.parametrize(
    ("fault", "mark"),
    [
        (Kill(8_000, 20_000, "east"), Mark.KILLED),
        (PowerFailure(8_000, 20_000, ("c",)), Mark.POWER_FAILED),
        (Partition(8_000, 20_000, ("c",)), Mark.CUT),
    ],
)
def test_loss_of_a_minority_site_stops_only_its_own_clients(fault: Fault, mark: Mark) -> None:
    """The fault strikes every server of the site, and the site's client continues afterwards."""
    history = play(REGIONS, CLIENTS, fault)
    assert {each.server for each in history.of(Marked) if each.mark is mark} == {"n4", "n5"}
    assert [count_acks(history, name, 9, 28) > 0 for name in ("near", "anywhere", "far")] == [True, True, False]
    assert count_acks(history, "far", 28, 75) > 0


def test_loss_of_the_region_with_the_majority_stops_all_clients() -> None:
    """Two of five replicas acknowledge nothing."""
    history = play(REGIONS, CLIENTS, Kill(8_000, 20_000, "west"))
    assert [count_acks(history, name, 9, 28) for name in ("near", "anywhere", "far")] == [0, 0, 0]


@pytest.mark.parametrize("hub", [1, 3])
@pytest.mark.parametrize(
    "fault",
    [Partition(8_000, 20_000, ("shop",)), PowerFailure(8_000, 20_000, ("cloud",)), LameDuck(8_000, 3_000, "leaf1")],
)
def test_hub_copies_a_leaf_nodes_stream_after_a_fault(fault: Fault, hub: int) -> None:
    """The edge's publisher keeps working without the hub, and the hub's worker gets every message in the end."""
    setup = replace(EDGE, servers=hub, sites=(Site("cloud", Setup(hub).server_names), EDGE.sites[1]))
    clients = (
        AddStream(0, "SALES", 1, leaf_node="leaf1"),
        AddStream(0, "COPY", hub, mirror="SALES"),
        AddConsumer(0, "COPY"),
        Publish(0, "till", 50, 500, stream="SALES"),
        Work(0, "books", stream="COPY"),
    )
    history = play(setup, clients, fault)
    assert count_acks(history, "till", 12, 28) > 20
    held = {(each.server, each.stream): each.last_seq for each in history.of(Observed)}
    assert held == {("leaf1", "SALES"): 50} | {(name, "COPY"): 50 for name in setup.server_names}


def test_clients_at_an_edge_use_the_hubs_stream_through_their_leaf_node() -> None:
    """They stall while the edge is cut off, and lose nothing."""
    setup = replace(EDGE, sites=(EDGE.sites[0], Site("shop", ("leaf1",), ("till", "printer"))))
    clients = (AddStream(0), AddConsumer(0), Publish(0, "till", 30, 500), Work(0, "printer"))
    history = play(setup, clients, Partition(8_000, 10_000, ("shop",)))
    assert [count_acks(history, "till", *span) > 0 for span in ((0, 8), (9, 18), (18, 75))] == [True, False, True]


def test_plan_with_sites_is_read_back_unchanged() -> None:
    """A saved plan keeps its sites, links and leaf nodes."""
    plan = Plan(1, 2, (Kill(0, 1, "shop"),), (AddStream(0, replicas=1, leaf_node="leaf1"),), EDGE)
    assert parse_plan(plan.dump()) == plan


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"setup": replace(REGIONS, links=())}, "no link leads from a to c"),
        ({"setup": replace(REGIONS, servers=6)}, "no site has n6"),
        ({"setup": replace(REGIONS, servers=4)}, "the site c has the unknown server 'n5'"),
        ({"setup": replace(REGIONS, links=(SiteLink(("a", "moon"), 1),))}, "unknown site 'moon'; choose from a, b"),
        ({"setup": Setup(1, sites=(Site("n1", ("n1",)),))}, "'n1' names more than one"),
        ({"setup": Setup(1, sites=(Site("a", ("n1",)), Site("b", ("n1",))))}, "n1 is placed more than once"),
        ({"clients": CLIENTS[:2]}, "the site c has the unknown client 'far'"),
        ({"clients": (*CLIENTS, AddStream(0, "S", 1, leaf_node="leaf1"))}, "'leaf1', which is no leaf node"),
        ({"setup": EDGE, "clients": (AddStream(0, leaf_node="leaf1"),)}, "set `replicas: 1`"),
        ({"faults": (Kill(0, 1, "north"),)}, "'north'; choose from n1, n2, n3, n4, n5, a, b, c, west, east"),
        ({"faults": (Replace(0, 1, "west"),)}, "must name a server of the cluster instead of 'west'"),
    ],
)
def test_mistake_in_the_sites_gets_one_sentence(changes: dict[str, object], problem: str) -> None:
    """The sentence names the mistake."""
    with pytest.raises(BadPlanError, match=problem):
        check(replace(Plan(1, 2, (), CLIENTS, REGIONS), **changes))
