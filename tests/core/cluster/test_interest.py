"""Subscription interest between servers: message routing, and recovery from lost interest updates."""

import pytest

from refjs.core.account.account import Account
from refjs.core.account.config import GLOBAL
from refjs.core.account.subscription import Subscription
from refjs.core.cluster.routes.events import SendPeer
from refjs.core.cluster.routes.interest import SILENCE_MAX, ClusterInterest
from refjs.core.cluster.routes.messages import (
    InterestHeartbeat,
    InterestRequest,
    InterestSnapshot,
    InterestUpdate,
    PeerMessage,
)
from refjs.core.engine.router import RouteTo
from refjs.core.types.units import SECOND, ServerId
from refjs.core.wire import client as wire
from tests.support.cluster_net import EPOCH, LATENCY, NO_RESPONDERS, Client, ClusterNet, cluster

TRAVEL = 4 * LATENCY


@pytest.fixture
def net() -> ClusterNet:
    return cluster()


def answers(client: Client, subject: str) -> bool:
    """Return whether a request on ``subject`` has any responders."""
    answer = client.request(subject, b"?", timeout=SECOND)
    return answer is None or not answer.headers.startswith(NO_RESPONDERS[:12])


def routed(net: ClusterNet, subject: bytes) -> list[str]:
    """Return the servers to which messages on ``subject`` were sent."""
    return [to for _, to, sent in net.sent if isinstance(sent, RouteTo) and sent.message.target == subject]


@pytest.mark.req("PRO-DLV-001")
def test_every_plain_subscription_of_the_cluster_gets_one_copy(net: ClusterNet) -> None:
    """A message reaches each plain subscription once, and crosses each route at most once."""
    publisher, near, far = net.connect("n1"), net.connect("n1"), net.connect("n2")
    near.sub("a.*")
    far.sub("a.b")
    far.sub("a.>")
    net.run(TRAVEL)

    publisher.pub("a.b", b"hello")
    net.run(TRAVEL)

    assert near.take() == [b"hello"]
    assert far.take() == [b"hello", b"hello"]
    assert routed(net, b"a.b") == ["n2"]


@pytest.mark.req("PRO-DLV-002")
def test_queue_members_across_servers_share_messages_evenly(net: ClusterNet) -> None:
    """Each message goes to one member of a queue group, with equal chances however many members a server has."""
    publisher = net.connect("n1")
    members = [net.connect(name) for name in ("n2", "n2", "n2", "n3", "n1")]
    for member in members:
        member.sub("work", "crew")
    net.run(TRAVEL)
    for number in range(500):
        publisher.pub("work", b"%d" % number)
    net.run(TRAVEL)

    taken = [member.take() for member in members]
    assert sorted(int(payload) for each in taken for payload in each) == list(range(500))
    assert all(70 < len(each) < 130 for each in taken)


@pytest.mark.req("PRO-DLV-002", "PRO-DLV-003")
def test_no_echo_queue_publisher_falls_back_to_remote_members(net: ClusterNet) -> None:
    """If a no-echo publisher is the only local member of a queue group, a remote member gets the message."""
    publisher, far = net.connect("n1"), net.connect("n2")
    publisher.send(wire.connect(b'{"verbose":false,"echo":false}'))
    publisher.sub("work", "crew")
    far.sub("work", "crew")
    net.run(TRAVEL)

    publisher.pub("work", b"job")
    net.run(TRAVEL)

    assert (publisher.take(), far.take()) == ([], [b"job"])


@pytest.mark.req("PRO-DLV-008", "PRO-DLV-009")
def test_requests_are_answered_across_servers(net: ClusterNet) -> None:
    """A request reaches a responder on another server, or gets a no-responders status at once if there is none."""
    asker, responder = net.connect("n1"), net.connect("n3")
    assert not answers(asker, "help")

    sid = responder.sub("help")
    net.run(TRAVEL)
    inbox = asker.ask("help", b"please")
    net.run(TRAVEL)
    responder.pub(responder.messages[0].reply.decode(), b"yes")
    net.run(TRAVEL)
    answer = asker.answer(inbox)
    assert answer is not None
    assert answer.payload == b"yes"

    responder.unsub(sid)
    net.run(TRAVEL)
    assert not answers(asker, "help")


def test_inbox_interest_reaches_peers_before_the_request(net: ClusterNet) -> None:
    """Interest is sent ahead of the message that needs it, so a SUB and a PUB in one read get their remote reply."""
    asker, responder = net.connect("n1"), net.connect("n2")
    responder.sub("echo")
    net.run(TRAVEL)
    asker.send(wire.sub(b"fresh", b"77") + wire.pub(b"echo", b"1", b"fresh"))
    net.run(TRAVEL)

    responder.pub(responder.messages[0].reply.decode(), b"2")
    net.run(TRAVEL)

    assert asker.take() == [b"2"]


