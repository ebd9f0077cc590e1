"""The index of the messages on disk, which has one fixed-size row per message and is itself paged to disk.

An index row holds the location and size of the message body, the timestamp, and the numeric ID of the subject. An index
row also holds the sequences of the previous and next messages on the same subject.

An index page holds the rows of ``page_rows`` sequences in one byte array. Only a few index pages stay in memory,
unless the stream has many subjects.
The index pages that are not in memory are stored in the same files as the message bodies, and are read back on demand.
Each index page is written to disk twice, and a checkpoint puts the second copy into another file than the first. If
both copies are lost, ``stream.index_rebuild`` finds the messages in their records.
"""

from array import array
from collections.abc import Iterator
from itertools import islice
from struct import Struct
from sys import byteorder
from typing import Final, NamedTuple, final

from refjs.core.storage.body_store import (
    REDUNDANT,
    SEGMENT_SHIFT,
    BodyStore,
    DamagedPage,
    LostBodyError,
    UnreadableMessage,
)
from refjs.core.storage.codec import Reader, Writer
from refjs.core.storage.disk import Unreadable
from refjs.core.storage.records import OVERHEAD
from refjs.core.stream.page_encoding import decode_page, encode_page
from refjs.core.types.message import StoredMessage
from refjs.core.types.steps import Steps
from refjs.core.types.units import Nanos, Seq

VERSION: Final = 4
"""The format version of a checkpoint's index."""
_DEFLATED_MIN: Final = 256
"""The number of rows from which a page is deflated."""
_FEW_CHANGES: Final = 64
"""A page that is evicted after fewer changes is likely to change again soon, so deflating it is not worth the time."""
_APART: Final = 4096
"""The minimum distance in bytes between the two copies of a deflated page, which is the size of a disk block."""
_EVICTED_SHARE: Final = 8
"""When a modified page is evicted, the modified pages in this oldest fraction of the cache are written with it."""
_GROWTH_MAX: Final = 64
"""The factor by which the cache of pages may grow during a restore."""
_ROWS_PER_SUBJECT: Final = 4
"""The cache may also grow by this many rows for each subject. They need less memory than the subject itself."""
UNKNOWN: Final = -1
"""The value of ``LostPage.present`` if the checkpoint does not say which messages a page has."""
_FIELDS: Final = 7
"""The number of integers that describe one page in the saved index."""
# The fields of an index row are the subject ID (0 if there is no message), the header size, the body size, the
# timestamp, the body location, and the previous and next sequence on the same subject.
_ROW: Final = Struct("<IIIqQQQ")
_CHAIN: Final = Struct("<I")
_LINK: Final = Struct("<Q")
_pack_row: Final = _ROW.pack  # Compiled code would look up the method for each row.
_unpack_row: Final = _ROW.unpack_from
_ROW_SIZE: Final = _ROW.size
_ROW_NUMBERS: Final = _ROW_SIZE // _CHAIN.size
_LOCATION_AT: Final = 20
_LOCATION_END: Final = 6
"""The position, counted in 32-bit words, of the upper half of the body's disk location within an index row."""
_OLDER_AT: Final = 28
_NEWER_AT: Final = 36

type RowValues = tuple[int, int, int, Nanos, int, Seq, Seq]


@final
class IndexRow:
    """The index data for one message."""

    __slots__ = ("chain", "header_size", "location", "newer", "older", "size", "ts")

    def __init__(self, values: RowValues) -> None:
        self.chain, self.header_size, self.size, self.ts, self.location, self.older, self.newer = values


@final
class LostPage(NamedTuple):
    """What a checkpoint says about a page that cannot be read. ``presence_bitmap`` marks its stored messages."""

    number: int
    present: int
    lowest: int
    highest: int


