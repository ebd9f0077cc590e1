"""Sequences and times at the limits of their integer types."""

from typing import Final

import pytest

from refjs.core.engine.options import FlowLimits
from refjs.core.jetstream.backups.backup_reader import BackupReader
from refjs.core.jetstream.consumers.reply_subjects import parse_ack_subject
from refjs.core.storage import archive, s2
from refjs.core.stream.sequence_limits import COPIED_TOO_FAR, LAST_COPIED, LAST_START
from refjs.core.types.config import StreamConfig
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import SECOND
from tests.core.jetstream.asker import Asker
from tests.core.jetstream.scripted_origin import Origin

FAR: Final = 2**64 - 1
INT64: Final = 2**63 - 1


@pytest.mark.req("STR-CFG-022")
def test_first_seq_above_the_supported_maximum_is_rejected() -> None:
    """The first sequence must leave room for all future messages."""
    asker = Asker()
    refused = asker.ask("STREAM.CREATE.S", name="S", first_seq=FAR)["error"]
    assert refused["err_code"] == 10052
    assert refused["description"] == f"a first sequence above {LAST_START} is not supported by refjs"
    asker.ask("STREAM.CREATE.S", name="S", first_seq=LAST_START)
    assert [asker.publish("S")["seq"] for _ in range(2)] == [LAST_START, LAST_START + 1]


@pytest.mark.req("STR-PRG-005")
def test_purge_above_the_maximum_sequence_is_rejected() -> None:
    """A purge up to an excessively high sequence is rejected and removes nothing."""
    asker = Asker()
    asker.ask("STREAM.CREATE.S", name="S")
    asker.publish("S")
    refused = asker.ask("STREAM.PURGE.S", seq=FAR)["error"]
    assert refused["description"] == f"a first sequence above {LAST_START} is not supported by refjs"
    assert asker.ask("STREAM.INFO.S")["state"]["messages"] == 1
    assert asker.ask("STREAM.PURGE.S", seq=LAST_START)["purged"] == 1
    assert asker.publish("S")["seq"] == LAST_START


@pytest.mark.req("STR-MGET-001", "STR-TTL-002", "STR-SCH-006")
def test_extreme_times_and_ttls_do_not_overflow() -> None:
    """The years 9999 and 1600 compare correctly with stored messages, and a TTL of about 300 years is rejected."""
    asker = Asker()
    asker.ask("STREAM.CREATE.S", name="S", subjects=["s", "t"], allow_msg_ttl=True, allow_msg_schedules=True)
    asker.publish("s")
    assert asker.ask("STREAM.MSG.GET.S", start_time="9999-12-31T23:59:59Z")["error"]["err_code"] == 10037
    assert asker.ask("STREAM.MSG.GET.S", start_time="1600-01-01T00:00:00Z")["message"]["seq"] == 1
    assert asker.publish("s", b"NATS/1.0\r\nNats-TTL: 9223372037\r\n\r\n")["error"]["err_code"] == 10165
    assert asker.publish("s", b"NATS/1.0\r\nNats-TTL: 9223372036\r\n\r\n")["seq"] == 2
    past = b"NATS/1.0\r\nNats-Schedule: @at 1600-01-01T00:00:00Z\r\nNats-Schedule-Target: t\r\n\r\n"
    assert asker.publish("s", past)["seq"] == 3
    asker.server.advance(SECOND)
    assert asker.ask("STREAM.MSG.GET.S", last_by_subj="t")["message"]["seq"] == 4


@pytest.mark.req("CON-PAU-001")
def test_pause_remaining_is_capped_at_int64() -> None:
    """``pause_remaining`` never exceeds a signed 64-bit integer."""
    asker = Asker()
    asker.ask("STREAM.CREATE.S", name="S")
    asker.consume("c")
    assert asker.ask("CONSUMER.PAUSE.S.c", pause_until="9999-12-31T23:59:59Z")["pause_remaining"] == INT64
    assert asker.ask("CONSUMER.INFO.S.c")["pause_remaining"] == INT64


