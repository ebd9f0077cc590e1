"""A stream behaves like the list of messages in ``refjs.reference.stream``."""

from dataclasses import replace
from itertools import chain

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule, run_state_machine_as_test

from refjs import reference
from refjs.core.replica.entries import GroupCodec
from refjs.core.replica.stream_bodies import StreamBodies
from refjs.core.storage.codec import Reader, Writer, digest
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.segments import Segments
from refjs.core.stream import paging
from refjs.core.stream.entries import Configure, DeleteMessage, Expire, Publish, Purge, PurgeRange, Skipped, StreamEntry
from refjs.core.stream.incremental import MissingSeqs
from refjs.core.stream.search import count_matching, find_next_message, last_matching_message
from refjs.core.stream.snapshot import read_stream, write_stream
from refjs.core.stream.stream import Stream
from refjs.core.types.plain import encode_config
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.steps import finish
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.models.reference_bridge import (
    Reply,
    stream_fingerprint,
    to_core_config,
    to_publish_entry,
    to_reference_reply,
)
from refjs.reference import StreamConfig
from tests.core.stream.stream_offers import MSG_IDS, PATTERNS, offers, rules
from tests.support.stream_copies import copy_stream

CREATED = 1_000 * SECOND


def digest_of(stream: Stream) -> bytes:
    """Return the digest of the state of ``stream``."""
    writer = Writer()
    write_stream(writer, stream)
    return digest(writer.to_bytes())


def shelved(stream: Stream) -> Stream:
    """Return a copy of ``stream`` with its messages on a disk."""
    segments = Segments(MemoryDisk(), "S")
    segments.open()
    segments.roll_segment(b"")
    writer = Writer()
    write_stream(writer, stream)
    return read_stream(Reader(writer.to_bytes()), stream.profile, StreamBodies(segments))


