"""A segment file is deleted once it is unused, and was also unused at the two newest checkpoints."""

from dataclasses import dataclass, field

from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from refjs.core.storage.body_store import SEGMENT_SHIFT
from refjs.core.storage.codec import Reader, Writer
from refjs.core.storage.segment_names import SegmentNames
from refjs.core.storage.segment_usage import SegmentUsage

HEADER = 40


@dataclass
class File:
    """The model of one file: the records that are still in use."""

    pieces: list[int] = field(default_factory=list)
    size: int = 0
    is_kept: bool = False
    empty_states: int = 0
    """The number of consecutive checkpoints that were written while the file was unused."""


class SegmentUsageMachine(RuleBasedStateMachine):
    """The usage counts of the files match a list of records for each file."""

    def __init__(self) -> None:
        super().__init__()
        self.usage = SegmentUsage()
        self.files: dict[int, File] = {}
        self.gone: list[int] = []
        self.newest, self.written = 1, HEADER

    def unused(self) -> list[int]:
        """Return the older files that are unused."""
        return [n for n, file in self.files.items() if file.size and not file.pieces and not file.is_kept]

    @rule(sizes=st.lists(st.integers(1, 100), min_size=1, max_size=3))
    def put(self, sizes: list[int]) -> None:
        """Add records to the newest file."""
        for size in sizes:
            self.usage.add_used_bytes((self.newest << SEGMENT_SHIFT) | self.written, size)
            self.files.setdefault(self.newest, File()).pieces.append(size)
            self.written += size

    @precondition(lambda self: any(file.pieces for file in self.files.values()))
    @rule(choice=st.integers(0, 50), rest=st.booleans())
    def release(self, choice: int, rest: bool) -> None:  # noqa: FBT001 - Hypothesis gives it by name
        """Release one record, or all records of its file but one."""
        held = [number for number, file in self.files.items() for _ in file.pieces]
        number = held[choice % len(held)]
        pieces = self.files[number].pieces
        for _ in range(len(pieces) - 1 if rest else 1):
            self.usage.release_used_bytes(number << SEGMENT_SHIFT, pieces.pop(0))

    @rule()
    def release_unknown(self) -> None:
        """Release a record of a file that does not exist, which has no effect."""
        self.usage.release_used_bytes((self.newest + 5) << SEGMENT_SHIFT, 3)

    @rule()
    def release_all(self) -> None:
        """Release all records."""
        self.usage.mark_all_unused()
        for file in self.files.values():
            file.pieces.clear()

    @precondition(lambda self: self.files)
    @rule(choice=st.integers(0, 50))
    def damage(self, choice: int) -> None:
        """Mark a file as damaged, so that it is never deleted."""
        number = [*self.files][choice % len(self.files)]
        self.usage.mark_damaged(number)
        self.files[number].is_kept = True

    @rule()
    def begin_another(self) -> None:
        """Write a checkpoint, which starts a new file."""
        self.usage.complete_segment_and_find_dead(self.newest, self.written)
        self.files.setdefault(self.newest, File()).size = self.written
        unused = self.unused()
        for number, file in [*self.files.items()]:
            file.empty_states = file.empty_states + 1 if number in unused else 0
            if file.empty_states > 1:
                self.gone.append(number)
                del self.files[number]
        self.newest, self.written = self.newest + 1, HEADER

    @rule(back=st.integers(0, 3))
    def bury(self, back: int) -> None:
        """Drop unused files at once, because their contents have moved elsewhere."""
        self.usage.mark_unused_for_deletion(self.newest - back)
        for number in self.unused():
            if number != self.newest - back:
                self.gone.append(number)
                del self.files[number]

    @rule(among=st.none() | st.lists(st.integers(1, 9)))
    def remove(self, among: list[int] | None) -> None:
        """Take all or some of the deletable files. No file is returned twice."""
        assert self.usage.take_segments_to_delete(among) == [n for n in self.gone if among is None or n in among]
        self.gone = [number for number in self.gone if among is not None and number not in among]

    @rule()
    def start_again(self) -> None:
        """Reload the usage from its saved form, which omits the files that were already deletable."""
        writer = Writer()
        self.usage.encode_into(writer)
        self.usage = SegmentUsage()
        self.usage.add_used_bytes(99 << SEGMENT_SHIFT, 1)
        self.usage.decode_from(Reader(writer.to_bytes()))
        self.gone = []

    @invariant()
    def agree(self) -> None:
        """The usage and the model agree on which files exist, are deletable, are in use or are worth compacting."""
        usage, files = self.usage, self.files
        assert [number for number in range(self.newest + 9) if number in usage] == sorted(files)
        assert usage.live_segments() == [(n, file.size) for n, file in files.items() if file.size and file.pieces]
        assert (usage.segments_to_delete(), usage.has_segments_to_delete()) == (self.gone, bool(self.gone))
        sparse = [
            n for n, file in files.items() if file.pieces and not file.is_kept and 2 * sum(file.pieces) < file.size
        ]
        assert usage.next_segment_to_compact() == (sparse[0] if sparse else 0)


TestFiles = SegmentUsageMachine.TestCase


def test_a_segment_that_is_marked_for_deletion_keeps_its_number() -> None:
    """A checkpoint can list a segment whose file is gone. Its deletion must not hit a new file with the same number."""
    usage = SegmentUsage()
    usage.set_final_size(1, 100)
    usage.mark_unused_for_deletion(kept=0)
    assert usage.segments_to_delete() == [1]
    assert SegmentNames("d").allocate_number(usage) == 2
