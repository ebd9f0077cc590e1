"""While the leadership of a stream or of the meta group moves, every request is served exactly once."""

import json
from collections.abc import Callable
from typing import Final

import pytest

from refjs.core.account.config import (
    AccountConfig,
    JetStreamLimits,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    UserConfig,
)
from refjs.core.cluster.clients.handover import DRAIN_TIMEOUT, PAUSE_TIMEOUT, REPLY_TIMEOUT
from refjs.core.cluster.routes.events import Retiring
from refjs.core.cluster.routes.messages import GroupMessage, HandoverNotice, HandoverStage, PeerMessage
from refjs.core.engine.events import ConnectionOpened
from refjs.core.engine.options import FlowLimits
from refjs.core.types.units import MILLISECOND, SECOND, ConnId
from tests.support.cluster_net import LATENCY, Client, ClusterNet, cluster

STREAM: Final = "/S-"
_CONFIG: Final = {"name": "S", "subjects": ["s.*"], "num_replicas": 3, "allow_direct": True}
_TICK: Final = 400_000


def _user(name: str) -> tuple[UserConfig]:
    return (UserConfig(name, name),)


_SECURITY: Final = SecurityConfig(
    accounts=(
        AccountConfig(
            "A",
            users=_user("A"),
            jetstream=JetStreamLimits(),
            service_exports=(ServiceExport("$JS.API.>"), ServiceExport("s.*")),
        ),
        AccountConfig(
            "B",
            users=_user("B"),
            service_imports=(ServiceImport("A", "$JS.API.>", "far.API.>"), ServiceImport("A", "s.*", "far.s.*")),
        ),
        AccountConfig("SYS", users=_user("SYS")),
    ),
    system_account="SYS",
)


@pytest.fixture
def net() -> ClusterNet:
    """Return four servers, three of which hold the stream S with its consumer c."""
    net = cluster(size=4, security=_SECURITY)
    client = net.connect("n1", "A")
    client.api("STREAM.CREATE.S", _CONFIG)
    client.api("CONSUMER.CREATE.S.c", _consumer("c"))
    for _ in range(5):
        client.store("s.first")
    return net


def _consumer(name: str) -> dict[str, object]:
    return {"stream_name": "S", "config": {"durable_name": name, "ack_policy": "explicit"}}


def _requests(name: str) -> list[tuple[str, object]]:
    """Return one request of each kind. ``name`` is unique."""
    return [
        (f"$JS.API.CONSUMER.CREATE.S.{name}", _consumer(name)),
        ("$JS.API.DIRECT.GET.S", {"seq": 1}),
        ("$JS.API.STREAM.INFO.S", None),
        ("$JS.API.STREAM.MSG.GET.S", {"seq": 1}),
        ("$JS.API.STREAM.PURGE.S", {"filter": "s.none"}),
        ("$JS.API.CONSUMER.INFO.S.c", None),
        ("$JS.API.STREAM.UPDATE.S", {**_CONFIG, "description": name}),
        ("$JS.API.STREAM.NAMES", None),
        ("$JS.API.STREAM.LIST", None),
        ("$JS.API.INFO", None),
        ("$JS.API.STREAM.INFO.unknown", None),
        ("$JS.API.CONSUMER.MSG.NEXT.S.idle", {"batch": 1, "expires": 2 * MILLISECOND}),
    ]


def _step_down(net: ClusterNet) -> None:
    net.connect("n2", "A").ask("$JS.API.STREAM.LEADER.STEPDOWN.S")


def _step_down_consumer(net: ClusterNet) -> None:
    net.connect("n3", "A").ask("$JS.API.CONSUMER.LEADER.STEPDOWN.S.c")


def _step_down_meta(net: ClusterNet) -> None:
    net.connect("n2", "SYS").ask("$JS.API.META.LEADER.STEPDOWN")


def _retire(net: ClusterNet) -> None:
    net.step(net.leader(STREAM), Retiring())


def _remove_leader(net: ClusterNet) -> None:
    net.connect("n2", "A").ask("$JS.API.STREAM.PEER.REMOVE.S", json.dumps({"peer": net.leader(STREAM)}).encode())


_CAUSES: Final = [_step_down, _step_down_consumer, _step_down_meta, _retire, _remove_leader]


def _leaders(net: ClusterNet) -> tuple[str, str]:
    return net.leader(), net.leader(STREAM)


