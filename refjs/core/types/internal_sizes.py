"""The sizes of a server's pages, caches, segments and steps.

Smaller sizes make a few messages take the paths of a large stream, and change nothing that a client can see. Only
tests and the simulator choose other sizes than the defaults. A configuration file cannot.
"""

from typing import Final, final

from refjs.core.lazy_dataclass import dataclass


@final
@dataclass(frozen=True, slots=True)
class Sizes:
    """The thresholds at which a server pages, starts a file, or divides its work into steps."""

    page_rows: int = 1024
    """The number of consecutive sequences in an index page.

    No file records it. It must be the same at every start on one store, and on all servers of a cluster.
    """

    cached_pages: int = 64
    """The number of a stream's index pages that stay in memory. The caches of the files are proportional to it."""
    cached_messages: int = 4096
    """The number of messages in memory above which a stream moves older messages to disk."""
    cached_bytes: int = 4 << 20
    """The number of newly cached body bytes above which a stream moves all its messages to disk."""
    recent_entry_bytes: int = 1 << 20
    """The bytes of recent Raft entries that stay in memory for lagging followers. They can grow to twice as many."""

    segment_bytes: int = 3 << 20
    """The minimum size that a segment of a standalone server reaches before a new segment is started.

    Smaller segments would cause too many fsyncs. A restart replays about one segment, which is larger than this only if
    the checkpoint or the stream is large.
    """
    segments_per_stream: int = 512
    """The number of segments above which a stream gets larger ones, because every checkpoint lists them all."""
    segment_bytes_max: int = 64 << 20
    """The size up to which ``segments_per_stream`` enlarges a segment."""
    merged_bytes: int = 1 << 20
    """Segments with fewer bytes in use are merged with similar ones, because each secure delete starts new ones."""
    always_merged_bytes: int = 16 << 10
    """Segments with fewer bytes in use are merged whatever the size of the other small segments."""
    separated_bytes: int = 8 << 20
    """The bytes of second copies of index pages that one checkpoint moves, which limits the cost after a migration."""
    segment_checkpoints: int = 4
    """A segment grows to this many times the size of its checkpoint, which keeps checkpoint costs low."""
    wasted_bytes: int = 32 << 20
    """The unused disk space that a replica tolerates. A stream that adds and removes messages always has some."""
    metadata_log_bytes: int = 1 << 20
    """The size by which a standalone server's metadata log may exceed two snapshots before it is compacted."""
    raft_log_bytes: int = 64 << 20
    """The size at which a Raft log is considered for compaction, regardless of its number of entries.

    The log of a stream is compacted at a quarter of this size, because its snapshot holds only an index.
    """
    downloaded_bytes: int = 8 << 20
    """The size at which a segment with the messages of a snapshot is completed."""
    timed_checkpoint_bytes: int = 1 << 20
    """A larger checkpoint would delay clients, so only the size of the log or a shutdown causes the next one."""
    inline_snapshot_bytes: int = 32 << 10
    """The size from which a replica's snapshot is stored in its own file.

    A snapshot inside the log file would occupy disk space until the segment made from that file is deleted.
    """

    margin_bytes: int = 32 << 20
    """The free space that new messages leave on a large disk, for the writes that free space."""
    reserve_bytes: int = 256 << 10
    """The size of the reserve file on a large disk. On a small one, the file has at least a quarter of this size."""

    disk_block_bytes: int = 4096
    """The size of a read that is not sequential, and the maximum size of a file that holds Raft's term and vote."""
    compressed_block_bytes: int = 32 << 10
    """The number of bytes that are compressed together. A sequential read asks for twice as many."""
    write_bytes: int = 1 << 20
    """The number of message bytes that are collected for one write, one log entry of a restore, or one repair."""
    append_bytes: int = 256 << 10
    """The bytes of entries in one Raft message. One turn applies as many, so that it keeps up with its input."""

    backlog_bytes: int = 4 << 20
    """The bytes that may wait for a disk, a quorum or a reader before their senders wait too (docs/decisions/0037)."""

    chunk: int = 32
    """The number of items that a scan looks at for one unit of work."""
    sorted_at_once: int = 2048
    """The number of items that one step sorts. It must be at least 4."""
    moved_messages: int = 256
    """The maximum number of messages that one step of compaction moves."""
    snapshot_steps: int = 64
    """The maximum number of steps for preparing one snapshot of a replica.

    After the last one, the snapshot is written, so that the Raft log cannot grow without limit. The next snapshot moves
    the messages that are left in a sparse segment.
    """
    delivery_run: int = 8
    """The number of messages from which a consumer reads them together. Fewer are cheaper to read one by one."""

    def scale_segment_size(self, stream_bytes: int) -> int:
        """Return the smallest sensible size of a segment for a stream with ``stream_bytes``."""
        return min(stream_bytes // self.segments_per_stream, self.segment_bytes_max)

    def count_bytes_per_step(self) -> int:
        """Return how many bytes one step compresses, or encodes or parses for a backup. It takes a few milliseconds."""
        return max(self.write_bytes // 4, 2 * self.compressed_block_bytes)

    def count_messages_per_step(self) -> int:
        """Return how many cached messages one step moves to disk, or how many message IDs it encodes."""
        return max(self.cached_messages // 4, 2)

    def count_pages_per_step(self) -> int:
        """Return how many modified index pages one step writes."""
        return max(self.cached_pages // 8, 1)

    def estimate_page_cost(self) -> int:
        """Return the cost of searching or rewriting one index page during compaction, as a number of moved messages."""
        return max(self.moved_messages // 16, 1)


DEFAULT_SIZES: Final = Sizes()