class StreamMachine(RuleBasedStateMachine):
    """Any entries in any order have the same effect on the model, the stream, and a twin that receives them as bytes.

    The twin keeps its messages on disk some of the time.
    """

    def __init__(self) -> None:
        super().__init__()
        self.now = CREATED
        self.model = reference.Stream(StreamConfig())
        self.stream = Stream(to_core_config(StreamConfig()), CREATED, DEFAULT)
        self.twin = self.stream
        self.digests: dict[tuple[object, ...], bytes] = {}
        self.read: dict[int, bytes] = {}
        self.last_accepted = 0

    @initialize(drawn=rules, first_seq=st.sampled_from([0, 0, 1, 7]))
    def create(self, drawn: StreamConfig, first_seq: int) -> None:
        """Begin with some configuration."""
        self.model = reference.Stream(replace(drawn, first_seq=first_seq))
        self.stream = Stream(to_core_config(self.model.config), CREATED, DEFAULT)
        self.twin = shelved(self.stream)

    # -- entries ------------------------------------------------------------------------------------------------

    def apply(self, entry: StreamEntry, *, wanted: bool = True) -> Reply:
        """Apply ``entry`` to the stream and, from its bytes, to the twin. Return the reply, which both must give."""
        codec = GroupCodec()
        data = codec.encode(entry)
        copy = codec.decode(data)
        assert codec.encode(copy) == data
        if isinstance(entry, Publish):
            assert isinstance(copy, Publish)
            outcome = self.stream.publish(entry, wanted=wanted)
            finish(self.stream.roll_up())
            verdict = to_reference_reply(outcome)
            assert to_reference_reply(self.twin.publish(copy, wanted=wanted)) == verdict
            if isinstance(outcome, Skipped) and outcome.purge is not None:
                self.apply(outcome.purge)  # The leader proposes this entry next.
        else:
            assert isinstance(copy, Expire | Purge | PurgeRange | DeleteMessage | Configure)
            verdict = to_reference_reply(self.stream.apply(entry))
            assert to_reference_reply(self.twin.apply(copy)) == verdict
        return verdict

    @rule(keep=st.integers(0, 3))
    def spill_to_disk(self, keep: int) -> None:
        """Write messages of the twin to disk, which must have no visible effect."""
        paging.spill_to_disk(self.twin.store, keep)

    @rule(data=st.data(), wanted=st.sampled_from([True, True, True, False]))
    def publish(self, data: st.DataObject, *, wanted: bool) -> None:
        """Publish a message, after a dry run that must not change the state."""
        offer = data.draw(offers(self.model, self.now))
        before = digest_of(self.stream)
        foreseen = self.stream.check(to_publish_entry(offer))
        assert digest_of(self.stream) == before
        verdict = self.apply(to_publish_entry(offer), wanted=wanted)
        assert verdict == self.model.publish(offer, has_interest=wanted), offer
        if verdict == reference.PubAck(offer.seq):
            self.last_accepted = self.now
        assert foreseen is None or to_reference_reply(foreseen) == verdict or not wanted

    @rule(passing=st.sampled_from([1, 1 * MILLISECOND, 500 * MILLISECOND, SECOND, 2 * SECOND, 7 * SECOND]))
    def let_time_pass(self, passing: int) -> None:
        """Advance the clock and expire messages."""
        self.now += passing
        assert self.apply(Expire(self.now)) == self.model.expire(self.now)

    @rule(passing=st.sampled_from([1, 999 * MILLISECOND, SECOND]))
    def let_time_pass_unnoticed(self, passing: int) -> None:
        """Advance the clock without expiring messages."""
        self.now += passing

    @rule()
    def wait_for_the_deadline(self) -> None:
        """Advance to the next expiry, and check that nothing expires a nanosecond earlier."""
        deadline = self.model.next_deadline()
        if deadline is not None and deadline > self.now:
            assert self.apply(Expire(deadline - 1)) == self.model.expire(deadline - 1) == 0
            self.now = deadline
            verdict = self.apply(Expire(self.now))
            assert verdict == self.model.expire(self.now)
            assert verdict != 0

    @rule(subject=st.sampled_from(PATTERNS), seq=st.integers(0, 4), keep=st.integers(1, 3), by=st.integers(0, 2))
    def purge(self, subject: str, seq: int, keep: int, by: int) -> None:
        """Purge everything, below a sequence near or after the stored ones, or all but the newest messages."""
        wanted = (0, 0) if by == 0 else (max(self.model.first_seq + seq - 1, 0), 0) if by == 1 else (0, keep)
        verdict = self.apply(Purge(subject.encode(), *wanted))
        assert verdict == self.model.purge(subject, *wanted)

    @rule(subject=st.sampled_from(["", *PATTERNS]), start=st.integers(1, 6), size=st.integers(0, 6))
    def purge_a_part(self, subject: str, start: int, size: int) -> None:
        """Purge what matches between two sequences."""
        first = max(self.model.first_seq, 1) + start - 2 or 1
        part = [each for each in self.model.matching(subject or ">") if first <= each.seq < first + size]
        verdict = self.apply(PurgeRange(subject.encode(), first, first + size, 0))
        assert verdict == (self.model.purge("none") or self.model.remove(part))

    @rule(beyond=st.integers(1, 3))
    def purge_beyond(self, beyond: int) -> None:
        """Purge up to a sequence that has not been assigned yet."""
        seq = self.model.last_seq + beyond
        assert self.apply(Purge(b"", seq, 0)) == self.model.purge("", seq, 0)

    @rule(choice=st.integers(0, 20))
    def delete(self, choice: int) -> None:
        """Delete a message, or try to delete one that is not there."""
        seqs = [*range(self.model.first_seq, self.model.last_seq + 1), 0, self.model.last_seq + 1]
        seq = seqs[choice % len(seqs)]
        assert self.apply(DeleteMessage(seq)) == (self.model.delete(seq) or 1)

    @rule(drawn=rules, sealed=st.sampled_from([False] * 9 + [True]))
    def configure(self, drawn: StreamConfig, *, sealed: bool) -> None:
        """Update the configuration, keeping the fields that an update may not change (STR-UPD-003)."""
        old = self.model.config
        given = replace(
            drawn,
            storage=old.storage,
            first_seq=old.first_seq,
            allow_msg_ttl=old.allow_msg_ttl or drawn.allow_msg_ttl,
            sealed=old.sealed or sealed,
        )
        config = to_core_config(given)
        verdict = self.apply(Configure(encode_config(config), self.now))
        assert verdict == self.model.update(given, self.now)

    @rule(which=st.booleans())
    def restore(self, *, which: bool) -> None:
        """Replace the stream or the twin with a copy that was restored from a snapshot."""
        if which:
            self.stream = copy_stream(self.stream)
        else:
            self.twin = shelved(self.stream)

    # -- what holds after every step ------------------------------------------------------------------------------

    @invariant()
    def stream_holds_what_the_model_holds(self) -> None:
        """Messages, sequences, bytes and deadlines are the model's (P2, P9, P11)."""
        model, store = self.model, self.stream.store
        found = [(m.seq, m.subject.decode(), m.ts, m.body, m.header_size) for m in store.messages()]
        assert found == [
            (m.seq, m.subject, m.timestamp, m.header_block() + m.payload, len(m.header_block())) for m in model.messages
        ]
        state = self.stream.state()
        assert (state.first_seq, state.last_seq) == (model.first_seq, model.last_seq)
        assert (state.messages, state.bytes) == (len(model.messages), model.total_bytes())
        held = {message.seq for message in model.messages}
        deleted = [seq for seq in range(model.first_seq, model.last_seq + 1) if seq not in held] if held else []
        assert ([*chain.from_iterable(MissingSeqs(store).iter_batches())], state.num_deleted) == (deleted, len(deleted))
        assert state.num_subjects == len({message.subject for message in model.messages})
        assert self.stream.next_deadline() == model.next_deadline()

    @invariant()
    def subjects_are_found(self) -> None:
        """Every way to look messages up agrees with a search through the list (P11)."""
        model, store = self.model, self.stream.store
        for pattern in PATTERNS[1:]:
            name, found = pattern.encode(), model.matching(pattern)
            counts = {m.subject.encode(): len(model.matching(m.subject)) for m in found}
            assert self.stream.subject_counts(name) == counts
            newest = last_matching_message(store, name)
            assert (0 if newest is None else newest.seq) == model.last_seq_on(pattern)
            for seq in range(model.first_seq, model.last_seq + 2):
                following = finish(find_next_message(store, [name], seq))
                expected = [m.seq for m in found if m.seq >= seq]
                assert (following.seq if following else 0) == (expected[0] if expected else 0)
                assert finish(count_matching(store, [name], seq)) == len(expected)

    @invariant()
    def duplicates_are_known(self) -> None:
        """Every ID in the window is known at its sequence, and no other (P6)."""
        for msg_id in MSG_IDS:
            assert self.stream.window.find(msg_id.encode(), self.now) == self.model.find_duplicate(msg_id, self.now)

    @invariant()
    def sequences_stand_for_one_message(self) -> None:
        """A sequence that has been read returns the same message or none (P2)."""
        for message in self.stream.store.messages():
            assert self.read.setdefault(message.seq, message.body) == message.body

    @invariant()
    def digest_stands_for_the_state(self) -> None:
        """The twin has the same digest. Equal states have equal digests, and different states have different ones."""
        found = digest_of(self.stream)
        assert digest_of(self.twin) == found
        key = (*stream_fingerprint(self.model), self.last_accepted, self.stream.timestamp)
        assert self.digests.setdefault(key, found) == found
        assert len(set(self.digests.values())) == len(self.digests)

    @invariant()
    def invariants_hold(self) -> None:
        """The stream's own invariants hold (P8)."""
        self.stream.check_invariants()
        self.twin.check_invariants()


