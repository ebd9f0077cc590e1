"""Capturing a run does not change it, and records every message and the progress of the logs."""

from typing import Final

import pytest

from refjs.core.cluster.routes.messages import GroupMessage, InterestHeartbeat
from refjs.core.raft.messages import AppendEntries, Entry, EntryKind, Message, RequestVote, VoteReply
from refjs.core.types.units import ServerId
from sim.faults import BadWeather, Kill
from sim.histories.records import Observed
from sim.pictures.figures import holdings, logs
from sim.plans.plan import Plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from sim.world.message_text import label_client_data, label_peer_message, label_raft_message

N1: Final = ServerId("n1")
N2: Final = ServerId("n2")


@pytest.mark.parametrize("name", ["raft_group", "leader_crash"])
def test_capture_does_not_change_the_history(name: str) -> None:
    """The history is byte-identical with and without capture, and only the captured run has a capture."""
    plan = Plan(heal_ms=13_000, end_ms=20_000, faults=(Kill(12_000, 500),))
    plain, filmed = run(SCENARIOS[name], 3, plan), run(SCENARIOS[name], 3, plan, capture=True)

    assert plain.history.fingerprint() == filmed.history.fingerprint()
    assert plain.history.capture is None
    capture = filmed.history.capture
    assert capture is not None
    servers = {"n1", "n2", "n3"}
    assert {message.source for message in capture.messages} >= {*servers, "p1"}
    assert {position.server for position in capture.positions} == servers
    assert all(reached.applied <= reached.commit <= reached.last for reached in capture.positions)


def test_capture_records_message_counts_per_server() -> None:
    """For each stream, the capture records how many messages every server held, and when."""
    plan = Plan(heal_ms=13_000, end_ms=20_000)
    outcome = run(SCENARIOS["leader_crash"], 3, plan, capture=True)
    capture = outcome.history.capture
    assert capture is not None
    held = {one.server: one.messages for one in capture.holdings if one.stream == "ORDERS"}

    assert held == {seen.server: len(seen.messages) for seen in outcome.history.of(Observed)}
    assert holdings(outcome.history, "ORDERS").axes[0].get_title(loc="left") == "messages of ORDERS on each server"
    assert len(logs(outcome.history).axes[0].lines) == 2 * len(held)


def test_capture_records_lost_and_duplicated_packets() -> None:
    """On links that drop half of the messages and duplicate some, each message arrives zero, one or two times."""
    plan = Plan(heal_ms=29_000, end_ms=30_000, faults=(BadWeather(0, 29_000, 500_000, 300_000),))
    capture = run(SCENARIOS["raft_group"], 1, plan, capture=True).history.capture

    assert capture is not None
    assert {len(message.arrivals) for message in capture.messages} == {0, 1, 2}
    assert all(when > message.sent for message in capture.messages for when in message.arrivals)


@pytest.mark.parametrize(
    ("message", "kind", "says"),
    [
        (
            AppendEntries(N1, N2, 3, 7, 2, 6, [Entry(8, 3, EntryKind.NORMAL, b"\x01Nats-Msg-Id: p1-5\r\n\r\n")]),
            "entries",
            "term 3, entries 8 to 8 (p1-5), committed 6",
        ),
        (AppendEntries(N1, N2, 3, 7, 2, 6, []), "heartbeat", "no entries after 7"),
        (RequestVote(N1, N2, 3, 7, 2, pre=False, transfer=False), "vote", "vote request, last entry 7"),
        (VoteReply(N1, N2, 3, granted=False, pre=True, empty=False), "vote", "no (pre-vote)"),
    ],
)
def test_raft_messages_have_a_kind_and_a_description(message: Message, kind: str, says: str) -> None:
    """A Raft message has a kind, and a description of what it carries."""
    assert label_raft_message(message).kind == kind
    assert says in label_raft_message(message).text
    assert label_peer_message(GroupMessage("g", message)).text == f"g: {label_raft_message(message).text}"


@pytest.mark.parametrize(
    ("data", "kind"),
    [
        (b"HPUB orders.new _INBOX.p1.2 31 35\r\nNATS/1.0\r\n", "publish"),
        (b"PUB $JS.API.STREAM.INFO.S _INBOX.a.1 0\r\n\r\n", "request"),
        (b"PUB $JS.ACK.S.w.1.1.1.1.1 _INBOX.a.1 4\r\n+ACK\r\n", "ack"),
        (b"MSG s 2 $JS.ACK.S.w.1.1.1.1.1 0\r\n\r\n", "delivery"),
        (b"MSG _INBOX.a.1 1 0\r\n\r\n", "answer"),
        (b"+OK\r\n", "session"),
    ],
)
def test_client_traffic_is_classified_and_shown_on_one_line(data: bytes, kind: str) -> None:
    """Traffic between clients and servers is shown verbatim, on one line."""
    assert label_client_data(data).kind == kind
    assert "\n" not in label_client_data(data).text


def test_gossip_message_is_shown_by_name_only() -> None:
    """Messages that servers use to learn about each other are shown by name, without their contents."""
    assert label_peer_message(InterestHeartbeat(N1, 1, 2)).text == "interest heartbeat"
