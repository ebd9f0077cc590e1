"""Corrects the outcomes of stream deletions in the history of a real cluster.

The checkers forget a stream's messages when its deletion is confirmed. A real server can confirm a deletion late, not
at all or wrongly. The checkers would then confuse two streams of the same name, or forget messages that still exist.
"""

from msgspec.structs import replace

from sim.checkers.evidence import Evidence, Request, collect
from sim.histories.history import History
from sim.histories.records import Action, Completed, Observed, Outcome, Record, Requested


def correct_stream_deletions(history: History) -> History:
    """Return a history in which each deletion is confirmed where it took effect, or ``history`` if none differs."""
    overtaken = _find_overtaken_deletes(collect(history))
    doubtful = _find_unapplied_deletes(history) | {each.operation for each in overtaken.values()}
    if not doubtful:
        return history
    records: list[Record] = []
    for record in history.records:
        if isinstance(record, Requested) and record.operation in overtaken:
            # The original request stays unanswered, because a retry may also delete the new stream.
            applied = replace(overtaken[record.operation], at=record.at, operation=-record.operation)
            records += [applied, Completed(record.at, applied.client, applied.operation, Outcome.OK)]
        if isinstance(record, Completed) and record.operation in doubtful:
            records.append(replace(record, outcome=Outcome.UNKNOWN, error=""))
        else:
            records.append(record)
    return History(records=records)


def _find_unapplied_deletes(history: History) -> set[int]:
    """Return each deletion that got "stream not found" for a stream that still exists at the end.

    nats-server can send that reply soon after a restart.
    """
    actions, existing = (Action.CREATE_STREAM, Action.DELETE_STREAM), {each.stream for each in history.of(Observed)}
    last = {each.target: each for each in history.of(Requested) if each.action in actions and each.target in existing}
    deletes = {each.operation for each in last.values() if each.action is Action.DELETE_STREAM}
    return deletes & {each.operation for each in history.of(Completed) if each.error == "stream not found"}


def _find_overtaken_deletes(evidence: Evidence) -> dict[int, Requested]:
    """Return the deletions that were still unconfirmed when their stream was recreated, by the creation's operation."""
    overtaken, deletes = dict[int, Requested](), dict[str, Request]()
    for request in evidence.asked(Action.CREATE_STREAM, Action.DELETE_STREAM):
        if request.record.action is Action.DELETE_STREAM:
            deletes[request.record.target] = request
        else:
            delete = deletes.pop(request.record.target, None)
            if delete and delete.effective_by > request.invoked and _has_restarted_sequences(evidence, request):
                overtaken[request.record.operation] = delete.record
    return overtaken


def _has_restarted_sequences(evidence: Evidence, create: Request) -> bool:
    """Return whether ``create`` made a new stream. The request also succeeds if the old stream still exists."""
    stored = [each for each in evidence.publishes.get(create.record.target, []) if each.seq and not each.duplicate]
    highest = max((each.seq for each in stored if each.effective_by <= create.invoked), default=1)
    return any(each.seq <= highest for each in stored if each.invoked > create.invoked)
