"""The index of messages that are on disk: rows of a fixed size, in pages that are themselves on disk when not in use.

A row says of one sequence where its body is, how large it is, when it was stored, on which subject (as the number of
its chain) and which messages of that subject come before and after it.  A page holds the rows of ``ROWS`` sequences in
one array of bytes; a few pages stay in memory, the others are written to the body store and read again when asked for.
Each is written twice, for the messages of a thousand rows would be out of reach with one of them.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterator
from struct import Struct
from sys import byteorder
from typing import Final, final

from refjs.storage.body_store import SEGMENT_SHIFT, BodyStore, LostBodyError
from refjs.storage.codec import Reader, Writer
from refjs.types.message import StoredMessage
from refjs.types.units import Nanos, Seq

ROWS: Final = 1024
_LOADED_MAX: Final = 64
_FIELDS: Final = 7
"""How many numbers say where a page is."""
_ROW: Final = Struct("<IIIqQQQ")  # chain (0: no message), header size, size, time, place, older, newer
_CHAIN: Final = Struct("<I")
_LINK: Final = Struct("<Q")
_ROW_SIZE: Final = _ROW.size
_ROW_NUMBERS: Final = _ROW_SIZE // _CHAIN.size
_LOCATION_AT: Final = 20
_LOCATION_END: Final = 6
"""The number in a row that is the upper half of its place."""
_OLDER_AT: Final = 28
_NEWER_AT: Final = 36


@final
class IndexRow:
    """What the index knows of a message."""

    __slots__ = ("chain", "header_size", "location", "newer", "older", "size", "ts")

    def __init__(self, values: tuple[int, int, int, Nanos, int, Seq, Seq]) -> None:
        self.chain, self.header_size, self.size, self.ts, self.location, self.older, self.newer = values


@final
class _Page:
    """Rows of neighbouring sequences; ``rows`` is empty while only the body store has them."""

    __slots__ = ("count", "highest", "is_changed", "is_loaded", "location", "lowest", "rows", "size", "twin")

    def __init__(self) -> None:
        self.rows = bytearray()
        self.is_loaded = True
        self.is_changed = True
        self.count = 0
        self.location = 0
        self.twin = 0
        """Where the second copy is."""
        self.size = 0
        self.lowest = 0
        """The bodies of this page are in the segments from this number on."""
        self.highest = 0


@final
class MessageIndex:
    """Rows by sequence; every method that reads a page may raise ``LostBodyError``."""

    def __init__(self, body_store: BodyStore) -> None:
        self._body_store = body_store
        self._pages: dict[int, _Page] = {}
        self._loaded: dict[int, _Page] = {}
        self.count = 0
        self.end: Seq = 0
        """All rows are of sequences below this one."""
        self.has_moved = False
        """Whether some body is not where it was first."""

    def __contains__(self, seq: Seq) -> bool:
        page = self._pages.get(seq // ROWS)
        if page is None:
            return False
        at = seq % ROWS * _ROW_SIZE
        rows = self._rows(seq // ROWS, page)
        return at < len(rows) and _chain_at(rows, at) != 0

    def get(self, seq: Seq) -> IndexRow | None:
        """Return the row of ``seq``."""
        page = self._pages.get(seq // ROWS)
        if page is None:
            return None
        at = seq % ROWS * _ROW_SIZE
        rows = self._rows(seq // ROWS, page)
        if at >= len(rows) or _chain_at(rows, at) == 0:
            return None
        return IndexRow(_ROW.unpack_from(rows, at))

    def add_all(self, messages: list[StoredMessage], chains: list[int]) -> None:
        """Add the rows of ``messages``, which must lie behind all others, each with the number of its chain."""
        page, rows, above, last = _Page(), bytearray(), 0, -1
        for message, chain in zip(messages, chains, strict=True):
            seq, location = message.seq, message.location
            if seq >= above:
                assert seq >= self.end
                page = self._begin_page(seq // ROWS)
                rows, above, last = self._rows(seq // ROWS, page), (seq // ROWS + 1) * ROWS, -1
            at = seq % ROWS * _ROW_SIZE
            if at > len(rows):
                rows.extend(bytes(at - len(rows)))
            rows += _ROW.pack(
                chain, message.header_size, message.size, message.ts, location, message.older_seq, message.newer_seq
            )
            page.count += 1
            segment = location >> SEGMENT_SHIFT
            if segment != last:
                page.lowest = min(page.lowest, segment) if page.lowest else segment
                page.highest, last = max(page.highest, segment), segment
            self.end = seq + 1
        self.count += len(messages)

    def _begin_page(self, number: int) -> _Page:
        """Return a page to which rows are added, a new one where it is not there yet."""
        page = self._pages.get(number)
        if page is None:
            page = self._pages[number] = _Page()
            self._keep(number, page)
        page.is_changed = True
        return page

    def remove(self, seq: Seq) -> None:
        """Remove the row of ``seq``, which must be there; a page without rows goes."""
        number = seq // ROWS
        page = self._pages[number]
        page.count -= 1
        self.count -= 1
        if page.count:
            _CHAIN.pack_into(self._rows(number, page), seq % ROWS * _ROW_SIZE, 0)
            page.is_changed = True
            return
        del self._pages[number]
        self._loaded.pop(number, None)
        self._release(page)

    def clear(self) -> None:
        """Remove all rows; the caller releases all that is in the body store."""
        self._pages, self._loaded, self.count = {}, {}, 0

    def link(self, seq: Seq, *, older: Seq | None = None, newer: Seq | None = None) -> None:
        """Change who comes before or after ``seq`` on its subject."""
        if older is not None:
            self._write(seq, _OLDER_AT, older)
        if newer is not None:
            self._write(seq, _NEWER_AT, newer)

    def _write(self, seq: Seq, field: int, value: int) -> None:
        page = self._pages[seq // ROWS]
        _LINK.pack_into(self._rows(seq // ROWS, page), seq % ROWS * _ROW_SIZE + field, value)
        page.is_changed = True

    def next_from(self, seq: Seq) -> Seq:
        """Return the first sequence at or after ``seq`` that has a row, or 0."""
        while seq < self.end:
            number = seq // ROWS
            page = self._pages.get(number)
            if page is not None:
                rows = self._rows(number, page)
                for at in range(seq % ROWS * _ROW_SIZE, len(rows), _ROW_SIZE):
                    if _chain_at(rows, at):
                        return number * ROWS + at // _ROW_SIZE
            seq = self._page_after(number) * ROWS
        return 0

    def _page_after(self, number: int) -> int:
        """Return the number of the first page behind ``number``, or where it would be."""
        if number + 1 in self._pages:
            return number + 1
        return next((other for other in self._pages if other > number), number + 1 + self.end // ROWS)

    def count_between(self, start: Seq, end: Seq, chains: set[int]) -> int:
        """Return how many rows from ``start`` up to ``end`` belong to ``chains``."""
        count = 0
        for first, numbers in self.chains_from(start, end):
            count += sum(map(chains.__contains__, numbers[: end - first]))
        return count

    def count_all_from(self, seq: Seq) -> int:
        """Return how many rows there are from ``seq`` on; only the page that it is in is read for that."""
        first = seq // ROWS
        count = sum([page.count for number, page in self._pages.items() if number > first])
        page = self._pages.get(first)
        return (
            count if page is None else count + len(list(filter(None, _chains_in(self._rows(first, page), seq % ROWS))))
        )

    def chains_from(self, seq: Seq, end: Seq = 0) -> Iterator[tuple[Seq, list[int]]]:
        """Yield the chains of all sequences from ``seq`` on, a page at a time behind its first one; 0 for no row.

        Pages at ``end`` (0: that of all) or behind it are left out.
        """
        end = end or self.end
        for number in [each for each in self._pages if (each + 1) * ROWS > seq and each * ROWS < end]:
            first = max(seq, number * ROWS)
            yield first, _chains_in(self._rows(number, self._pages[number]), first % ROWS)

    def stored_in(self, number: int) -> list[Seq]:
        """Return the sequences that have a row in a page; one without holes is not read for it."""
        page, start = self._pages.get(number), number * ROWS
        if page is None:
            return []
        if page.count == ROWS:
            return list(range(start, start + ROWS))
        return [seq for seq, chain in enumerate(_chains_in(self._rows(number, page), 0), start) if chain]

    def chains_between(self, start: Seq, end: Seq) -> Iterator[tuple[Seq, int]]:
        """Yield the sequences from ``start`` up to ``end`` that have a row, each with its chain."""
        for first, numbers in self.chains_from(start, end):
            for seq, chain in enumerate(numbers[: end - first], first):
                if chain:
                    yield seq, chain

    def locations(self) -> list[tuple[int, int]]:
        """Return where the bodies and the pages are in the body store, each with its size."""
        bodies = [
            (row.location, row.size) for _, row in self.all()
        ]  # first: pages may be written while others are read
        pages = [(location, page.size) for page in self._pages.values() for location in (page.location, page.twin)]
        return [each for each in bodies + pages if each[0]]

    def around(self, segment: int, start: Seq = 0) -> list[int]:
        """Return the pages from that of ``start`` on which may have bodies in ``segment``."""
        first = start // ROWS
        return [
            number for number, page in self._pages.items() if page.lowest <= segment <= page.highest and number >= first
        ]

    def inside(self, segment: int, number: int) -> list[Seq]:
        """Return the sequences of a page whose bodies are in ``segment``."""
        rows = self._rows(number, self._pages[number])
        locations, shift = _location_ends_in(rows), SEGMENT_SHIFT - 32
        if not any(each >> shift == segment for each in dict.fromkeys(locations)):  # most have none
            return []
        chains = _chains_in(rows, 0)
        return [number * ROWS + at for at, each in enumerate(locations) if each >> shift == segment and chains[at]]

    def all(self) -> Iterator[tuple[Seq, IndexRow]]:
        """Yield all rows; ``link`` may be called meanwhile."""
        for number, page in list(self._pages.items()):
            yield from self._rows_of(number, page)

    def _rows_of(self, number: int, page: _Page) -> list[tuple[Seq, IndexRow]]:
        rows = enumerate(_ROW.iter_unpack(self._rows(number, page)), number * ROWS)
        return [(seq, IndexRow(values)) for seq, values in rows if values[0]]

    def move(self, seq: Seq, location: int) -> None:
        """Note that the body of ``seq`` is at ``location`` now."""
        self.has_moved = True
        self._write(seq, _LOCATION_AT, location)
        page = self._pages[seq // ROWS]
        page.highest = max(page.highest, location >> SEGMENT_SHIFT)

    def drop_lost(self) -> list[Seq]:
        """Forget the pages of which the body store has lost both copies; return the first sequence of each."""
        lost: list[int] = []
        for number, page in self._pages.items():
            try:
                self._read(page)
            except LostBodyError:
                lost.append(number)
        for number in lost:
            self.count -= self._pages.pop(number).count
        return [number * ROWS for number in lost]

    def forget_segment(self, segment: int, most: int) -> bool:
        """Take back from the body store, to be written anew, the pages that are in ``segment`` themselves.

        No more than ``most``; return whether there were no more.
        """
        for number, page in self._pages.items():
            if segment in (page.location >> SEGMENT_SHIFT, page.twin >> SEGMENT_SHIFT) and not page.is_changed:
                if most == 0:
                    return False
                most -= 1
                self._rows(number, page)
                page.is_changed = True
        for page in self._pages.values():
            if page.lowest == segment:
                page.lowest = min(segment + 1, page.highest)
        return True

    # -- pages in the body store --------------------------------------------------------------------------------------

    def _rows(self, number: int, page: _Page) -> bytearray:
        if not page.is_loaded:
            page.rows = bytearray(self._read(page))
            page.is_loaded = True
            self._keep(number, page)
        return page.rows

    def _keep(self, number: int, page: _Page) -> None:
        """Keep ``page`` in memory, and let the one go that was read longest ago."""
        self._loaded[number] = page
        if len(self._loaded) > _LOADED_MAX:
            oldest = next(iter(self._loaded))
            self._save(self._loaded.pop(oldest))

    def _save(self, page: _Page) -> None:
        """Write a page where it has changed, and let its rows out of memory."""
        if page.is_changed:
            self._put([page])
        page.is_loaded = False
        page.rows = bytearray()

    def _put(self, pages: list[_Page]) -> None:
        """Write pages, and then their copies: what damages a stretch of the disk is to spare one of the two."""
        for page in pages:
            self._release(page)
            page.size, page.location = len(page.rows), self._body_store.put(bytes(page.rows))
        for page in pages:
            page.twin, page.is_changed = self._body_store.put(bytes(page.rows)), False

    def _read(self, page: _Page) -> bytes:
        try:
            return self._body_store.read(page.location)
        except LostBodyError:
            page.is_changed = True  # so that there are two copies again
            return self._body_store.read(page.twin)

    def _release(self, page: _Page) -> None:
        if page.location:
            self._body_store.release(page.location, page.size)
            self._body_store.release(page.twin, page.size)

    def save(self, most: int) -> bool:
        """Write as many changed pages at ``most`` to the body store; tell whether some are left."""
        changed = [page for page in self._loaded.values() if page.is_changed]
        if len(changed) <= most:
            return False
        self._put(changed[:most])
        return True

    def write(self, writer: Writer) -> None:
        """Write what has changed to the body store, and append where every page is."""
        self._put([page for page in self._loaded.values() if page.is_changed])
        writer.u64(self.end)
        pages = list(self._pages.values())
        writer.u64(len(pages))
        writer.column(list(self._pages))
        writer.column([page.count for page in pages])
        writer.column([page.location for page in pages])
        writer.column([page.twin for page in pages])
        writer.column([page.size for page in pages])
        writer.column([page.lowest for page in pages])
        writer.column([page.highest for page in pages])

    def read(self, reader: Reader, *, has_columns: bool) -> None:
        """Take up what ``write`` wrote; the pages themselves are read when they are asked for."""
        self.end = reader.u64()
        count = reader.count()
        columns = [reader.column(count) for _ in range(_FIELDS)] if has_columns else []
        for values in zip(*columns, strict=True) if columns else [reader.u64s() for _ in range(count)]:
            page = _Page()
            number, page.count, page.location, page.twin, page.size, page.lowest, page.highest = values
            page.is_loaded = page.is_changed = False
            self._pages[number] = page
            self.count += page.count


def _chains_in(rows: bytearray, first: int) -> list[int]:
    """Return the chains of all rows from the ``first`` on, 0 where there is no message; far faster than one by one."""
    numbers = array("I", rows)[first * _ROW_NUMBERS :: _ROW_NUMBERS]
    if byteorder == "big":
        numbers.byteswap()
    return numbers.tolist()


def _location_ends_in(rows: bytearray) -> list[int]:
    """Return the upper halves of the places where the bodies of all rows are, or were."""
    locations = array("I", rows)[_LOCATION_END::_ROW_NUMBERS]
    if byteorder == "big":
        locations.byteswap()
    return locations.tolist()


def _chain_at(rows: bytearray, at: int) -> int:
    chain: int = _CHAIN.unpack_from(rows, at)[0]
    return chain
