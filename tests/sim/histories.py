"""Small hand-built histories for tests of the checkers."""

import re
from collections.abc import Iterable

from sim.checkers.catalogue import check_history
from sim.checkers.verdict import FINDINGS_SHOWN, Kind, Verdict
from sim.histories.history import History
from sim.histories.records import (
    Action,
    Began,
    Completed,
    ConsumerTerms,
    Delivered,
    Ended,
    Invoked,
    Logged,
    Mark,
    Marked,
    Observed,
    Outcome,
    Quieted,
    Record,
    Requested,
    StreamTerms,
)

Records = Iterable[Record | Iterable[Record]]
"""A history as tests write it: records, and groups of records."""

SECOND = 1_000_000_000
CONSUMER = "S/worker"


def acked(
    operation: int, seq: int, start: int, end: int, *, message_id: str = "", duplicate: bool = False
) -> list[Record]:
    """One publish that was acknowledged; its value is its message ID, or ``v`` and its number."""
    value = message_id or f"v{operation}"
    return [
        Invoked(start, "p1", operation, "S", value, message_id),
        Completed(end, "p1", operation, Outcome.OK, seq, duplicate),
    ]


def unknown(operation: int, start: int, *, message_id: str = "", outcome: Outcome = Outcome.UNKNOWN) -> list[Record]:
    """One publish whose client got no response, or got a refusal."""
    value = message_id or f"v{operation}"
    return [Invoked(start, "p1", operation, "S", value, message_id), Completed(start + 5, "p1", operation, outcome)]


def holds(server: str, *messages: tuple[int, str], digest: str | None = None) -> Observed:
    """What ``server`` holds of the stream at the end."""
    last = messages[-1][0] if messages else 0
    return Observed(100, server, "S", last, str(messages) if digest is None else digest, messages)


def led(at: int, server: str, term: int, *, mark: Mark = Mark.LED, group: str = "g") -> Marked:
    """``server`` became the leader of a group."""
    return Marked(at, mark, server, group, term)


def history(*records: Record | Iterable[Record]) -> History:
    """A whole history of two servers, a publisher and a consumer around ``records``."""
    flat: list[Record] = [Began("by hand", 1, ("n1", "n2"), ("p1",), (CONSUMER,))]
    for record in records:
        if isinstance(record, Iterable):
            flat += record
        else:
            flat.append(record)
    return History(records=flat)


def verdict(property_id: str, *records: Record | Iterable[Record]) -> Verdict:
    """The one verdict on a history of ``records``."""
    (found,) = check_history(history(*records), properties=[property_id]).verdicts
    assert unexplained(found) == []
    return found


def unexplained(found: Verdict) -> list[str]:
    """The violations that do not name a request, the expected result, a time and the actual result."""
    form = re.compile(r"\S.*: expected \S.*, but at \d+\.\d{3} s, \S.*", re.DOTALL)
    return [finding for finding in found.findings[:FINDINGS_SHOWN] if not form.fullmatch(finding)]


def quiet(at: int, ended: int) -> list[Record]:
    """The heal at ``at`` and the end of the run."""
    return [Quieted(at), Ended(ended, 1, 1)]


def breaks(found: Verdict, kind: Kind, *words: str) -> bool:
    """Whether the verdict is of ``kind`` and its first finding says all of ``words``."""
    return found.kind is kind and all(word in found.findings[0] for word in words)


def created(
    target: str,
    *,
    at: int = 0,
    operation: int = 900,
    terms: StreamTerms | ConsumerTerms | None = None,
    outcome: Outcome = Outcome.OK,
    error: str = "",
) -> list[Record]:
    """A request to create a stream or a ``stream/consumer``, that took 1 ns."""
    action = Action.CREATE_CONSUMER if "/" in target else Action.CREATE_STREAM
    asked = Requested(
        at,
        "admin",
        operation,
        action,
        target,
        stream=terms if isinstance(terms, StreamTerms) else None,
        consumer=terms if isinstance(terms, ConsumerTerms) else None,
    )
    return [asked, Completed(at + 1, "admin", operation, outcome, error=error)]


def requested(action: Action, target: str, at: int, *, operation: int = 950, seq: int = 0) -> list[Record]:
    """A request that was carried out within 1 ns."""
    return [
        Requested(at, "admin", operation, action, target, seq=seq),
        Completed(at + 1, "admin", operation, Outcome.OK),
    ]


def published(operation: int, seq: int, at: int, *, subject: str = "", expects: int | None = None) -> list[Record]:
    """A publish on a subject, acknowledged after 1 ns."""
    return [
        Invoked(at, "p1", operation, "S", f"v{operation}", subject=subject, expects=expects),
        Completed(at + 1, "p1", operation, Outcome.OK, seq),
    ]


def got(seq: int, at: int, *, delivery: int = 1, number: int = 0, pull: int = 0, consumer: str = CONSUMER) -> Delivered:
    """A delivery of ``v{seq}``, the consumer's ``number``-th."""
    return Delivered(at, "c1", consumer, seq, delivery, f"v{seq}", number, pull)


def log(server: str, index: int, digest: int) -> Logged:
    """The entries that a server knows to be committed in the group ``g``."""
    return Logged(1, server, "g", index, 1, digest, committed=True)
