"""A new stream or replica starts quickly, although its servers learn of it at different times."""

import json
from functools import partial

import pytest

from refjs.core.cluster.groups.early_messages import GROUPS_MAX, EarlyVotes
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.routes.messages import GroupMessage, PeerMessage
from refjs.core.raft.config import RaftRules
from refjs.core.raft.messages import RequestVote, VoteReply
from refjs.core.types.units import MILLISECOND, SECOND, ServerId
from tests.support.cluster_net import cluster


def held_back(late: str, reported: list[PeerMessage], _source: str, target: str, message: PeerMessage) -> bool:
    """Intercept the meta group's messages to the server ``late``, and collect them in ``reported``."""
    if target != late or not isinstance(message, GroupMessage) or message.group != META:
        return False
    reported.append(message)
    return True


@pytest.mark.req("CLU-PUB-004")
def test_vote_request_before_the_assignment_is_answered_on_arrival() -> None:
    """A server that gets a vote request before it knows of the stream votes as soon as it learns of the stream.

    Without this, one creation in four took seconds on real servers.
    """
    net = cluster(rules=RaftRules(guard_empty_votes=True))
    client, late = net.connect(net.leader()), net.followers()[0]
    for number in range(6):
        reported: list[PeerMessage] = []
        net.loses = partial(held_back, late, reported)
        config = {"name": f"S{number}", "subjects": [f"s.{number}"], "num_replicas": 3}
        inbox = client.ask(f"$JS.API.STREAM.CREATE.S{number}", json.dumps(config).encode())
        net.run(20 * MILLISECOND)
        net.loses = lambda _source, _target, _message: False
        for message in reported:
            net.deliver(late, message)
        net.run(20 * MILLISECOND)
        answer = client.answer(inbox)
        assert answer is not None
        assert json.loads(answer.payload)["cluster"]["leader"]


def asked(source: str, term: int = 1) -> RequestVote:
    return RequestVote(ServerId(source), ServerId("c"), term, 0, 0, pre=True, transfer=False)


def test_only_each_servers_latest_early_vote_request_is_kept() -> None:
    """Each server's newest vote request is returned once, and other messages are not kept."""
    early_votes = EarlyVotes()
    early_votes.buffer_vote_request("g", asked("a"))
    early_votes.buffer_vote_request("g", asked("b"))
    early_votes.buffer_vote_request("g", asked("a", term=2))
    early_votes.buffer_vote_request("g", VoteReply(ServerId("b"), ServerId("c"), 1, granted=True, pre=True, empty=True))
    assert [(each.source, each.term) for each in early_votes.pop_vote_requests("g")] == [("a", 2), ("b", 1)]
    assert early_votes.pop_vote_requests("g") == []


def test_early_votes_of_the_oldest_group_are_evicted_at_the_limit() -> None:
    """Requests are kept for at most ``GROUPS_MAX`` groups, and the oldest group is evicted first."""
    early_votes = EarlyVotes()
    for number in range(GROUPS_MAX + 1):
        early_votes.buffer_vote_request(f"g{number}", asked("a"))
    assert early_votes.pop_vote_requests("g0") == []
    assert len(early_votes.pop_vote_requests("g1")) == 1


@pytest.mark.req("CLU-REC-002")
def test_a_server_that_missed_the_creation_of_a_stream_helps_to_elect_its_next_leader() -> None:
    """The server applies its old metadata and the creation together, and still knows that it never had the stream."""
    net = cluster(rules=RaftRules(guard_empty_votes=True))
    client, absent = net.connect(net.leader()), net.followers()[0]
    client.api("STREAM.CREATE.OLD", {"name": "OLD", "num_replicas": 3})
    net.stop(absent)
    client.api("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
    assert client.store("S", b"x")["seq"] == 1
    net.stop(net.leader("/S-"))
    net.start(absent)
    net.run(40 * SECOND)
    assert net.connect(absent).store("S", b"y")["seq"] == 2


def test_probe_before_the_assignment_starts_the_catch_up_on_arrival() -> None:
    """A new replica that is probed before it knows of the scale-up does not wait for the leader's next heartbeat."""
    net = cluster()
    client = net.connect(net.leader())
    for number in range(6):
        config = {"name": f"S{number}", "subjects": [f"s.{number}"]}
        created = client.ask(f"$JS.API.STREAM.CREATE.S{number}", json.dumps(config).encode())
        net.run(150 * MILLISECOND)
        answer = client.answer(created)
        assert answer is not None
        busy = (net.leader(), json.loads(answer.payload)["cluster"]["leader"])
        late, reported = next(each for each in net.followers() if each not in busy), list[PeerMessage]()
        net.loses = partial(held_back, late, reported)
        client.ask(f"$JS.API.STREAM.UPDATE.S{number}", json.dumps({**config, "num_replicas": 3}).encode())
        net.run(20 * MILLISECOND)
        net.loses = lambda _source, _target, _message: False
        for message in reported:
            net.deliver(late, message)
        net.run(50 * MILLISECOND)
        asked_for_info = client.ask(f"$JS.API.STREAM.INFO.S{number}", b"")
        net.run(10 * MILLISECOND)
        info = client.answer(asked_for_info)
        assert info is not None
        assert [each.get("lag", 0) for each in json.loads(info.payload)["cluster"]["replicas"]] == [0, 0]