@pytest.mark.req("PRO-DLV-004")
def test_auto_unsubscribe_counts_routed_messages(net: ClusterNet) -> None:
    """A subscription limited to two messages ends after two from any server, and its interest is withdrawn."""
    publisher, subscriber = net.connect("n1"), net.connect("n2")
    sid = subscriber.sub("news")
    subscriber.unsub(sid, after=2)
    net.run(TRAVEL)

    for number in range(3):
        publisher.pub("news", b"%d" % number)
    net.run(TRAVEL)

    assert subscriber.take() == [b"0", b"1"]
    assert not answers(publisher, "news")


def test_sub_and_unsub_in_one_read_send_no_interest_update(net: ClusterNet) -> None:
    """A subscription that starts and ends within one read is never announced to other servers."""
    subscriber, publisher = net.connect("n2"), net.connect("n1")
    net.sent.clear()
    subscriber.send(wire.sub(b"blink", b"9") + wire.unsub(b"9"))
    net.run(TRAVEL)

    assert not [message for _, _, message in net.sent if isinstance(message, InterestUpdate)]
    assert not answers(publisher, "blink")


def test_the_interest_of_a_closed_connection_ends_everywhere(net: ClusterNet) -> None:
    """When a client disconnects, its interest is removed on all servers."""
    subscriber, publisher = net.connect("n2"), net.connect("n1")
    subscriber.sub("here")
    net.run(TRAVEL)
    assert answers(publisher, "here")

    subscriber.leave()
    net.run(TRAVEL)
    assert not answers(publisher, "here")


# -- losses -------------------------------------------------------------------------------------------------------


def test_lost_interest_update_is_repaired_after_a_heartbeat(net: ClusterNet) -> None:
    """If an interest update is lost, all servers know the interest within two heartbeats."""
    subscriber, publisher = net.connect("n2"), net.connect("n1")
    net.loses = lambda _source, _target, message: isinstance(message, InterestUpdate)
    subscriber.sub("lost")
    net.run(TRAVEL)
    assert not answers(publisher, "lost")

    net.loses = lambda _source, _target, _message: False
    net.run(2 * SECOND)
    publisher.pub("lost", b"found")
    net.run(TRAVEL)
    assert subscriber.take() == [b"found"]


def test_gap_in_updates_triggers_an_interest_snapshot(net: ClusterNet) -> None:
    """The first update after a lost one repairs the gap, without waiting for a heartbeat."""
    subscriber, publisher = net.connect("n2"), net.connect("n1")
    net.loses = lambda _source, _target, message: isinstance(message, InterestUpdate)
    subscriber.sub("first")
    net.run(TRAVEL)
    net.loses = lambda _source, _target, _message: False
    net.sent.clear()
    subscriber.sub("second")
    net.run(TRAVEL)

    kinds = {type(message) for _, _, message in net.sent}
    assert {InterestRequest, InterestSnapshot} <= kinds
    for subject in ("first", "second"):
        publisher.pub(subject, subject.encode())
    net.run(TRAVEL)
    assert subscriber.take() == [b"first", b"second"]


def test_lost_snapshot_requests_and_snapshots_are_retried(net: ClusterNet) -> None:
    """Interest converges even if snapshot requests and snapshots are lost repeatedly."""
    subscriber, publisher = net.connect("n2"), net.connect("n1")
    lost: list[PeerMessage] = []

    def loses(_source: str, _target: str, message: PeerMessage) -> bool:
        often = sum(type(each) is type(message) for each in lost)
        gone = isinstance(message, InterestUpdate | InterestRequest | InterestSnapshot) and often < 4
        if gone:
            lost.append(message)
        return gone

    net.loses = loses
    subscriber.sub("patience")
    net.run(15 * SECOND)

    assert {InterestRequest, InterestSnapshot} <= {type(message) for message in lost}
    publisher.pub("patience", b"!")
    net.run(TRAVEL)
    assert subscriber.take() == [b"!"]


def test_silent_servers_interest_expires_and_returns_after_healing(net: ClusterNet) -> None:
    """Requests to a partitioned server get no responders, and reach it again after the partition heals."""
    subscriber, publisher = net.connect("n3"), net.connect("n1")
    subscriber.sub("remote")
    net.run(TRAVEL)
    net.isolate("n3")
    assert answers(publisher, "remote")

    net.run(SILENCE_MAX + 2 * SECOND)
    assert not answers(publisher, "remote")

    net.heal()
    net.run(3 * SECOND)
    assert answers(publisher, "remote")


def test_interest_from_before_a_restart_is_dropped(net: ClusterNet) -> None:
    """The old subscriptions of a server that is killed and restarted at once no longer count as interest."""
    subscriber, publisher = net.connect("n2"), net.connect("n1")
    subscriber.sub("before")
    net.run(TRAVEL)
    net.restart("n2")
    again = net.connect("n2")
    again.sub("after")
    net.run(2 * SECOND)

    assert not answers(publisher, "before")
    publisher.pub("after", b"!")
    net.run(TRAVEL)
    assert again.take() == [b"!"]


# -- one server's bookkeeping -------------------------------------------------------------------------------------


