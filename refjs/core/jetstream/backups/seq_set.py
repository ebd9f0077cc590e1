"""A set of sequences that takes one bit for each member of a dense range."""

from typing import Final, final

from refjs.core.types.units import Seq

PAGE: Final = 2048
"""The number of sequences in one bitmap. nats-server's index uses the same number."""


@final
class SeqSet:
    """Bit ``n`` of ``pages[base]`` stands for the sequence ``base + n``. Each base is a multiple of ``PAGE``."""

    def __init__(self) -> None:
        self.pages: dict[Seq, int] = {}

    def add(self, seq: Seq) -> None:
        """Add one sequence."""
        bit = seq % PAGE
        self.pages[seq - bit] = self.pages.get(seq - bit, 0) | 1 << bit

    def count_between(self, start: Seq, end: Seq) -> int:
        """Return the number of members in ``[start, end)``."""
        return sum([(bits & mask_range(base, start, end)).bit_count() for base, bits in self.pages.items()])


def mask_range(base: Seq, start: Seq, end: Seq) -> int:
    """Return the bitmap of the sequences in ``[start, end)`` that belong to the page at ``base``."""
    low, high = max(start - base, 0), min(end - base, PAGE)
    return (1 << high) - (1 << low) if low < high else 0


def list_ranges(base: Seq, wanted: int, avoided: int) -> list[tuple[Seq, Seq]]:
    """Return the fewest ranges ``[start, end)`` of one page that cover the bitmap ``wanted`` and miss ``avoided``."""
    ranges: list[tuple[Seq, Seq]] = []
    while wanted:
        start = (wanted & -wanted).bit_length() - 1
        above = avoided >> start
        end = start + (above & -above).bit_length() - 1 if above else wanted.bit_length()
        ranges.append((base + start, base + end))
        wanted = wanted >> end << end
    return ranges
