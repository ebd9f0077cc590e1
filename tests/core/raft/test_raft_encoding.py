"""Raft's messages on the wire."""

from contextlib import suppress

from hypothesis import given
from hypothesis import strategies as st

from refjs.core.raft.encoding import decode, decode_entry, decode_members, decode_snapshot, encode, encode_members
from refjs.core.raft.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRejected,
    Entry,
    EntryKind,
    InstallSnapshot,
    Members,
    Message,
    RequestVote,
    Snapshot,
    SnapshotHeld,
    TimeoutNow,
    VoteReply,
)
from refjs.core.storage.codec import CorruptData
from refjs.core.types.units import ServerId

numbers = st.integers(0, 2**64 - 1)
names = st.text(max_size=8).map(ServerId)
peers = st.lists(names, max_size=4).map(tuple)
groups = st.builds(Members, peers, peers)
entries = st.builds(Entry, numbers, numbers, st.sampled_from(EntryKind), st.binary(max_size=20))
snapshots = st.builds(Snapshot, numbers, numbers, groups, st.binary(max_size=20))
messages = st.one_of(
    st.builds(AppendEntries, names, names, numbers, numbers, numbers, numbers, st.lists(entries, max_size=4)),
    st.builds(AppendAccepted, names, names, numbers, numbers, fenced=st.booleans()),
    st.builds(AppendRejected, names, names, numbers, numbers, numbers, numbers),
    st.builds(RequestVote, names, names, numbers, numbers, numbers, st.booleans(), st.booleans()),
    st.builds(VoteReply, names, names, numbers, st.booleans(), st.booleans(), st.booleans()),
    st.builds(InstallSnapshot, names, names, numbers, snapshots, numbers, numbers),
    st.builds(SnapshotHeld, names, names, numbers, numbers, numbers),
    st.builds(TimeoutNow, names, names, numbers),
)


@given(messages)
def test_raft_message_round_trips(message: Message) -> None:
    """An encoded message is decoded to an equal message."""
    assert decode(encode(message)) == message


@given(messages, st.data())
def test_truncated_message_is_refused(message: Message, data: st.DataObject) -> None:
    """No proper prefix of an encoded message can be decoded."""
    encoded = encode(message)
    try:
        decode(encoded[: data.draw(st.integers(0, len(encoded) - 1))])
    except CorruptData:
        return
    raise AssertionError("a message that was cut was decoded")


@given(st.binary(max_size=60))
def test_arbitrary_bytes_are_refused_or_canonical(data: bytes) -> None:
    """Bytes are refused with ``CorruptData``, or are exactly those of the message they decode to."""
    for read in (decode_entry, decode_members, decode_snapshot):
        with suppress(CorruptData):
            read(data)
    try:
        message = decode(data)
    except CorruptData:
        return
    assert encode(message) == data


@given(groups)
def test_member_list_round_trips(members: Members) -> None:
    """A list of members is decoded as it was encoded."""
    assert decode_members(encode_members(members)) == members
