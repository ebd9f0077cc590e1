"""A consumer on a server: extreme numbers from clients, start positions, and the detection of new subscribers."""

import json

import pytest

from refjs.core.types.time_text import format_time
from refjs.core.types.units import SECOND
from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.compiled_core import needs_interpreted_core
from tests.support.call_counts import count_calls

CONNECT = b'CONNECT {"verbose":false}\r\n'
INT64_MAX = (1 << 63) - 1
_IDLE_MAX = 30
"""The maximum number of function calls that an idle consumer may add to a publish."""
ACK = b"$JS.ACK.S.%b.1.%b.%b.1700000000000000000.0"


def ask(client: VirtualClient, subject: str, value: object) -> str:
    """Send an API request and return everything that the client received."""
    body = json.dumps(value).encode()
    client.send(b"SUB in 9\r\nPUB $JS.API.%b in %d\r\n%b\r\nUNSUB 9\r\n" % (subject.encode(), len(body), body))
    return client.receive().decode()


def consumer(client: VirtualClient, name: str, **config: object) -> str:
    """Create the consumer ``name`` of stream ``S``, or update it; return the answer."""
    whole = {"durable_name": name, "ack_policy": "explicit", **config}
    return ask(client, f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": whole})


def fetch(client: VirtualClient) -> None:
    """Get the one message from consumer ``C``."""
    client.send(b"SUB box 8\r\nPUB $JS.API.CONSUMER.MSG.NEXT.S.C box 0\r\n\r\n")
    assert client.receive().startswith(b"MSG s 8 $JS.ACK.S.C.1.1.1.")


@pytest.fixture(name="server")
def _server() -> VirtualServer:
    return VirtualServer()


@pytest.fixture(name="client")
def _client(server: VirtualServer) -> VirtualClient:
    """A client of a server with the stream ``S``, which holds one message."""
    client = server.connect()
    client.send(CONNECT)
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    client.send(b"PUB s 1\r\nx\r\n")
    client.receive()
    return client


@pytest.mark.req("CON-ACK-001", "CON-DLV-001")
@pytest.mark.parametrize("consumer_seq", [b"77", b"18446744073709551616", b"9" * 200])
def test_ack_is_accepted_with_any_consumer_sequence(client: VirtualClient, consumer_seq: bytes) -> None:
    """The stream sequence identifies the acked message, and the consumer sequence may be any number."""
    consumer(client, "C")
    fetch(client)
    client.send(b"PUB %b 0\r\n\r\n" % (ACK % (b"C", b"1", consumer_seq)))
    assert '"num_ack_pending":0' in ask(client, "CONSUMER.INFO.S.C", {})


@pytest.mark.req("CON-ACK-001")
@pytest.mark.parametrize("seq", [b"2", b"18446744073709551616", b"9" * 200, b"-1", b"x"])
def test_ack_of_an_undelivered_sequence_is_ignored(client: VirtualClient, seq: bytes) -> None:
    """An ack that names no delivered stream sequence leaves the message pending."""
    consumer(client, "C")
    fetch(client)
    client.send(b"PUB %b 0\r\n\r\n" % (ACK % (b"C", seq, b"1")))
    assert '"num_ack_pending":1' in ask(client, "CONSUMER.INFO.S.C", {})


@pytest.mark.req("CON-CFG-007", "CON-ACK-005")
def test_maximum_ack_wait_and_nak_delay_do_not_overflow(server: VirtualServer, client: VirtualClient) -> None:
    """The replica still has a digest if the ack wait or the nak delay is the largest 64-bit number."""
    consumer(client, "C", ack_wait=INT64_MAX)
    fetch(client)
    assert server.broker.jetstream is not None
    replica = server.broker.jetstream.streams["$G"].hosts["S"].replica
    waiting = replica.digest()
    delay = b'-NAK {"delay":%d}' % INT64_MAX
    client.send(b"PUB %b %d\r\n%b\r\n" % (ACK % (b"C", b"1", b"1"), len(delay), delay))
    assert waiting == replica.digest(), "both deadlines are the last there is"
    assert '"num_ack_pending":1' in ask(client, "CONSUMER.INFO.S.C", {})


@pytest.mark.req("CON-ACK-005")
@pytest.mark.parametrize(("consumer_seq", "counts"), [(b"1", False), (b"2", True)])
@pytest.mark.parametrize("policy", ["all", "explicit"])
def test_nak_at_or_below_the_ack_floor_is_ignored(
    client: VirtualClient,
    policy: str,
    consumer_seq: bytes,
    counts: bool,  # noqa: FBT001
) -> None:
    """A nak with a consumer sequence at or below the ack floor causes no redelivery and no advisory."""
    consumer(client, "C", ack_policy=policy)
    fetch(client)
    client.send(b"SUB $JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED.> 7\r\nPUB s 1\r\ny\r\n")
    client.send(b"PUB $JS.API.CONSUMER.MSG.NEXT.S.C box 1\r\n2\r\n")
    client.send(b"PUB %b 0\r\n\r\n" % (ACK % (b"C", b"1", b"1")))
    client.receive()
    client.send(b"PUB %b 4\r\n-NAK\r\n" % (ACK % (b"C", b"2", consumer_seq)))
    heard = client.receive()
    assert (b"MSG_NAKED" in heard, b"$JS.ACK.S.C.2.2.3." in heard) == (counts, counts)


@pytest.mark.req("CON-CFG-014")
@pytest.mark.parametrize("frequency", ["9223372036854775808", "-9223372036854775809", "9" * 5_000 + "%"])
def test_a_sampling_frequency_beyond_64_bits_is_refused(client: VirtualClient, frequency: str) -> None:
    """A numeric sampling frequency that does not fit in 64 bits is reported as out of range."""
    number = frequency.removesuffix("%")
    assert f'parsing \\"{number}\\": value out of range' in consumer(client, "C", sample_freq=frequency)


@pytest.mark.req("CON-PSH-002")
def test_push_begins_with_interest_in_the_new_deliver_subject(client: VirtualClient) -> None:
    """After an update of the deliver subject, a subscriber of the new subject receives the stored messages."""
    consumer(client, "C", deliver_subject="one")
    consumer(client, "C", deliver_subject="two")
    client.send(b"SUB two 7\r\n")
    assert client.receive().startswith(b"MSG s 7 $JS.ACK.S.C.1.1.1.")


@pytest.mark.req("CON-PSH-002")
def test_consumers_may_share_a_deliver_subject(client: VirtualClient) -> None:
    """Consumers that share a deliver subject all start when it has a subscriber, even after one is deleted."""
    for name in ("A", "B", "C"):
        consumer(client, name, deliver_subject="one")
    ask(client, "CONSUMER.DELETE.S.C", {})
    client.send(b"SUB one 7\r\n")
    received = client.receive()
    assert received.count(b"MSG s 7 $JS.ACK.S.A.1.1.1.") == 1
    assert received.count(b"MSG s 7 $JS.ACK.S.B.1.1.1.") == 1
    assert b"$JS.ACK.S.C." not in received


@pytest.mark.req("CON-POS-005")
def test_start_time_with_several_filters_skips_no_message(server: VirtualServer, client: VirtualClient) -> None:
    """A filter without a match before the start time does not cause matches of the other filters to be skipped."""
    ask(client, "STREAM.UPDATE.S", {"name": "S", "subjects": ["s", "t"]})
    server.advance(SECOND)
    start = format_time(server.now)
    for subject in (b"s", b"s", b"t"):
        client.send(b"PUB %b 0\r\n\r\n" % subject)
    client.receive()
    answer = consumer(client, "C", deliver_policy="by_start_time", opt_start_time=start, filter_subjects=["s", "t"])
    assert '"num_pending":3' in answer


@pytest.mark.req("CON-POS-005", "CON-POS-006")
@pytest.mark.parametrize(
    ("policy", "kept", "stored", "places"),
    [
        ("by_start_time", -1, b"abcda", (0, 1, 2, 3)),
        ("by_start_time", -1, b"abcd", (0, 1, 2, 0)),
        ("by_start_time", 1, b"abcabcab", (6, 5, 5, 5)),
        ("last_per_subject", 1, b"abcabca", (4, 4, 4, 4)),
        ("last_per_subject", 2, b"abcabca", (6, 4, 5, 6)),
    ],
)
def test_filtered_consumer_reports_start_position_like_nats_server(
    server: VirtualServer, client: VirtualClient, policy: str, kept: int, stored: bytes, places: tuple[int, ...]
) -> None:
    """A new filtered consumer reports the same delivered stream sequence as in nats-server."""
    ask(client, "STREAM.CREATE.U", {"name": "U", "subjects": ["u.*"], "max_msgs_per_subject": kept})
    start = {"opt_start_time": format_time(server.now)} if policy == "by_start_time" else {}
    server.advance(SECOND)
    for subject in stored:
        client.send(b"PUB u.%c 0\r\n\r\n" % subject)
    client.receive()
    for name, position in zip("abcd", places, strict=True):
        config = {"name": name, "deliver_policy": policy, "filter_subject": f"u.{name}", **start}
        answer = ask(client, f"CONSUMER.CREATE.U.{name}", {"stream_name": "U", "config": config})
        assert f'"delivered":{{"consumer_seq":0,"stream_seq":{position}}}' in answer, name


@pytest.mark.req("CON-POS-006")
def test_last_per_subject_message_skips_an_ineligible_overflow_pull(client: VirtualClient) -> None:
    """A request whose ``min_pending`` is not reached does not take the message away from the next request."""
    groups = {"priority_policy": "overflow", "priority_groups": ["g"]}
    consumer(client, "C", deliver_policy="last_per_subject", filter_subjects=["s"], **groups)
    for sid, wish in ((b"7", b',"min_pending":9'), (b"8", b"")):
        body = b'{"batch":1,"group":"g"%b}' % wish
        client.send(b"SUB box%b %b\r\n" % (sid, sid))
        client.send(b"PUB $JS.API.CONSUMER.MSG.NEXT.S.C box%b %d\r\n%b\r\n" % (sid, len(body), body))
    assert client.receive().startswith(b"MSG s 8 $JS.ACK.S.C.1.1.1.")


@pytest.mark.req("CON-PRG-008")
def test_purge_unblocks_a_pull_waiting_on_max_ack_pending(client: VirtualClient) -> None:
    """If pending acks block the next message, it is delivered as soon as a purge removes them."""
    consumer(client, "C", max_ack_pending=1)
    client.send(b"PUB s 1\r\ny\r\n")
    fetch(client)
    client.send(b"PUB $JS.API.CONSUMER.MSG.NEXT.S.C box 0\r\n\r\n")
    assert client.receive() == b""
    assert "MSG s 8 $JS.ACK.S.C.1.2.2." in ask(client, "STREAM.PURGE.S", {"seq": 2})


@pytest.mark.req("CON-ACK-012", "CON-PUL-007")
def test_no_wait_pull_is_not_blocked_by_a_message_at_max_deliver(server: VirtualServer, client: VirtualClient) -> None:
    """A message that has reached ``max_deliver`` does not block later messages, even for a ``no_wait`` request."""
    consumer(client, "C", max_ack_pending=1, max_deliver=2, ack_wait=SECOND)
    client.send(b"PUB s 1\r\ny\r\nSUB box 8\r\nPUB $JS.API.CONSUMER.MSG.NEXT.S.C box 1\r\n2\r\n")
    server.advance(3 * SECOND)
    assert client.receive().count(b"MSG s 8 ") == 2
    body = b'{"batch":1,"no_wait":true}'
    client.send(b"PUB $JS.API.CONSUMER.MSG.NEXT.S.C box %d\r\n%b\r\n" % (len(body), body))
    assert client.receive().startswith(b"MSG s 8 $JS.ACK.S.C.1.2.3.")


@needs_interpreted_core
def test_idle_pull_consumer_adds_little_work_to_a_publish(client: VirtualClient) -> None:
    """A publish makes a pull consumer look for messages only if a pull request is waiting."""
    alone = count_calls(lambda: client.send(b"PUB s 1\r\nx\r\n"))
    consumer(client, "C")
    client.send(b"PUB s 1\r\nx\r\n")
    idle = count_calls(lambda: client.send(b"PUB s 1\r\nx\r\n"))

    assert idle - alone < _IDLE_MAX
