"""Stream rules that concern consumers, time, and bursts of publishes."""

import pytest

from refjs.core.types.time_text import format_time
from refjs.core.types.units import SECOND
from tests.core.jetstream.asker import Asker


@pytest.mark.req("STR-UPD-012")
def test_new_consumer_limits_apply_only_to_new_consumers() -> None:
    """An existing consumer keeps its inherited value, and a new consumer gets the new default."""
    asker = Asker()
    asker.ask("STREAM.CREATE.S", name="S", consumer_limits={"max_ack_pending": 10})
    assert asker.consume("old")["config"]["max_ack_pending"] == 10
    asker.ask("STREAM.UPDATE.S", name="S", consumer_limits={"max_ack_pending": 20})
    assert asker.ask("CONSUMER.INFO.S.old")["config"]["max_ack_pending"] == 10
    assert asker.consume("new")["config"]["max_ack_pending"] == 20


@pytest.mark.req("STR-RET-009", "CON-SRC-004")
def test_mirror_and_source_do_not_block_a_work_queue_consumer() -> None:
    """A mirror and a source can read a work queue in addition to its one consumer."""
    asker = Asker()
    asker.ask("STREAM.CREATE.S", name="S", retention="workqueue")
    asker.ask("STREAM.CREATE.M", name="M", mirror={"name": "S"})
    asker.ask("STREAM.CREATE.C", name="C", sources=[{"name": "S"}])
    asker.server.advance(SECOND)
    assert asker.ask("CONSUMER.NAMES.S")["total"] == 2
    assert "error" not in asker.consume("worker")
    assert asker.consume("second")["error"]["err_code"] == 10099


@pytest.mark.req("STR-RET-009", "ERR-10026")
def test_mirrors_do_not_count_towards_max_consumers() -> None:
    """Mirrors use no consumer slot, and a stream that has reached ``max_consumers`` can still be mirrored."""
    asker = Asker()
    asker.ask("STREAM.CREATE.S", name="S", max_consumers=2)
    for name in ("M", "N"):
        asker.ask(f"STREAM.CREATE.{name}", name=name, mirror={"name": "S"})
    asker.server.advance(SECOND)
    assert "error" not in asker.consume("one")
    assert "error" not in asker.consume("two")
    assert asker.consume("three")["error"]["err_code"] == 10026
    asker.ask("STREAM.CREATE.O", name="O", mirror={"name": "S"})
    asker.server.advance(SECOND)
    assert "error" not in asker.ask("STREAM.INFO.O")["mirror"]


@pytest.mark.req("STR-MGET-006")
def test_get_by_start_time_returns_the_first_message_from_then_on() -> None:
    """The first message stored at or after the time is returned. A time after the last message finds nothing."""
    asker = Asker()
    asker.ask("STREAM.CREATE.S", name="S")
    times = []
    for _ in range(3):
        asker.server.advance(SECOND)
        times.append(asker.server.now)
        asker.publish("S")
    for time, seq in ((times[0] - 1, 1), (times[1], 2), (times[1] + 1, 3)):
        assert asker.ask("STREAM.MSG.GET.S", start_time=format_time(time))["message"]["seq"] == seq
    late = asker.ask("STREAM.MSG.GET.S", start_time=format_time(times[2] + 1))
    assert late["error"]["err_code"] == 10037


@pytest.mark.req("STR-PRG-010", "CON-PRG-001")
def test_purge_advances_consumers_past_the_purged_messages() -> None:
    """A consumer of a purged stream has no pending messages, and continues with the next message."""
    asker = Asker()
    asker.ask("STREAM.CREATE.S", name="S")
    for _ in range(3):
        asker.publish("S")
    assert asker.consume("C")["num_pending"] == 3
    asker.ask("STREAM.PURGE.S")
    info = asker.ask("CONSUMER.INFO.S.C")
    assert (info["num_pending"], info["delivered"]["stream_seq"]) == (0, 3)


@pytest.mark.req("STR-TTL-006")
def test_a_time_to_live_survives_a_restart() -> None:
    """The message expires at its original deadline, because a restart does not reset the TTL."""
    asker = Asker()
    asker.ask("STREAM.CREATE.S", name="S", allow_msg_ttl=True)
    asker.publish("S", b"NATS/1.0\r\nNats-TTL: 5\r\n\r\n")
    asker.server.advance(3 * SECOND)
    asker.server.restart()
    asker.client = asker.connect()
    assert asker.ask("STREAM.INFO.S")["state"]["messages"] == 1
    asker.server.advance(2 * SECOND)
    assert asker.ask("STREAM.INFO.S")["state"]["messages"] == 0


@pytest.mark.req("STR-TTL-007")
def test_enabling_ttls_on_a_mirror_applies_to_stored_messages() -> None:
    """A mirror that enables TTLs later removes expired messages, and keeps those with the TTL ``never``."""
    asker = Asker()
    asker.ask("STREAM.CREATE.S", name="S", subjects=["s.*"], allow_msg_ttl=True)
    asker.ask("STREAM.CREATE.M", name="M", mirror={"name": "S"})
    for subject, ttl in (("s.a", b"1"), ("s.b", b"5"), ("s.c", b"never"), ("s.d", b"never")):
        asker.publish(subject, b"NATS/1.0\r\nNats-TTL: %b\r\n\r\n" % ttl)
    asker.server.advance(2 * SECOND)
    asker.ask("STREAM.MSG.DELETE.M", seq=4)
    assert asker.ask("STREAM.INFO.M")["state"]["messages"] == 3
    updated = asker.ask("STREAM.UPDATE.M", name="M", mirror={"name": "S"}, allow_msg_ttl=True, max_age=4 * SECOND)
    assert (updated["state"]["messages"], updated["state"]["first_seq"]) == (2, 2)
    asker.server.advance(4 * SECOND)
    assert asker.ask("STREAM.INFO.M")["state"]["first_seq"] == 3


@pytest.mark.req("STR-PUB-010")
def test_burst_of_publishes_is_stored_without_loss() -> None:
    """A stream has no input queue that could overflow, because each message is stored in the turn that reads it."""
    asker = Asker()
    asker.ask("STREAM.CREATE.S", name="S", storage="memory")
    asker.client.send(b"PUB S 1\r\nx\r\n" * 100_001)
    assert asker.ask("STREAM.INFO.S")["state"]["messages"] == 100_001


@pytest.mark.req("STR-MIR-009")
def test_mirror_copies_a_large_stream_incrementally() -> None:
    """Other clients wait for a few hundred messages to be copied, not for the whole stream."""
    asker = Asker()
    asker.ask("STREAM.CREATE.S", name="S", storage="memory")
    asker.client.send(b"PUB S 1\r\nx\r\n" * 5_000)
    asker.server.finishes_work = False
    asker.ask("STREAM.CREATE.M", name="M", storage="memory", mirror={"name": "S"})
    assert asker.ask("STREAM.INFO.M")["state"]["messages"] < 2_000
    asker.server.advance(SECOND)
    assert asker.ask("STREAM.INFO.M")["state"]["messages"] == 5_000