@final
class _Page:
    """The index rows of consecutive sequences. ``rows`` is empty while the page is not loaded into memory."""

    __slots__ = (
        "absent",
        "changes",
        "count",
        "highest",
        "is_loaded",
        "is_saved",
        "location",
        "lowest",
        "rows",
        "size",
        "twin",
        "was_read_back",
    )

    def __init__(self) -> None:
        self.rows = bytearray()
        self.is_loaded = True
        self.was_read_back = False
        self.is_saved = False
        """Whether the newest checkpoint refers to the copies of this page."""
        self.changes = _FEW_CHANGES
        """The approximate number of changes that have not been written to disk."""
        self.count = 0
        self.absent = 0
        """One bit for each row without a message. It shows which messages exist without reading the page."""
        self.location = 0
        self.twin = 0
        """The disk location of the second copy of this index page, or 0 if the next checkpoint writes it."""
        self.size = 0
        self.lowest = 0
        """The lowest number of any segment that may hold the body of a message in this page, or 0 if there is none."""
        self.highest = 0

    def include(self, segment: int) -> None:
        """Widen the bounds to ``segment``. A row without a body on disk has the segment 0, which is ignored."""
        if segment:
            self.lowest = min(self.lowest, segment) if self.lowest else segment
            self.highest = max(self.highest, segment)

    def presence_bitmap(self) -> int:
        """Return one bit for each row that has a message."""
        return ((1 << (self.count + self.absent.bit_count())) - 1) ^ self.absent

    def recompute_gaps_and_bounds(self) -> None:
        """Recompute ``absent`` and the bounds from the loaded rows."""
        chains, ends = _extract_subject_ids(self.rows, 0), _extract_location_high_bits(self.rows)
        self.absent = int("".join(["0" if chain else "1" for chain in reversed(chains)]), 2)
        self.lowest = self.highest = 0
        for end in sorted({end for chain, end in zip(chains, ends, strict=True) if chain}):
            self.include(end >> (SEGMENT_SHIFT - 32))


