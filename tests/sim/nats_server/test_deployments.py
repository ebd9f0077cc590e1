"""Real servers take a user's accounts, and form leaf nodes and superclusters."""

from pathlib import Path
from typing import Any

import pytest

from sim.faults import Partition, PowerFailure
from sim.plans.actions import AddStream, Publish
from sim.plans.plan import BadPlanError, Plan
from sim.plans.server_config import read_server_config, select_settings
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from sim.world.setup import Setup
from sim.world.sites import Site, SiteLink
from tests.sim.nats_server.plans import CLIENTS, MESSAGES, count_acks, count_stored, list_violations, play, read_log

CONFIG = """
log_file: /var/log/nats.log
PASSWORD: hunter2
jetstream { store_dir: /data, key: hunter2 }
leafnodes { remotes: [{url: "nats://me:hunter2@hub.example"}] }
accounts {
  OPS { users: [{user: ops, password: $PASSWORD}] }
  SHOP { jetstream { max_file: 1MB }, users: [{user: shop, pass: hunter2}], mappings { "orders.new": "orders.mapped" } }
}
system_account: OPS
"""


@pytest.fixture
def config(tmp_path: Path) -> dict[str, object]:
    """The settings of a file that Windows has saved."""
    (tmp_path / "nats.conf").write_text(CONFIG, encoding="utf-8-sig", newline="\r\n")
    settings = read_server_config(tmp_path / "nats.conf")
    assert settings.ignored == ("log_file", "jetstream.store_dir", "leafnodes.remotes")
    return settings.config


def test_plan_holds_no_secret_and_no_path_of_the_configuration(config: dict[str, object]) -> None:
    """A plan is sent to colleagues. One that is edited by hand passes the same selection before it runs."""
    text = Plan(1, 2, setup=Setup(config=config)).dump()
    assert "shop" in text
    assert not any(each in text for each in ("hunter2", "/data", "/var/log", "hub.example"))
    assert select_settings(config | {"pid_file": "/etc/passwd"}) == (config, ("pid_file",))


@pytest.mark.needs("go")
def test_clients_and_leaf_nodes_use_the_account_with_jetstream(config: dict[str, object]) -> None:
    """The hub mirrors a leaf node's stream across a partition."""
    streams = AddStream(0, replicas=1, leaf_node="leaf1"), AddStream(0, "COPY", mirror="ORDERS")
    clients = (*streams, Publish(3_000, "p1", MESSAGES, 400))
    played = play(Partition(6_000, 5_000, ("leaf1",)), clients=clients, leaf_nodes=1, config=config)
    assert (list_violations(played), played.notes) == ({}, ())
    assert count_stored(played) == dict.fromkeys(("n1", "n2", "n3", "leaf1"), MESSAGES)
    assert any("new stream leader for 'SHOP > COPY'" in read_log(played, each) for each in ("n1", "n2", "n3"))


@pytest.mark.needs("go")
def test_stream_of_a_supercluster_stays_in_its_region_and_outlives_another() -> None:
    """Each region is a cluster, and the other two keep the quorum of the meta group."""
    names = {"eu": ("n1", "n2", "n3"), "us": ("n4", "n5"), "ap": ("n6", "n7")}
    sites = tuple(Site(f"{region}-a", servers, region=region) for region, servers in names.items())
    links = SiteLink(("eu", "us"), 40), SiteLink(("eu", "ap"), 90), SiteLink(("us", "ap"), 70)
    clients = (AddStream(0, config={"placement": {"cluster": "eu"}}), *CLIENTS[1:])
    played = play(
        PowerFailure(12_000, 7_000, ("us",)), clients=clients, servers=7, sites=sites, links=links, supercluster=True
    )
    assert (list_violations(played), count_acks(played)) == ({}, MESSAGES)
    assert count_stored(played) == dict.fromkeys(names["eu"], MESSAGES)
    assert 'Outbound gateway connection to "ap"' in read_log(played, "n1")


@pytest.mark.parametrize(
    ("setup", "sentence"),
    [
        ({"real": True, "release": "refjs"}, "--real runs only nats-server"),
        ({"real": True, "supercluster": True}, "a supercluster needs servers in two regions"),
        ({"real": True, "servers": 16}, "at most 15 real servers can run"),
        ({"supercluster": True}, "apply only to real servers; add --real"),
    ],
)
def test_setup_that_cannot_run_gets_one_sentence(setup: dict[str, Any], sentence: str) -> None:
    """No server is built for it."""
    with pytest.raises(BadPlanError, match=sentence):
        run(SCENARIOS["fuzz"], 1, Plan(1, 2, (), CLIENTS, Setup(**setup)))