@pytest.mark.req(
    "STR-SEQ-001", "STR-SEQ-002", "STR-SEQ-003", "STR-DUP-001", "STR-DUP-002", "STR-DUP-003", "STR-DUP-006",
    "STR-EXP-001", "STR-EXP-002", "STR-EXP-003", "STR-EXP-004", "STR-EXP-005", "STR-EXP-006", "STR-PUB-007",
    "STR-LIM-001", "STR-LIM-002", "STR-LIM-003", "STR-LIM-004", "STR-LIM-005", "STR-LIM-006", "STR-LIM-007",
    "STR-LIM-008", "STR-LIM-009", "STR-LIM-010", "STR-LIM-011", "STR-TTL-004", "STR-TTL-005", "STR-ROL-001",
    "STR-ROL-002", "STR-PRG-002", "STR-PRG-003", "STR-PRG-004", "STR-PRG-005", "STR-PRG-006", "STR-PRG-007",
    "STR-PRG-008", "STR-MDEL-002", "STR-MDEL-003", "STR-MDEL-004", "STR-MDEL-006", "STR-UPD-007", "STR-INF-007",
    "STR-CFG-011",
)  # fmt: skip
@pytest.mark.long
def test_stream_matches_the_reference_model() -> None:
    """After any entries, the stream and its copies have the same replies and messages as the model."""
    run_state_machine_as_test(StreamMachine, settings=settings(stateful_step_count=40, report_multiple_bugs=False))
