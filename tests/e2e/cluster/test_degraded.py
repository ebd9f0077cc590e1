"""Real processes serve requests while their cluster is seconds old, or has a server that is down, leaving or removed.

tests/core/cluster/test_degraded.py has the same situations in virtual time.
"""

import shlex
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from typing import Any, Final

import pytest

from refjs.conform.clusters.actions import ACCOUNT, OWNER, Action, Layout, Verb, Via
from refjs.conform.clusters.operator import Operator
from refjs.conform.clusters.servers import Processes
from refjs.conform.owned.setups import SYSTEM
from refjs.conform.traces.setup import Account, Limits, Setup
from refjs.core.types.units import MILLISECOND, SECOND

pytestmark = pytest.mark.slow

REFJS: Final = f"{shlex.quote(sys.executable)} -m refjs serve -c {{config}}"
R3: Final = {"name": "S", "num_replicas": 3}
CONSUMER: Final = {"stream_name": "S", "config": {"durable_name": "C"}}


class Cluster:
    """Running servers. Each has its name and the tag ``a`` as tags, and all but ``n3`` have the tag ``b``."""

    def __init__(self, servers: Processes) -> None:
        self.servers = servers
        servers.start_all_servers()
        self.operator = Operator(servers)
        self.until(lambda: "total" in self.api("STREAM.NAMES", seconds=1))

    def api(self, endpoint: str, body: object = None, via: Via = Via.OWNER, seconds: int = 5) -> Any:  # noqa: ANN401 - JSON
        inbox = self.operator.begin_request(Action(do=Verb.REQUEST, subject=f"$JS.API.{endpoint}", json=body, via=via))
        self.operator.receive_until(seconds * SECOND, lambda: self.operator.has_response(inbox))
        return self.operator.pop_response(inbox) or {}

    def do(self, verb: Verb, server: str = "", **fields: Any) -> Any:  # noqa: ANN401 - JSON
        return self.operator.perform_action(Action(do=verb, **fields), server)

    def until(self, is_done: Callable[[], object]) -> None:
        end = self.servers.now() + 40 * SECOND
        while not is_done():
            assert self.servers.now() < end, "the cluster did not reach the state"
            self.operator.receive_until(MILLISECOND)

    def stop(self, name: str, verb: Verb = Verb.STOP) -> None:
        self.do(verb, name)
        self.until(lambda: "total" in self.api("STREAM.NAMES", seconds=1))

    def count_servers(self) -> int:
        group = self.api("STREAM.INFO.S", seconds=1).get("cluster", {})
        return len(group.get("replicas", [])) + ("leader" in group)


Start = Callable[..., Cluster]


@pytest.fixture
def start() -> Iterator[Start]:
    with ExitStack() as stack:

        def start_cluster(size: int = 3, owner: Account = Account(name=OWNER)) -> Cluster:  # noqa: B008 - frozen
            names = [f"n{number + 1}" for number in range(size)]
            tags = {name: (name, "a") if name == "n3" else (name, "a", "b") for name in names}
            layout = Layout(servers=tags, setup=Setup(accounts=(owner,)), lame_duck_seconds=100)
            return Cluster(stack.enter_context(closing(Processes(layout, REFJS))))

        yield start_cluster


def test_a_young_cluster_stores_a_message_with_a_server_down(start: Start) -> None:
    """The server stops as soon as the cluster has a meta leader."""
    cluster = start()
    cluster.stop("n3")
    assert "config" in cluster.api("STREAM.CREATE.S", R3)
    assert cluster.do(Verb.PUBLISH, subject="S")["seq"] == 1


def test_a_stream_is_created_on_a_server_in_lame_duck_mode(start: Start) -> None:
    """The server keeps running, because it still has a client."""
    cluster = start()
    cluster.do(Verb.DRAIN, "n3")
    cluster.operator.receive_until(3 * SECOND)
    assert len(cluster.api("STREAM.CREATE.S", R3)["cluster"]["replicas"]) == 2


def test_a_removed_server_turns_jetstream_off(start: Start) -> None:
    """INFO, /jsz and /healthz say so."""
    cluster = start()
    assert cluster.api("SERVER.REMOVE", {"peer": "n3"}, Via.SYSTEM)["success"]
    cluster.until(lambda: '"disabled"' in str(cluster.servers.page("n3", "/jsz")).replace("'", '"'))
    status, page = cluster.servers.page("n3", "/healthz")
    assert (status, page) == (503, {"status": "unavailable", "error": "JetStream not enabled (10076)"})
    assert "'jetstream': True" not in str(cluster.operator.read_info(cluster.operator.ensure_connection("n3", SYSTEM)))


