"""Each layout is what its name says and works, so that a comparison cannot pass because both sides are broken."""

import json
import socket

import pytest

from tests.differential.layouts.catalogue import FAMILIES, LAYOUTS, STANDALONE, Mix, Restart, chosen
from tests.differential.layouts.deployment import Deployment
from tests.differential.layouts.pool import Servers
from tests.support.requester import Requester


def _next_server(deployment: Deployment) -> str:
    with socket.create_connection((deployment.host, deployment.port)) as client, client.makefile("rb") as lines:
        return str(json.loads(lines.readline().removeprefix(b"INFO "))["server_name"])


@pytest.mark.layouts(*FAMILIES[1:], "replicated", every=True, ci="hub3-leaf3-domains-natshub-restart-one")
def test_every_server_in_the_layout_can_publish_and_read(servers: Servers) -> None:
    """Clients reach every server in turn, and each of them can publish to one stream and read from it."""
    layout = servers.layout
    with servers.pair(reuse=True) as pair:
        for name, server in pair.ours.servers.items():
            is_real = layout.mix is (Mix.LEAF if name.startswith("l") else Mix.HUB)
            assert ("refjs" not in server.log.partition("Name:")[0]) is is_real
        for deployment in pair:
            assert sorted(_next_server(deployment) for _ in deployment.servers) == sorted(deployment.servers)
            with Requester((deployment.host, deployment.port)) as client:
                config = client.ask("STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})["config"]
            assert isinstance(config, dict)
            assert config["num_replicas"] == (3 if layout.replicated else 1)
            for seq in range(1, len(deployment.servers) + 1):
                with Requester((deployment.host, deployment.port)) as client:
                    assert json.loads(client.request("s", b"x"))["seq"] == seq
                    assert "message" in client.ask("STREAM.MSG.GET.S", {"seq": seq})


@pytest.mark.layouts("cluster")
def test_restarts_replace_the_processes(servers: Servers) -> None:
    """One restart replaces only ``n1``, and the other replaces every server."""
    with servers.pair(jetstream=False) as (_, ours):
        for restart in (Restart.ONE, Restart.ALL):
            before = {name: server.pid for name, server in ours.servers.items()}
            ours.restart(restart)
            replaced = [name for name, server in ours.servers.items() if server.pid != before[name]]
            assert replaced == (["n1"] if restart is Restart.ONE else list(before))


def test_layout_choice_covers_all_layouts_and_can_be_overridden(monkeypatch: pytest.MonkeyPatch) -> None:
    """A test gets three layouts, many tests together get all of them, and ``REFJS_LAYOUTS`` overrides the choice."""
    monkeypatch.delenv("REFJS_LAYOUTS", raising=False)
    choices = [chosen(f"test {number}", (*FAMILIES, "replicated")) for number in range(600)]
    assert {(len(each), each[0]) for each in choices} == {(3, STANDALONE)}
    assert {layout for each in choices for layout in each} == set(LAYOUTS)
    assert len({layout.name for layout in LAYOUTS}) == len(LAYOUTS) == 88
    monkeypatch.setenv("REFJS_LAYOUTS", "cluster-callout*one,hub1-leaf3")
    assert [layout.name for layout in chosen("test")] == ["cluster-callout-restart-one", "hub1-leaf3"]