@final
class MessageIndex:
    """The index of a stream's on-disk messages, by sequence.

    Any method that reads an index page from disk may raise ``UnreadableMessage``, or its subclass ``DamagedPage``.
    """

    def __init__(self, body_store: BodyStore) -> None:
        self._body_store = body_store
        self.page_rows = body_store.sizes.page_rows
        self._loaded_max = body_store.sizes.cached_pages
        self.may_grow_cache = False
        """Whether each page that must be read back enlarges the cache.

        A restore links each message to the previous one on its subject. With many subjects, nearly every message would
        otherwise read and rewrite a page.
        """
        self.subject_count = 0
        """The number of the stream's subjects when messages were last moved to disk."""
        self._pages: dict[int, _Page] = {}
        self._loaded: dict[int, _Page] = {}
        self.count = 0
        self.end: Seq = 0
        """An exclusive upper bound on the sequences of the messages in the index."""
        self.has_moved = False
        """Whether compaction has moved any message body from its original location."""
        self.damage = ""
        """Why ``write`` could not read a page, or an empty string."""
        self.missing: dict[Seq, None] = {}
        """The messages whose bodies this replica does not have. Their rows have the location 0."""
        self._superseded: list[tuple[int, int]] = []
        """The location and size of the page copies that eviction has replaced, but the newest checkpoint still uses."""
        self._is_frozen = False

    def __contains__(self, seq: Seq) -> bool:
        page = self._pages.get(seq // self.page_rows)
        if page is None:
            return False
        if page.count == self.page_rows:
            return True
        at = seq % self.page_rows * _ROW_SIZE
        try:
            rows = self._load_rows(seq // self.page_rows, page)
        except Unreadable:  # A checkpoint asks this after it has begun a new segment, so it must get an answer.
            return (page.presence_bitmap() >> seq % self.page_rows) & 1 == 1
        return at < len(rows) and _read_subject_id(rows, at) != 0

    def get(self, seq: Seq) -> IndexRow | None:
        """Return the row of ``seq``, or None if there is none."""
        page = self._pages.get(seq // self.page_rows)
        if page is None:
            return None
        at = seq % self.page_rows * _ROW_SIZE
        rows = self._load_rows(seq // self.page_rows, page)
        if at >= len(rows):
            return None
        row = IndexRow(_unpack_row(rows, at))
        return row if row.chain else None

    def loaded_rows_from(self, seq: Seq, most: int) -> list[RowValues]:
        """Return up to ``most`` consecutive rows of one page, including empty ones. This never reads the disk."""
        page, at = self._pages.get(seq // self.page_rows), seq % self.page_rows * _ROW_SIZE
        return [] if page is None else list(_ROW.iter_unpack(page.rows[at : at + most * _ROW_SIZE]))

    def append_messages(self, messages: list[StoredMessage], chains: list[int]) -> None:
        """Add index rows for ``messages``, whose sequences must be higher than all indexed sequences.

        ``chains`` holds the numeric subject ID of each message.
        """
        page, rows, above, last, page_rows = _Page(), bytearray(), 0, -1, self.page_rows
        for message, chain in zip(messages, chains, strict=True):
            seq, location = message.seq, message.location
            if seq >= above:
                assert seq >= self.end
                page = self._get_or_create_page(seq // page_rows)
                rows, above, last = self._load_rows(seq // page_rows, page), (seq // page_rows + 1) * page_rows, -1
            at = seq % page_rows * _ROW_SIZE
            if at > len(rows):
                page.absent |= (1 << seq % page_rows) - (1 << len(rows) // _ROW_SIZE)
                rows.extend(bytes(at - len(rows)))
            rows += _pack_row(
                chain, message.header_size, message.size, message.ts, location, message.older_seq, message.newer_seq
            )
            page.count += 1
            segment = location >> SEGMENT_SHIFT
            if segment != last:
                page.include(segment)
                last = segment
            self.end = seq + 1
        self.count += len(messages)

    def _get_or_create_page(self, number: int) -> _Page:
        """Return the page ``number`` for adding rows, and create the page if it does not exist."""
        page = self._pages.get(number)
        if page is None:
            page = self._pages[number] = _Page()
            self._cache_page(number, page)
        page.changes += _FEW_CHANGES
        return page

    def remove(self, seq: Seq) -> None:
        """Remove the row of ``seq``, which must exist. A page is deleted when its last row is removed."""
        number = seq // self.page_rows
        page = self._pages[number]
        page.count -= 1
        self.count -= 1
        if self.missing:
            self.missing.pop(seq, None)
        if page.count:
            _CHAIN.pack_into(self._load_rows(number, page), seq % self.page_rows * _ROW_SIZE, 0)
            page.absent |= 1 << seq % self.page_rows
            page.changes += 1
            return
        del self._pages[number]
        self._loaded.pop(number, None)
        self._release_page_storage(page)

    def clear(self) -> None:
        """Remove all index rows. The caller must free the disk space of the messages and index pages."""
        self._pages, self._loaded, self.missing, self.count = {}, {}, {}, 0
        self._superseded = []

    def link_same_subject(self, seq: Seq, *, older: Seq | None = None, newer: Seq | None = None) -> None:
        """Set the sequence of the previous or next message on the same subject as ``seq``."""
        if older is not None:
            self._write_row_field(seq, _OLDER_AT, older)
        if newer is not None:
            self._write_row_field(seq, _NEWER_AT, newer)

    def _write_row_field(self, seq: Seq, field: int, value: int) -> None:
        page = self._pages[seq // self.page_rows]
        _LINK.pack_into(self._load_rows(seq // self.page_rows, page), seq % self.page_rows * _ROW_SIZE + field, value)
        page.changes += 1

    def next_seq_from(self, seq: Seq) -> Seq:
        """Return the first sequence at or after ``seq`` that has a row, or 0."""
        while seq < self.end:
            number = seq // self.page_rows
            page = self._pages.get(number)
            if page is not None:
                if page.count == self.page_rows:
                    return seq
                rows = self._load_rows(number, page)
                for at in range(seq % self.page_rows * _ROW_SIZE, len(rows), _ROW_SIZE):
                    if _read_subject_id(rows, at):
                        return number * self.page_rows + at // _ROW_SIZE
            seq = self._next_page_number(number) * self.page_rows
        return 0

    def _next_page_number(self, number: int) -> int:
        """Return the number of the first page after ``number``, or a number beyond the last page if there is none."""
        if number + 1 in self._pages:
            return number + 1
        return next((other for other in self._pages if other > number), number + 1 + self.end // self.page_rows)

    def count_all_from(self, seq: Seq) -> int:
        """Return the number of indexed messages at or after ``seq``, reading at most one index page from disk."""
        first = seq // self.page_rows
        count = sum([page.count for number, page in self._pages.items() if number > first])
        page = self._pages.get(first)
        if page is None:
            return count
        return count + len(list(filter(None, _extract_subject_ids(self._load_rows(first, page), seq % self.page_rows))))

    def subject_ids_in_page(self, seq: Seq) -> list[int]:
        """Return the subject ID of each sequence from ``seq``, which must have a row, to the end of its page."""
        number, at = divmod(seq, self.page_rows)
        return _extract_subject_ids(self._load_rows(number, self._pages[number]), at)

    def seqs_in_page(self, number: int) -> list[Seq]:
        """Return the sequences of the messages in the index page ``number``.

        If an index page has no deleted messages, its sequences are computed without reading the page from disk.
        """
        page, start = self._pages.get(number), number * self.page_rows
        if page is None:
            return []
        if page.count == self.page_rows:
            return list(range(start, start + self.page_rows))
        try:
            rows = self._load_rows(number, page)
        except Unreadable:  # A stream that is being closed must still finish its scans.
            present = page.presence_bitmap()
            return [start + at for at in range(self.page_rows) if (present >> at) & 1]
        return [seq for seq, chain in enumerate(_extract_subject_ids(rows, 0), start) if chain]

    def subject_ids_between(self, start: Seq, end: Seq) -> Iterator[tuple[Seq, int]]:
        """Yield the sequence and the numeric subject ID of each indexed message in ``[start, end)``."""
        while 0 < (first := self.next_seq_from(start)) < end:
            for seq, chain in enumerate(self.subject_ids_in_page(first)[: end - first], first):
                if chain:
                    yield seq, chain
            start = (first // self.page_rows + 1) * self.page_rows
            if start >= end:
                return

    def locations(self) -> list[tuple[int, int]]:
        """Return the location and size of every message body and index page in the body store."""
        bodies = [
            (row.location, row.size) for _, row in self.all()
        ]  # List the bodies first, because loading one page can write another page to a new location.
        return [each for each in bodies + self._page_copy_locations() if each[0]]

    def _page_copy_locations(self) -> list[tuple[int, int]]:
        copies = [(location, page.size) for page in self._pages.values() for location in (page.location, page.twin)]
        return copies + self._superseded

    def pages_referring_to_segment(self, segment: int, start: Seq = 0) -> list[int]:
        """Return the numbers of the index pages that may refer to message bodies in the file ``segment``.

        Index pages that end before the sequence ``start`` are omitted.
        """
        first = start // self.page_rows
        return [
            number for number, page in self._pages.items() if page.lowest <= segment <= page.highest and number >= first
        ]

    def page_seqs_in_segment(self, segment: int, number: int) -> list[Seq]:
        """Return the sequences of the messages in index page ``number`` whose bodies are in the file ``segment``."""
        rows = self._load_rows(number, self._pages[number])
        locations, shift = _extract_location_high_bits(rows), SEGMENT_SHIFT - 32
        # Return early, because most index pages refer to no message body in this segment file.
        if not any(each >> shift == segment for each in dict.fromkeys(locations)):
            return []
        chains = _extract_subject_ids(rows, 0)
        return [
            number * self.page_rows + at for at, each in enumerate(locations) if each >> shift == segment and chains[at]
        ]

    def scan_segment(self, segment: int, *, trusts_bounds: bool = True) -> Iterator[list[tuple[Seq, int, int]]]:
        """Yield the sequence, the location and the size of the messages in the file ``segment``, page by page."""
        for number in self.pages_referring_to_segment(segment) if trusts_bounds else list(self._pages):
            rows = enumerate(_ROW.iter_unpack(self._load_rows(number, self._pages[number])), number * self.page_rows)
            yield [(seq, row[4], row[2]) for seq, row in rows if row[0] and row[4] >> SEGMENT_SHIFT == segment]

    def page_copies_in_segment(self, segment: int) -> list[tuple[int, int]]:
        """Return the location and the size of each copy of an index page in the file ``segment``."""
        return [each for each in self._page_copy_locations() if each[0] >> SEGMENT_SHIFT == segment]

    def presence_bitmaps(self, start: Seq, end: Seq, most: int) -> dict[int, int]:
        """Return up to ``most`` pages that overlap ``[start, end)``, each as a bitmap of its stored messages."""
        numbers = [
            number for number in self._pages if start // self.page_rows <= number and number * self.page_rows < end
        ]
        return {number: self._pages[number].presence_bitmap() for number in numbers[:most]}

    def all(self) -> Iterator[tuple[Seq, IndexRow]]:
        """Yield all index rows with their sequences.

        The caller may update rows with ``link_same_subject`` while iterating.
        """
        for number, page in list(self._pages.items()):
            yield from self._decode_page_rows(number, page)

    def _decode_page_rows(self, number: int, page: _Page) -> list[tuple[Seq, IndexRow]]:
        rows = enumerate(_ROW.iter_unpack(self._load_rows(number, page)), number * self.page_rows)
        return [(seq, IndexRow(values)) for seq, values in rows if values[0]]

    def set_body_location(self, seq: Seq, location: int) -> None:
        """Record that the body of ``seq`` has moved to ``location``, or that it is missing if ``location`` is 0."""
        self.has_moved = True
        self._write_row_field(seq, _LOCATION_AT, location)
        self._pages[seq // self.page_rows].include(location >> SEGMENT_SHIFT)
        if location:
            self.missing.pop(seq, None)
        else:
            self.missing[seq] = None

    def tighten_segment_bounds(self, number: int) -> None:
        """Make the segment bounds of the page ``number`` exact, after bodies have moved."""
        self._load_rows(number, self._pages[number])
        self._pages[number].recompute_gaps_and_bounds()

    def take_lost_pages(self) -> list[LostPage]:
        """Read every page, and remove and return the pages whose copies are both damaged."""
        lost: list[LostPage] = []
        for number, page in list(self._pages.items()):
            try:
                self._read_page(page)
                self._check_twin(page)
                if page.changes:  # Only a loaded page is written again.
                    self._load_rows(number, page)
            except LostBodyError, DamagedPage:
                lost.append(LostPage(number, page.presence_bitmap() or UNKNOWN, page.lowest, page.highest))
                self.count -= self._pages.pop(number).count
        return lost

    def _check_twin(self, page: _Page) -> None:
        try:
            self._read_page_copy(page, page.twin)
        except LostBodyError, Unreadable:
            page.changes += _FEW_CHANGES

    def insert_rebuilt_page(self, messages: list[StoredMessage], chains: list[int]) -> None:
        """Add the rows of one rebuilt page, as ``append_messages`` does. The caller must restore the links."""
        end, self.end = self.end, 0
        self.append_messages(messages, chains)
        self._pages, self.end = dict(sorted(self._pages.items(), key=_first_element)), end

    def forget_segment(self, segment: int, most: int) -> bool:
        """Move the copies of at most ``most`` index pages out of the file ``segment``. Return whether none is left."""
        for number, page in list(self._pages.items()):
            if segment not in (page.location >> SEGMENT_SHIFT, page.twin >> SEGMENT_SHIFT):
                continue
            if most == 0:
                return False
            most -= 1
            if page.is_loaded and page.changes:  # The copies on disk are out of date.
                self._write_pages([page])
                continue
            data = self._read_needed_page(number, page)
            if page.location >> SEGMENT_SHIFT == segment:
                page.location = self._rewrite_page_copy(page.location, data)
            if page.twin >> SEGMENT_SHIFT == segment:
                page.twin = self._rewrite_page_copy(page.twin, data)
            if page.changes:
                self._load_rows(number, page)
        self._release_superseded_pages()  # The caller writes a checkpoint before it deletes the file.
        return True

    def _rewrite_page_copy(self, location: int, data: bytes) -> int:
        if location:
            self._body_store.release(location, len(data))
        return self._body_store.store_body(data)

    def freeze(self) -> MessageIndex:
        """Return a read-only copy of a saved index. The copy is valid while no segment is deleted or overwritten."""
        writer, copy = Writer(), MessageIndex(self._body_store)
        self._write_page_table(writer)
        copy.read(Reader(writer.to_bytes()))
        copy._is_frozen = True
        return copy

    # -- pages in the body store --------------------------------------------------------------------------------------

    def _load_rows(self, number: int, page: _Page) -> bytearray:
        if not page.is_loaded:
            page.rows = decode_page(self._read_needed_page(number, page), _ROW_SIZE)
            page.is_loaded = True
            if self.may_grow_cache:
                self._loaded_max = min(self._loaded_max + 1, _GROWTH_MAX * self._body_store.sizes.cached_pages)
            elif page.was_read_back and self._loaded_max < self._compute_cache_limit():
                self._loaded_max += 1
            page.was_read_back = True
            self._cache_page(number, page)
        return page.rows

    def _compute_cache_limit(self) -> int:
        """Return the size to which the cache grows if pages are read back repeatedly.

        The keys of a bucket are used in any order. With a small cache, each use would load and rewrite a whole page.
        """
        return self._body_store.sizes.cached_pages + _ROWS_PER_SUBJECT * self.subject_count // self.page_rows

    def shrink_cache(self) -> bool:
        """Move a cache that exceeds its limit one step towards it, and return whether more steps are needed."""
        limit = self._compute_cache_limit()
        if self.may_grow_cache or self._loaded_max <= limit:
            return False
        self._loaded_max = max(self._loaded_max - self._body_store.sizes.count_pages_per_step(), limit)
        while len(self._loaded) > self._loaded_max:
            self._unload_page(self._loaded.pop(next(iter(self._loaded))))
        return True

    def _cache_page(self, number: int, page: _Page) -> None:
        """Keep ``page`` in memory. If too many pages are loaded, evict the page that was loaded first."""
        self._loaded[number] = page
        if len(self._loaded) > self._loaded_max:
            oldest = next(iter(self._loaded))
            self._unload_page(self._loaded.pop(oldest))

    def _unload_page(self, page: _Page) -> None:
        """Write a page if it has changed, and free the memory of its rows."""
        if page.changes >= _FEW_CHANGES:
            oldest = islice(self._loaded.values(), self._body_store.sizes.cached_pages // _EVICTED_SHARE)
            self._write_pages([page, *[each for each in oldest if each.changes >= _FEW_CHANGES]], twice=True)
        elif page.changes:
            self._write_pages([page], deflate=False, twice=True)
        page.is_loaded = False
        page.rows = bytearray()

    def _write_pages(self, pages: list[_Page], *, deflate: bool = True, twice: bool = False) -> None:
        """Write index pages to disk.

        An evicted page is written ``twice``, so that it has a second copy until the next checkpoint. The first copies
        of all pages are written before the second copies, so that one damaged disk block cannot destroy both.

        The old copies of an evicted page stay in use until the next checkpoint, because the current one refers to them.
        Otherwise, a secure delete could destroy them: it reads pages, which evicts others, and erases unused records.
        """
        large = [deflate and len(page.rows) >= _DEFLATED_MIN * _ROW_SIZE for page in pages]
        encoded = [encode_page(bytes(page.rows), _ROW_SIZE, deflate=large[at]) for at, page in enumerate(pages)]
        sizes = [len(data) for data in encoded]
        for at, page in enumerate(pages):
            if twice and page.is_saved:
                self._superseded += [(location, page.size) for location in (page.location, page.twin) if location]
            else:
                self._release_page_storage(page)
            page.size, page.location, page.twin, page.changes = (
                sizes[at],
                self._body_store.store_body(encoded[at]),
                0,
                0,
            )
            page.is_saved = False
        if not twice:
            return
        if any(large) and sum(sizes) - max(sizes) < _APART:
            padding = REDUNDANT + bytes(_APART - sum(sizes) + max(sizes))
            self._body_store.release(self._body_store.store_body(padding), len(padding))
        for at, page in enumerate(pages):
            page.twin = self._body_store.store_body(encoded[at])

    def _read_needed_page(self, number: int, page: _Page) -> bytes:
        """Read a page for an operation that cannot continue without it."""
        try:
            return self._read_page(page)
        except Unreadable as error:
            raise UnreadableMessage(str(error), self._body_store, number * self.page_rows) from error
        except LostBodyError as damage:
            raise DamagedPage(f"an index page is lost: {damage}", self._body_store, number * self.page_rows) from damage

    def _read_page(self, page: _Page) -> bytes:
        failure = ""
        try:
            return self._read_page_copy(page, page.location)
        except (LostBodyError, Unreadable) as error:
            # The first copy of the index page is unreadable, so rewrite the page later to restore two copies.
            if not page.twin:
                raise
            failure = str(error) if isinstance(error, Unreadable) else ""
            page.changes += 0 if self._is_frozen else _FEW_CHANGES
        try:
            return self._read_page_copy(page, page.twin)
        except LostBodyError as damage:
            if failure:  # The first copy may be intact.
                raise Unreadable(failure) from damage
            return self._body_store.merge_damaged_copies(page.location, page.twin)

    def _read_page_copy(self, page: _Page, location: int) -> bytes:
        data = self._body_store.read(location)
        if len(data) != page.size:  # An old version of the file can have another intact record at this location.
            raise LostBodyError("an index page was replaced by other data")
        return data

    def _release_page_storage(self, page: _Page) -> None:
        if page.location:
            self._body_store.release(page.location, page.size)
        if page.twin:
            self._body_store.release(page.twin, page.size)

    def _release_superseded_pages(self) -> None:
        for location, size in self._superseded:
            self._body_store.release(location, size)
        self._superseded = []

    def write_modified_pages(self, most: int) -> bool:
        """Write ``most`` modified index pages to disk if more than ``most`` pages are modified.

        Return whether any index pages were written.
        """
        changed = [page for page in self._loaded.values() if page.changes]
        if len(changed) <= most:
            return False
        self._write_pages(changed[:most])
        return True

    def write_excess_pages(self) -> Steps[None]:
        """Write modified pages, until no more are left than a cache that has not grown can have."""
        sizes = self._body_store.sizes
        while len(changed := [page for page in self._loaded.values() if page.changes]) > sizes.cached_pages:
            self._write_pages(changed[: sizes.count_pages_per_step()])
            yield sizes.count_pages_per_step() * sizes.estimate_page_cost()

    def save_all(self) -> None:
        """Write the first copy of every modified index page to disk, as the first step of a checkpoint."""
        self._release_superseded_pages()
        self._write_pages([page for page in self._loaded.values() if page.changes])

    def write(self, writer: Writer) -> None:
        """Write the modified index pages to disk, and append the location of every index page to ``writer``.

        If the body store has started a new file since ``save_all``, the two copies of each page are then in different
        files.
        """
        self.save_all()
        left = self._body_store.sizes.separated_bytes
        for page in self._pages.values():
            if not page.twin or (left > 0 and page.twin >> SEGMENT_SHIFT == page.location >> SEGMENT_SHIFT):
                left -= page.size
                try:
                    page.twin = self._rewrite_page_copy(page.twin, self._read_page(page))
                except LostBodyError as error:  # The page is rebuilt at the next start.
                    self.damage = str(error)
                except Unreadable:  # The next checkpoint tries again.
                    pass
            page.is_saved = True
        self._write_page_table(writer)

    def measure(self) -> int:
        """Return an upper bound of the bytes that ``write`` adds to the disk and to its writer after ``save_all``."""
        pages = self._pages.values()
        twins = sum([page.size + OVERHEAD for page in pages if not page.twin])
        return twins + sum([8 * _FIELDS + 4 + page.absent.bit_length() // 8 for page in pages]) + 8 * len(self.missing)

    def _write_page_table(self, writer: Writer) -> None:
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
        writer.write_blob_list([page.absent.to_bytes((page.absent.bit_length() + 7) // 8, "little") for page in pages])
        writer.u64s(list(self.missing))

    def read(self, reader: Reader) -> None:
        """Load the disk locations of the index pages that ``write`` encoded. Each index page is read on demand."""
        self.end = reader.u64()
        count = reader.count()
        for values in zip(*[reader.column(count) for _ in range(_FIELDS)], strict=True):
            page = _Page()
            number, page.count, page.location, page.twin, page.size, page.lowest, page.highest = values
            page.is_loaded, page.is_saved, page.changes = False, True, 0
            self._pages[number] = page
            self.count += page.count
        for page, absent in zip(self._pages.values(), reader.read_blob_list(), strict=True):
            page.absent = int.from_bytes(absent, "little")
        self.missing = dict.fromkeys(reader.u64s())


def _first_element(item: tuple[int, _Page]) -> int:
    return item[0]


def _extract_subject_ids(rows: bytearray, first: int) -> list[int]:
    """Return the subject IDs in the index rows from ``first`` onwards, with 0 for each row without a message.

    Slicing an array of integers is much faster than unpacking the index rows one by one.
    """
    numbers = array("I", rows)[first * _ROW_NUMBERS :: _ROW_NUMBERS]
    if byteorder == "big":
        numbers.byteswap()
    return numbers.tolist()


def _extract_location_high_bits(rows: bytearray) -> list[int]:
    """Return the upper 32 bits of the body location in every row, including the rows of removed messages."""
    locations = array("I", rows)[_LOCATION_END::_ROW_NUMBERS]
    if byteorder == "big":
        locations.byteswap()
    return locations.tolist()


def _read_subject_id(rows: bytearray, at: int) -> int:
    chain: int = _CHAIN.unpack_from(rows, at)[0]
    return chain