@pytest.mark.req("CLU-PUB-009")
@pytest.mark.parametrize("cause", _CAUSES)
def test_every_request_is_served_during_a_leader_transfer(net: ClusterNet, cause: Callable[[ClusterNet], None]) -> None:
    """A request of any kind that is sent at any moment of a handover gets its normal response."""
    idle = {"durable_name": "idle", "ack_policy": "explicit", "filter_subject": "s.none"}
    net.connect("n1", "A").api("CONSUMER.CREATE.S.idle", {"stream_name": "S", "config": idle})
    before, asked = _leaders(net), []
    clients = [[net.connect(server, "A") for _ in _requests("")] for server in net.names]
    cause(net)
    for tick in range(40):
        for client, (subject, body) in zip(clients[tick % len(clients)], _requests(f"c{tick}"), strict=True):
            asked.append((subject, client, client.ask(subject, b"" if body is None else json.dumps(body).encode())))
        net.run(_TICK)
    net.run_until(lambda: all(client.answer(inbox) for _, client, inbox in asked), 300 * MILLISECOND)

    assert _leaders(net) != before
    for subject, client, inbox in asked:
        answer = client.answer(inbox)
        assert answer is not None, subject
        assert b"503" not in answer.headers, subject
        assert b'"missing"' not in answer.payload, subject
        assert (b'"error"' in answer.payload) == ("unknown" in subject), (subject, answer.payload)
    net.check()


@pytest.mark.req("CLU-PUB-009")
@pytest.mark.parametrize("cause", _CAUSES)
def test_publishes_are_stored_once_and_in_order(net: ClusterNet, cause: Callable[[ClusterNet], None]) -> None:
    """Each publish is stored once, also if it comes through an import, and core subscribers see the usual order."""
    watcher = net.connect("n4", "A")
    watcher.sub("s.ordered")
    watcher.sub("plain")
    ordered = net.connect("n1", "A")
    publishers = [(net.connect(server, "A"), "s.x") for server in net.names] + [(net.connect("n2", "B"), "far.s.x")]
    cause(net)
    asked: dict[Client, list[bytes]] = {client: [] for client, _ in publishers}
    for tick in range(60):
        for client, subject in publishers:
            asked[client].append(client.ask(subject))
        ordered.pub("plain" if tick % 2 else "s.ordered", b"%d" % tick)
        net.run(_TICK)
    net.run(100 * MILLISECOND)

    for client, inboxes in asked.items():
        answers = [client.answer(inbox) for inbox in inboxes]
        seqs = [json.loads(answer.payload)["seq"] for answer in answers if answer is not None and answer.payload]
        assert len(seqs) == len(inboxes)
        assert seqs == sorted(seqs)
    assert watcher.take() == [b"%d" % tick for tick in range(60)]
    assert watcher.api("STREAM.INFO.S")["state"]["messages"] == 5 + 60 * len(publishers) + 30


def _pause(net: ClusterNet, lost: HandoverStage) -> None:
    """Start a handover in which all notices of the stage ``lost`` are lost."""

    def is_lost(_source: str, _target: str, message: PeerMessage) -> bool:
        return isinstance(message, HandoverNotice) and message.stage is lost

    net.loses = is_lost
    assert net.connect(net.leader(STREAM), "A").api("STREAM.LEADER.STEPDOWN.S")["success"]
    net.run(2 * LATENCY)


@pytest.mark.req("CLU-PUB-009")
def test_ack_and_last_publish_of_a_leaving_client_survive_a_handover(net: ClusterNet) -> None:
    """An acknowledgement without a reply subject is applied, and so is the publish of a client that then leaves."""
    client = net.connect(net.followers(STREAM)[0], "A")
    client.sub("got")
    client.pub("$JS.API.CONSUMER.MSG.NEXT.S.c", b"1", "got")
    net.run(20 * MILLISECOND)
    watcher = net.connect("n1", "A")
    _pause(net, HandoverStage.PAUSED)
    client.pub(client.messages[0].reply.decode())
    client.pub("s.last")
    client.leave()
    net.run(REPLY_TIMEOUT + 20 * MILLISECOND)
    assert watcher.api("CONSUMER.INFO.S.c")["ack_floor"]["stream_seq"] == 1
    assert watcher.api("STREAM.INFO.S")["state"]["messages"] == 6
    assert client.conn not in net.nodes[client.server].broker.engine.router.connections