def test_a_memory_stream_with_one_replica_restarts_empty(start: Start) -> None:
    """No file has the subject of its messages, although one has that of a file stream."""
    cluster = start()
    for name, storage in (("S", "memory"), ("F", "file")):
        config = {"name": name, "subjects": [f"{name}.*"], "storage": storage, "placement": {"tags": ["n3"]}}
        cluster.api(f"STREAM.CREATE.{name}", config)
        assert cluster.do(Verb.PUBLISH, subject=f"{name}.secret", count=3)["seq"] == 3
    cluster.api("CONSUMER.CREATE.S.C", CONSUMER)
    cluster.do(Verb.STOP, "n3")
    files = [each.read_bytes() for each in cluster.servers.group.servers["n3"]._store_dir.rglob("*") if each.is_file()]
    assert [any(subject in each for each in files) for subject in (b"S.secret", b"F.secret")] == [False, True]
    cluster.do(Verb.START, "n3")
    cluster.until(lambda: "num_pending" in cluster.api("CONSUMER.INFO.S.C", seconds=1))
    assert cluster.api("STREAM.INFO.S")["state"]["last_seq"] == 0


def test_a_step_down_does_not_repeat_the_pause_advisory(start: Start) -> None:
    """A client sees one advisory."""
    cluster = start()
    cluster.api("STREAM.CREATE.S", R3)
    cluster.api("CONSUMER.CREATE.S.C", CONSUMER)
    cluster.api("CONSUMER.PAUSE.S.C", {"pause_until": "2099-01-01T00:00:00Z"})
    assert cluster.api("CONSUMER.LEADER.STEPDOWN.S.C")["success"]
    cluster.operator.receive_until(2 * SECOND)
    assert sum(".PAUSE." in each for each in cluster.operator.advisory_log) == 1


def test_a_stream_moves_as_soon_as_its_info_lists_fewer_servers(start: Start) -> None:
    """The gap lasted for milliseconds, so the test scales down several times."""
    cluster = start()
    for _ in range(10):
        cluster.api("STREAM.CREATE.S", R3)
        cluster.api("STREAM.UPDATE.S", R3 | {"num_replicas": 2})
        cluster.until(lambda: cluster.count_servers() == 2)
        assert "config" in cluster.api("STREAM.UPDATE.S", R3 | {"num_replicas": 2, "placement": {"tags": ["a"]}})
        cluster.api("STREAM.DELETE.S")


def test_a_stream_is_scaled_down_into_a_full_tier(start: Start) -> None:
    """``max_streams`` limits only new streams and scale-ups."""
    cluster = start(owner=Account(name=OWNER, limits=Limits(max_streams=1), tier="R1,R3"))
    assert "config" in cluster.api("STREAM.CREATE.T", R3 | {"name": "T"})
    cluster.api("STREAM.CREATE.S", {"name": "S"})
    assert cluster.api("STREAM.UPDATE.S", R3)["error"]["err_code"] == 10027
    assert cluster.api("STREAM.UPDATE.T", {"name": "T"})["config"]["num_replicas"] == 1


def create_on_n1_and_n2(cluster: Cluster) -> dict[str, object]:
    config = R3 | {"num_replicas": 2}
    cluster.api("STREAM.CREATE.S", config | {"placement": {"tags": ["b"]}})
    assert "config" in cluster.api("STREAM.UPDATE.S", config)
    return config


def test_a_consumer_is_evacuated_while_its_stream_moves_to_a_stopped_server(start: Start) -> None:
    """The stream is leaving that server anyway."""
    cluster = start()
    create_on_n1_and_n2(cluster)
    cluster.api("CONSUMER.CREATE.S.C", CONSUMER)
    cluster.stop("n3")
    assert "config" in cluster.api(f"ACCOUNT.STREAM.MOVE.{ACCOUNT}.S", {"server": "n2"}, Via.SYSTEM)
    assert cluster.api("CONSUMER.PEER.EVACUATE.S.C", {"peer": "n2"}).get("success")


def test_a_stream_without_a_leader_is_updated_and_created_again(start: Start) -> None:
    """The remaining replica answers both requests."""
    cluster = start()
    config = create_on_n1_and_n2(cluster) | {"max_msgs": 5}
    cluster.stop("n2", Verb.KILL)
    cluster.until(lambda: "leader" not in cluster.api("STREAM.INFO.S", seconds=1).get("cluster", ["leader"]))
    assert [cluster.api(f"STREAM.{each}.S", config)["config"]["max_msgs"] for each in ("UPDATE", "CREATE")] == [5, 5]


def test_a_new_server_is_healthy_after_a_removal_and_a_kill(start: Start) -> None:
    """The stream that has lost its quorum is not placed on it."""
    cluster = start(4)
    cluster.api("STREAM.CREATE.S", R3 | {"placement": {"tags": ["b"]}})
    assert cluster.api("SERVER.REMOVE", {"peer": "n4"}, Via.SYSTEM)["success"]
    cluster.stop("n4")
    cluster.operator.receive_until(8 * SECOND)
    cluster.stop("n2", Verb.KILL)
    cluster.do(Verb.ADD, "n5", tags=("b",))
    cluster.operator.receive_until(20 * SECOND)
    assert cluster.servers.page("n5", "/healthz")[0] == 200