@pytest.mark.req("STR-SRC-002", "STR-MIR-013", "STR-CFG-023", "STR-CFG-024")
@pytest.mark.parametrize(
    ("config", "code"),
    [
        ({"sources": [{"name": "O", "filter_subject": "a b"}]}, 10145),
        ({"mirror": {"name": "O", "filter_subject": "a\tb"}}, 10049),
        ({"sources": [{"name": "O", "subject_transforms": [{"src": "a b", "dest": ""}]}]}, 10145),
        ({"mirror": {"name": "O", "subject_transforms": [{"src": "a b", "dest": ""}]}}, 10151),
        ({"mirror": {"name": "O", "external": {"api": "a b", "deliver": ""}}}, 10052),
        ({"mirror": {"name": "O", "external": {"api": "a", "deliver": "a b"}}}, 10024),
        ({"sources": [{"name": "O", "consumer": {"name": "c", "deliver_subject": "a b"}}]}, 10215),
        ({"subject_transform": {"src": "a b", "dest": "c"}}, 10155),
        ({"republish": {"src": "S", "dest": "a b"}}, 10052),
    ],
)
def test_configured_subject_with_whitespace_is_rejected(config: dict[str, object], code: int) -> None:
    """Whitespace is invalid in every subject of a stream configuration."""
    asker = Asker()
    asker.ask("STREAM.CREATE.O", name="O")
    assert asker.ask("STREAM.CREATE.S", name="S", **config)["error"]["err_code"] == code


@pytest.mark.req("STR-MIR-004")
def test_mirror_rejects_a_sequence_above_the_maximum() -> None:
    """A mirror copies the highest supported sequence, and reports an error for a higher one."""
    origin = Origin()
    (request,) = origin.wait()
    origin.answer(request)
    origin.deliver_message(LAST_COPIED, 1)
    origin.deliver_message(FAR, 2)
    assert origin.stored() == [LAST_COPIED]
    error = origin.api("STREAM.INFO.M", {})["mirror"]["error"]
    assert error["description"] == f"a sequence above {LAST_COPIED} is not supported by refjs"


@pytest.mark.req("STR-MIR-004")
def test_delivery_with_numbers_over_64_bits_is_rejected() -> None:
    """A remote origin cannot put a sequence or a timestamp of more than 64 bits into a stream."""
    assert parse_ack_subject(b"$JS.ACK.O.C.1.%d.1.%d.0" % (FAR, INT64)) is not None
    assert parse_ack_subject(b"$JS.ACK.O.C.1.%d.1.1.0" % (FAR + 1)) is None
    assert parse_ack_subject(b"$JS.ACK.O.C.1.1.1.%d.0" % (INT64 + 1)) is None


@pytest.mark.req("STR-MIR-004", "CON-DLV-002")
@pytest.mark.parametrize("form", [b"$JS.ACK.%b", b"$JS.ACK._.szMpdrwD.%b", b"$JS.ACK.hub.szMpdrwD.%b.more.tokens"])
def test_v1_and_v2_ack_subjects_parse_to_the_same_values(form: bytes) -> None:
    """An origin's delivery has the same values with and without the domain and the account."""
    found = parse_ack_subject(form % b"O.C.1.2.3.4.5")
    assert found is not None
    assert (found.seq, found.consumer_seq, found.ts, found.pending) == (2, 3, 4, 5)
    assert parse_ack_subject(form % b"O.C.1.2") is None


@pytest.mark.req("STR-RST-002")
def test_backup_with_a_sequence_above_the_maximum_is_rejected() -> None:
    """A backup is rejected as corrupt if its state or one of its messages has too high a sequence."""
    near, far = b'{"last_seq":%d}' % LAST_COPIED, b'{"last_seq":%d}' % FAR
    faults = []
    for state, seq in ((near, LAST_COPIED), (far, 1), (near, FAR)):
        reader = BackupReader(StreamConfig(), DEFAULT)
        records = archive.encode_record(b"state.json", 0, 0, 0, state) + archive.encode_record(b"a", 0, seq, 0, b"x")
        reader.add_chunk(
            s2.MARK + s2.encode_uncompressed_frame(archive.MAGIC + records + archive.END), FlowLimits().held_bytes
        )
        reader.take_entries(0)
        faults.append(reader.fault)
    assert faults == ["", COPIED_TOO_FAR, COPIED_TOO_FAR]