class Two:
    """The interest state of the servers ``a`` and ``b``, with the test delivering the messages between them."""

    def __init__(self) -> None:
        self.accounts = {name: Account(GLOBAL) for name in "ab"}
        self.out: dict[str, list[SendPeer]] = {"a": [], "b": []}
        self.a = self.begin("a", "b", birth=1)
        self.b = self.begin("b", "a", birth=2)

    def begin(self, me: str, other: str, birth: int) -> ClusterInterest:
        accounts = {GLOBAL: self.accounts[me]}
        return ClusterInterest(ServerId(me), birth, [ServerId(other)], accounts, self.out[me], EPOCH)

    def take(self, who: str) -> list[PeerMessage]:
        """Return and clear the messages that a server has sent."""
        messages = [sent.message for sent in self.out[who]]
        self.out[who].clear()
        return messages

    def told(self) -> PeerMessage:
        """Return the update that ``a`` sends now."""
        self.a.send_changes_and_heartbeat(EPOCH)
        (message,) = self.take("a")
        return message

    def hear(self, *messages: PeerMessage) -> list[PeerMessage]:
        """Give messages to ``b`` and return its own."""
        for message in messages:
            assert isinstance(message, InterestUpdate | InterestHeartbeat | InterestRequest | InterestSnapshot)
            self.b.receive(message, EPOCH)
        return self.take("b")

    def snapshot(self) -> PeerMessage:
        self.a.receive(InterestRequest(ServerId("b")), EPOCH)
        return self.take("a")[-1]

    def known(self) -> list[bytes]:
        """Return the sorted subjects that ``b`` has recorded as the interest of ``a``."""
        return sorted(each.subject for each in self.accounts["b"].subscriptions() if each.peer == "a")


def test_stale_and_duplicate_updates_are_ignored() -> None:
    """Updates and snapshots that are outdated or already known are ignored."""
    two = Two()
    early = two.snapshot()
    two.hear(early)
    subscription = Subscription(b"x", sink=lambda *_: True)
    two.accounts["a"].subscribe(subscription)
    begun = two.told()
    two.accounts["a"].unsubscribe(subscription)
    ended = two.told()

    assert two.hear(begun, ended, begun, early) == []
    assert two.known() == []


def test_out_of_order_updates_converge_through_one_snapshot() -> None:
    """Updates that overtake another cause one snapshot request, and the snapshot gives the correct state."""
    two = Two()
    two.hear(two.snapshot())
    two.accounts["a"].subscribe(Subscription(b"x", sink=lambda *_: True))
    first = two.told()
    two.accounts["a"].subscribe(Subscription(b"y", sink=lambda *_: True))
    second = two.told()
    two.accounts["a"].subscribe(Subscription(b"z", sink=lambda *_: True))
    third = two.told()

    asked = two.hear(second, third)
    assert [type(message) for message in asked] == [InterestRequest]
    two.hear(two.snapshot(), first)
    assert two.known() == [b"x", b"y", b"z"]


def test_restarted_server_replaces_its_interest_even_with_a_lower_id() -> None:
    """A restarted server's interest replaces its old interest, even if its ``birth`` number is lower."""
    two = Two()
    two.accounts["a"].subscribe(Subscription(b"old", sink=lambda *_: True))
    two.hear(two.snapshot())
    assert two.known() == [b"old"]

    two.accounts["a"] = Account(GLOBAL)
    two.accounts["a"].subscribe(Subscription(b"new", sink=lambda *_: True))
    two.a = two.begin("a", "b", birth=0)
    beacon = InterestHeartbeat(ServerId("a"), 0, 0)
    assert [type(message) for message in two.hear(beacon)] == [InterestRequest]
    two.hear(two.snapshot())
    assert two.known() == [b"new"]


@pytest.mark.req("PRO-ACC-001")
def test_remote_interest_follows_account_addition_and_removal() -> None:
    """Another server's interest in an account applies from when the account is added here until it is removed."""
    two = Two()
    two.hear(two.snapshot())
    begin, end = Account("X"), Account("X")
    two.a.on_account_added(begin)
    begin.subscribe(Subscription(b"x", sink=lambda *_: True))
    two.hear(two.told())
    two.b.on_account_added(end)
    assert [each.subject for each in end.subscriptions()] == [b"x"]
    two.a.on_account_removed(begin)
    two.hear(two.told())
    two.b.on_account_removed(end)
    assert end.subscriptions() == []


def test_interest_messages_from_non_members_are_ignored() -> None:
    """Messages from a server outside the cluster have no effect and get no response."""
    two = Two()

    assert two.hear(InterestRequest(ServerId("c")), InterestHeartbeat(ServerId("c"), 1, 7)) == []


def test_resubscribe_right_after_a_snapshot_is_propagated() -> None:
    """Interest that ends before a snapshot and starts again after it is known on the other server."""
    two = Two()
    again, account = Subscription(b"x"), two.accounts["a"]
    account.subscribe(again)
    two.hear(two.told())
    account.unsubscribe(again)
    two.a.receive(InterestRequest(ServerId("b")), EPOCH)
    account.subscribe(Subscription(b"x"))
    two.a.send_changes_and_heartbeat(EPOCH)
    two.hear(*two.take("a"))
    assert two.known() == [b"x"]
