"""The binary encoding of group entries and metadata entries."""

import pytest

from refjs.core.replica.entries import DeleteConsumer, GroupCodec, GroupEntry, ReleaseForConsumer, RemoveUnneeded
from refjs.core.replica.metadata_entries import (
    AssignStream,
    MetadataCodec,
    RemoveStream,
    Upload,
    read_assignments,
    write_assignments,
)
from refjs.core.storage.codec import CorruptData
from refjs.core.stream.entries import MessageLost, Purge, PurgeRange, TrimPerSubject, TrimRange
from refjs.core.types.rule_set import RULES_11

FIELDS = ("name", "subject", "seq", "keep", "timestamp", "start", "end", "limit")
"""The fields of the removal entries, listed here because a compiled class does not expose its fields."""


def test_trailing_bytes_after_an_entry_are_rejected() -> None:
    """No writer produces bytes after an entry, so the decoder rejects them as corrupt."""
    groups, meta = GroupCodec(), MetadataCodec()
    consumer_gone, stream_gone = groups.encode(DeleteConsumer("C")), meta.encode(RemoveStream("$G", "S"))
    groups.decode(consumer_gone)
    meta.decode(stream_gone)
    with pytest.raises(CorruptData, match="left over"):
        groups.decode(consumer_gone + b"\x00")
    with pytest.raises(CorruptData, match="left over"):
        meta.decode(stream_gone + b"\x00")


@pytest.mark.parametrize("upload", [None, Upload(b"reply", "subject", "{}")])
def test_metadata_snapshot_keeps_the_term_of_a_streams_membership(upload: Upload | None) -> None:
    """A server that rejoins a stream must ignore leaders of earlier terms, however the stream was created."""
    settled = AssignStream("A", "S", b"{}", "A/S-1", ["n1"], b"", 0, upload=upload).with_move_completed(7)
    assert [each.term for each in read_assignments(write_assignments([settled]))] == [7]


@pytest.mark.parametrize(
    ("entry", "stored"),
    [
        (Purge(b"s", 7, 2, 5), "0103017307020a"),
        (PurgeRange(b"s", 3, 7, 5), "010a017307000a03"),
        (MessageLost(7, 5), "0107070a"),
        (MessageLost(7, 5, rules=RULES_11), "0114070a"),
        (TrimRange(3, 8, 5), "010b070a03"),
        (TrimPerSubject(3, 8, 2, 5), "010c070a0203"),
        (DeleteConsumer("C"), "030143"),
        (ReleaseForConsumer("C", 3, 7), "0b01430703"),
        (RemoveUnneeded(3, 7), "0c0703"),
    ],
)
def test_removal_entries_keep_their_stored_format(entry: GroupEntry, stored: str) -> None:
    """Each entry has the bytes that version 0.2.0 wrote for it, and decoding restores every field."""
    assert GroupCodec().encode(entry).hex() == stored
    read = GroupCodec().decode(bytes.fromhex(stored))
    assert type(read) is type(entry)
    assert [getattr(read, name, None) for name in FIELDS] == [getattr(entry, name, None) for name in FIELDS]
