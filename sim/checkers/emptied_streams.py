"""Takes the messages of the streams that have restarted empty out of a history (CLU-REC-012).

A memory stream with one replica loses its messages with its server, and then uses its sequences again. The history
cannot tell which life of the stream a client has seen. The reference judges each life, and the requests that create,
change and delete the stream and its consumers stay in the history.
"""

from msgspec.structs import replace

from refjs.support.wording import join_with_and
from sim.histories.history import History
from sim.histories.records import (
    Began,
    Completed,
    Copies,
    CutBack,
    Elected,
    Invoked,
    Logged,
    Mark,
    Marked,
    Placed,
    Reading,
    Record,
    Requested,
    Summed,
)


def list_emptied_streams(history: History) -> list[str]:
    """Return the streams that have restarted empty."""
    groups = [mark.group for mark in history.of(Marked) if mark.mark is Mark.EMPTIED]
    return sorted({group.rpartition("/")[2].rpartition("-")[0] for group in groups})


def describe_emptied_streams(streams: list[str]) -> str:
    """Return why the messages of ``streams`` are lost."""
    return f"the only server of the memory stream {join_with_and(streams)} stopped"


def drop_emptied_streams(history: History) -> History:
    """Return the history without the messages of the emptied streams and their copies, and without the lost logs."""
    streams = set(list_emptied_streams(history))
    if not streams:
        return history
    for each in history.of(Copies):
        streams |= {each.copy} if each.origin in streams else set()
    emptied = {mark.group: mark.at for mark in history.of(Marked) if mark.mark is Mark.EMPTIED}
    operations: set[int] = set()
    kept: list[Record] = []
    for record in history.records:
        if isinstance(record, Began):
            kept.append(replace(record, consumers=tuple(each for each in record.consumers if _is_kept(each, streams))))
        elif isinstance(record, Logged | Elected | CutBack | Summed):
            kept += [record] if record.at > emptied.get(record.group, -1) else []
        elif isinstance(record, Completed):
            kept += [] if record.operation in operations else [record]
        elif isinstance(record, Requested | Placed) or _is_kept(_name_stream_or_consumer(record), streams):
            kept.append(record)
        elif isinstance(record, Invoked | Reading):
            operations.add(record.operation)
    return History(records=kept)


def _name_stream_or_consumer(record: Record) -> str:
    return next((getattr(record, name) for name in ("stream", "consumer", "copy") if hasattr(record, name)), "")


def _is_kept(name: str, streams: set[str]) -> bool:
    return name.partition("/")[0] not in streams
