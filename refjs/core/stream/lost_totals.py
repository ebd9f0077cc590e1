"""The lost messages that may have held the latest total of a counter (STR-CTR-006).

Such a counter refuses increments, reads and backups, because each of them would use an older total. The user accepts
the loss with a deletion or a purge that would have removed the lost message.
"""

from typing import Final, final

from refjs.core.errors.table import MESSAGE_COUNTER_BROKEN, ApiError
from refjs.core.storage.codec import Reader, Writer
from refjs.core.stream.entries import Purge
from refjs.core.subject.grammar import ANY_REST, has_wildcards, matches
from refjs.core.types.message import StoredMessage
from refjs.core.types.units import Seq, Subject

UNKNOWN_SUBJECT: Final = b""
"""The subject of a message that was lost together with its subject. It may have been the total of any counter."""


def describe_lost_total(seq: Seq, subject: Subject) -> ApiError:
    """Return the error for a request that depends on the lost message ``seq``, which had ``subject``."""
    lost = "its latest total is lost" if subject else "the latest totals of this stream may be lost"
    text = f"{MESSAGE_COUNTER_BROKEN.text}: {lost}; delete message {seq} to continue from the remaining totals"
    return MESSAGE_COUNTER_BROKEN._replace(text=text)


@final
class LostTotals:
    """The losses of one counter stream that the user has not accepted yet."""

    def __init__(self) -> None:
        self.seqs: dict[Subject, Seq] = {}
        """The sequence of the latest lost message on each subject."""

    def add(self, subject: Subject, seq: Seq) -> None:
        """Record the loss of the message ``seq``."""
        self.seqs[subject] = max(seq, self.seqs.get(subject, 0))

    def check_total(self, subject: Subject, last: StoredMessage | None) -> ApiError | None:
        """Return an error unless ``last``, the last message on ``subject``, is readable and later than every loss."""
        error = self.check_latest(subject, 0 if last is None else last.seq)
        if error is None and last is not None and last.find_loss() is not None:
            return describe_lost_total(last.seq, subject)
        return error

    def check_latest(self, pattern: Subject, found: Seq = 0, up_to: Seq | None = None) -> ApiError | None:
        """Return an error if a lost total on ``pattern`` is later than ``found``, and not later than ``up_to``."""
        if not self.seqs:
            return None
        subjects = [each for each in self.seqs if matches(pattern, each)] if has_wildcards(pattern) else [pattern]
        for subject in [*subjects, UNKNOWN_SUBJECT]:
            seq = self.seqs.get(subject, 0)
            if seq > found and (up_to is None or seq <= up_to):
                return describe_lost_total(seq, subject)
        return None

    def accept_deleted(self, seq: Seq) -> bool:
        """Forget the loss of the message ``seq``, and return whether there was one."""
        before = len(self.seqs)
        self.seqs = {subject: each for subject, each in self.seqs.items() if each != seq}
        return len(self.seqs) < before

    def accept_purged(self, entry: Purge) -> None:
        """Forget the losses of the messages that a purge would certainly have removed."""
        self.seqs = {subject: seq for subject, seq in self.seqs.items() if not _removes(entry, subject, seq)}

    def encode_into(self, writer: Writer) -> None:
        """Append the canonical encoding of the losses."""
        subjects = sorted(self.seqs)
        writer.write_blob_list(subjects)
        writer.u64s([self.seqs[each] for each in subjects])

    def decode_from(self, reader: Reader) -> None:
        """Add the losses that ``encode_into`` has encoded."""
        for subject, seq in zip(reader.read_blob_list(), reader.u64s(), strict=False):
            self.add(subject, seq)


def _removes(entry: Purge, subject: Subject, seq: Seq) -> bool:
    if entry.keep or 0 < entry.seq <= seq:
        return False
    return entry.subject in (b"", ANY_REST) or (subject != UNKNOWN_SUBJECT and matches(entry.subject, subject))