@pytest.mark.req("CLU-PUB-009")
def test_a_request_that_arrives_with_the_login_is_delayed(net: ClusterNet) -> None:
    """A connection's account is determined before its messages are compared with the paused streams."""
    server = net.leader(STREAM)
    watcher = net.connect(server, "A")
    watcher.sub("answer")
    _pause(net, HandoverStage.PAUSED)
    client = Client(net, server, ConnId(10**6))
    net.step(server, ConnectionOpened(client.conn, "10.0.0.1", 40_000))
    client.send(b'CONNECT {"user":"A","pass":"A"}\r\nPUB $JS.API.STREAM.INFO.S answer 0\r\n\r\n')
    assert watcher.take() == []
    net.run(REPLY_TIMEOUT + 20 * MILLISECOND)
    assert [json.loads(each)["cluster"]["leader"] for each in watcher.take()] == [net.leader(STREAM)]


@pytest.mark.req("CLU-PUB-009")
def test_traffic_for_other_streams_is_not_delayed(net: ClusterNet) -> None:
    """A pause affects only the connections that address the stream, and a silent server delays the transfer briefly."""
    leader = net.leader(STREAM)
    paused, other, far = net.connect("n1", "A"), net.connect("n1", "A"), net.connect("n1", "B")
    other.api("STREAM.CREATE.T", {"name": "T", "subjects": ["t"]})
    _pause(net, HandoverStage.PAUSED)
    inbox, imported = paused.ask("s.x"), far.ask("far.API.STREAM.INFO.S")
    assert other.store("t", timeout=20 * MILLISECOND)["seq"] == 1
    assert other.api("STREAM.INFO.T", timeout=20 * MILLISECOND)["state"]["messages"] == 1
    assert (paused.answer(inbox), far.answer(imported)) == (None, None)
    net.run(REPLY_TIMEOUT + 20 * MILLISECOND)
    assert net.leader(STREAM) not in ("", leader)
    assert None not in (paused.answer(inbox), far.answer(imported))


@pytest.mark.req("CLU-PUB-009")
def test_handover_pause_times_out_if_the_resume_notice_is_lost(net: ClusterNet) -> None:
    """A server resumes by itself after the pause timeout."""
    client = net.connect(net.leader(STREAM), "A")
    _pause(net, HandoverStage.RESUME)
    began = net.now
    assert client.store("s.x")["seq"] == 6
    assert PAUSE_TIMEOUT - 20 * MILLISECOND < net.now - began < PAUSE_TIMEOUT + 20 * MILLISECOND


@pytest.mark.req("CLU-PUB-009")
def test_handover_pause_ends_if_too_much_input_is_queued(net: ClusterNet) -> None:
    """The memory that delayed input occupies is limited."""
    client = net.connect(net.leader(STREAM), "A")
    _pause(net, HandoverStage.RESUME)
    net.run(100 * MILLISECOND)
    assert client.store("s.x", timeout=100 * MILLISECOND) is None
    for _ in range(FlowLimits().held_bytes // 2 >> 20):
        client.pub("nobody", bytes(1 << 20))
    assert client.store("s.x", timeout=100 * MILLISECOND)["seq"] == 7


@pytest.mark.req("CLU-PUB-009", "ERR-10008")
def test_a_queued_request_is_refused_if_the_leader_cannot_finish(net: ClusterNet) -> None:
    """A request that still waits for an earlier change when the transfer starts is refused and never applied."""
    client = net.connect(net.leader(STREAM), "A")
    net.loses = lambda _source, _target, message: isinstance(message, GroupMessage) and STREAM in message.group
    asked = [client.ask(f"$JS.API.CONSUMER.CREATE.S.{name}", json.dumps(_consumer(name)).encode()) for name in "xxy"]
    client.ask("$JS.API.STREAM.LEADER.STEPDOWN.S")
    net.run(DRAIN_TIMEOUT + MILLISECOND)
    answer = client.answer(asked[2])
    assert answer is not None
    assert json.loads(answer.payload)["error"]["err_code"] == 10008
    assert any("steps down with requests in progress" in line.text for _, line in net.lines)
    net.loses = lambda _source, _target, _message: False
    net.run(20 * SECOND)
    assert client.api("CONSUMER.INFO.S.y")["error"]["err_code"] == 10014
