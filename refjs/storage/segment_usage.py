"""How much of each older segment is still in use, and when one can go."""

from __future__ import annotations

from typing import Final, final

from refjs.storage.body_store import SEGMENT_SHIFT
from refjs.storage.codec import Reader, Writer

_SPARSE: Final = 2
"""A segment of which less than one part in so many is in use is worth being emptied."""
_WASTED: Final = 4
"""Unused bytes are worth work of their own where they are one part in so many of those in use."""
_UNKNOWN: Final = 1 << 60


@final
class _Use:
    __slots__ = ("is_kept", "size", "used", "was_dead")

    def __init__(self) -> None:
        self.size = 0
        """Of the whole file; 0 while it is written to."""
        self.used = 0
        self.is_kept = False
        """Whether it is damaged: nothing that cannot be read is ever deleted."""
        self.was_dead = False
        """Whether nothing of it was in use already when the preface before the newest was written."""

    def is_dead(self) -> bool:
        return self.size > 0 and self.used == 0 and not self.is_kept

    def is_sparse(self) -> bool:
        return 0 < self.used * _SPARSE < self.size and not self.is_kept


@final
class SegmentUsage:
    """Counts by segment; a segment goes when neither of the two newest prefaces needs it."""

    def __init__(self) -> None:
        self._uses: dict[int, _Use] = {}
        self._dead: list[int] = []
        self.released = 0
        """How many bytes have become unused since the waste was last summed up."""
        self._used_then = 0
        """And how many were in use then."""

    def __contains__(self, number: int) -> bool:
        return number in self._uses

    def claim(self, location: int, size: int) -> None:
        """Note that ``size`` more bytes are in use."""
        number = location >> SEGMENT_SHIFT
        use = self._uses.get(number)
        if use is None:
            use = self._uses[number] = _Use()
        use.used += size

    def release(self, location: int, size: int) -> None:
        """Note that ``size`` bytes are in use no more."""
        use = self._uses.get(location >> SEGMENT_SHIFT)
        if use is not None:
            use.used -= size
            self.released += size
            if use.used < 0:  # a damaged index has named the place: what is in use there is not known any more
                use.used, use.is_kept = 0, True

    def release_all(self) -> None:
        """Note that nothing is in use any more."""
        for use in self._uses.values():
            use.used = 0
        self.released = _UNKNOWN

    def keep(self, number: int) -> None:
        """Never let a segment go: it is damaged."""
        self.claim(number << SEGMENT_SHIFT, 0)
        self._uses[number].is_kept = True

    def close(self, number: int, size: int) -> None:
        """Note that a segment is written to its end; find those that can go."""
        self.claim(number << SEGMENT_SHIFT, 0)
        self._uses[number].size = size
        self.released += size - self._uses[number].used
        for known, use in list(self._uses.items()):
            if use.is_dead() and use.was_dead:
                self._dead.append(known)
                del self._uses[known]
            use.was_dead = use.is_dead()

    def drop_unused(self, newest: int) -> None:
        """Let every segment before ``newest`` go at once of which nothing is in use."""
        dead = [number for number, use in self._uses.items() if use.is_dead() and number < newest]
        for number in dead:
            del self._uses[number]
        self._dead += dead

    def has_unused(self) -> bool:
        """Tell whether there are older segments of which nothing is in use."""
        return any(use.is_dead() for use in self._uses.values())

    def has_dead(self) -> bool:
        """Tell whether there are segments that can be removed."""
        return bool(self._dead)

    def dead(self) -> list[int]:
        """Return the segments that can be removed once the newest preface is durable."""
        return list(self._dead)

    def take_dead(self, among: list[int] | None) -> list[int]:
        """Return, once, the segments that can be removed, of all or of those ``among``."""
        taken = [number for number in self._dead if among is None or number in among]
        self._dead = [number for number in self._dead if number not in taken]
        return taken

    def in_use(self) -> list[tuple[int, int]]:
        """Return the older segments of which something is in use, with their sizes."""
        return [(number, use.size) for number, use in self._uses.items() if use.used and use.size]

    def sparse(self) -> int:
        """Return a segment that is worth being emptied, or 0."""
        for number, use in self._uses.items():
            if use.is_sparse():
                return number
        return 0

    def all_sparse(self) -> list[int]:
        """Return the segments that are worth being emptied."""
        return [number for number, use in self._uses.items() if use.is_sparse()]

    def is_wasteful(self, least: int) -> bool:
        """Tell whether dead and sparse segments take more than ``least`` bytes for nothing, and much beside the rest.

        That is summed up only when half as much has become unused since the last time, so that it costs little to ask.
        """
        if 2 * self.released < least:
            return False
        self.released = 0
        uses = self._uses.values()
        waste = sum([use.size - use.used for use in uses if use.is_dead() or use.is_sparse()])
        self._used_then = sum([use.used for use in uses])
        return waste > max(least, self._used_then // _WASTED)

    def put_up_with_waste(self) -> None:
        """Note that what could be given back was: what is left, as what cannot be read, is no reason to try again.

        What was removed meanwhile is one: it may have been moved just before.
        """
        removed = self._used_then - sum([use.used for use in self._uses.values()])
        self.released = _UNKNOWN if removed * _WASTED > self._used_then else max(removed, 0)

    def used(self) -> dict[int, int]:
        """Return how many bytes are in use of each segment that is needed, or may be."""
        return {number: use.used for number, use in self._uses.items()}

    def write(self, writer: Writer) -> None:
        """Append the counts."""
        writer.u64(len(self._uses))
        for number, use in self._uses.items():
            writer.u64s([number, use.size, use.used, int(use.is_kept), int(use.was_dead)])

    def read(self, reader: Reader) -> None:
        """Take up what ``write`` wrote."""
        self._uses, self.released = {}, _UNKNOWN
        for _ in range(reader.count()):
            number, size, used, is_kept, was_dead = reader.u64s()
            use = self._uses[number] = _Use()
            use.size, use.used, use.is_kept, use.was_dead = size, used, is_kept == 1, was_dead == 1
