"""A file of a log goes when nothing of it is in use, and was not when the two newest states were written."""

from __future__ import annotations

from dataclasses import dataclass, field

from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from refjs.storage.body_store import SEGMENT_SHIFT
from refjs.storage.codec import Reader, Writer
from refjs.storage.segment_names import SegmentNames
from refjs.storage.segment_usage import SegmentUsage

HEADER = 40


@dataclass
class File:
    """What is in use of one file, piece by piece."""

    pieces: list[int] = field(default_factory=list)
    size: int = 0
    is_kept: bool = False
    empty_states: int = 0
    """How many states in a row were written while nothing of it was in use."""


class FilesAreInUse(RuleBasedStateMachine):
    """The counts of files are those of a list of pieces for each."""

    def __init__(self) -> None:
        super().__init__()
        self.usage = SegmentUsage()
        self.files: dict[int, File] = {}
        self.gone: list[int] = []
        self.newest, self.written = 1, HEADER

    def unused(self) -> list[int]:
        """Return the older files of which nothing is in use."""
        return [n for n, file in self.files.items() if file.size and not file.pieces and not file.is_kept]

    @rule(sizes=st.lists(st.integers(1, 100), min_size=1, max_size=3))
    def put(self, sizes: list[int]) -> None:
        """Put pieces into the newest file."""
        for size in sizes:
            self.usage.claim((self.newest << SEGMENT_SHIFT) | self.written, size)
            self.files.setdefault(self.newest, File()).pieces.append(size)
            self.written += size

    @precondition(lambda self: any(file.pieces for file in self.files.values()))
    @rule(choice=st.integers(0, 50), rest=st.booleans())
    def release(self, choice: int, rest: bool) -> None:  # noqa: FBT001 - Hypothesis gives it by name
        """Let go of one piece, or of all pieces of its file but one."""
        held = [number for number, file in self.files.items() for _ in file.pieces]
        number = held[choice % len(held)]
        pieces = self.files[number].pieces
        for _ in range(len(pieces) - 1 if rest else 1):
            self.usage.release(number << SEGMENT_SHIFT, pieces.pop(0))

    @rule()
    def release_unknown(self) -> None:
        """What was in a file that is gone is released in vain."""
        self.usage.release((self.newest + 5) << SEGMENT_SHIFT, 3)

    @rule()
    def release_all(self) -> None:
        """Let go of everything."""
        self.usage.release_all()
        for file in self.files.values():
            file.pieces.clear()

    @precondition(lambda self: self.files)
    @rule(choice=st.integers(0, 50))
    def damage(self, choice: int) -> None:
        """Find a file damaged: it stays for ever."""
        number = [*self.files][choice % len(self.files)]
        self.usage.keep(number)
        self.files[number].is_kept = True

    @rule()
    def begin_another(self) -> None:
        """Write a state, and begin another file with it."""
        self.usage.close(self.newest, self.written)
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
        """Let files go at once, for what was in them stands somewhere else now."""
        self.usage.drop_unused(self.newest - back)
        for number in self.unused():
            if number != self.newest - back:
                self.gone.append(number)
                del self.files[number]

    @rule(among=st.none() | st.lists(st.integers(1, 9)))
    def remove(self, among: list[int] | None) -> None:
        """Take the files that can go, all or some: none is told twice."""
        assert self.usage.take_dead(among) == [n for n in self.gone if among is None or n in among]
        self.gone = [number for number in self.gone if among is not None and number not in among]

    @rule()
    def start_again(self) -> None:
        """Go on from what was written; files that could go then are unknown."""
        writer = Writer()
        self.usage.write(writer)
        self.usage = SegmentUsage()
        self.usage.claim(99 << SEGMENT_SHIFT, 1)
        self.usage.read(Reader(writer.done()))
        self.gone = []

    @invariant()
    def agree(self) -> None:
        """Both know the same files, of which the same can go, is in use, or is worth being emptied."""
        usage, files = self.usage, self.files
        assert [number for number in range(self.newest + 9) if number in usage] == sorted(files)
        assert usage.in_use() == [(n, file.size) for n, file in files.items() if file.size and file.pieces]
        assert (usage.dead(), usage.has_dead()) == (self.gone, bool(self.gone))
        sparse = [
            n for n, file in files.items() if file.pieces and not file.is_kept and 2 * sum(file.pieces) < file.size
        ]
        assert usage.sparse() == (sparse[0] if sparse else 0)


TestFiles = FilesAreInUse.TestCase


def test_a_segment_that_is_marked_for_deletion_keeps_its_number() -> None:
    """A checkpoint can list a segment whose file is gone. Its deletion must not hit a new file with the same number."""
    usage = SegmentUsage()
    usage.complete(1, 100)
    usage.drop_unused(kept=0)
    assert usage.dead() == [1]
    assert SegmentNames("d").allocate(usage) == 2
