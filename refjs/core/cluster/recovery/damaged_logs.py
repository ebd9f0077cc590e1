"""Restores a stream's leader if the Raft logs of a majority of its replicas are damaged (docs/decisions/0035).

A replica with a damaged log is fenced, and a leader normally refills its log. If a majority is fenced, no leader can be
elected. Each fenced replica then asks all members how far their logs reach, counting the entries after the damage.

If a majority knows where its log ends, the longest log covers every committed entry. The member with that log fills
its holes with the entries of the others, and the others vote only for a log that is at least as long. An entry that no
member can read is skipped (``recovery.salvage``). Nothing happens while any member is down.
"""

from dataclasses import replace
from typing import Final

from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.logs import ClusterLogs
from refjs.core.cluster.groups.replica_work import LogReport, Topic
from refjs.core.cluster.recovery.salvage import apply_readable_entries, read_intact_entries
from refjs.core.cluster.routes.messages import ReplicaNote
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.raft.durable_state import UNTIL_CAUGHT_UP, Survivors
from refjs.core.raft.encoding import decode_entry, decode_members, encode_entry
from refjs.core.raft.messages import Entry, EntryKind, Members, Snapshot
from refjs.core.raft.recovery import extend_log, resume_voting
from refjs.core.replica.damaged_state import format_ranges
from refjs.core.replica.entries import GroupCodec, PublishBatch, Publishes
from refjs.core.replica.sequence_journal import Applied
from refjs.core.replica.stream_bodies import may_stored_body_differ
from refjs.core.storage.codec import Reader, Writer
from refjs.core.stream.entries import Publish
from refjs.core.types.log_line import Level
from refjs.core.types.units import Seq, ServerId

_ASKED_MAX: Final = 64
"""The number of entries that one round asks for."""


def read_surviving_entries(group: Group) -> Survivors:
    """Return the readable entries after the damage in a fenced replica's log."""
    log = group.raft.state.memory_log
    found = group.raft.state.store.survivors() if group.raft.fenced else None
    if found is None:
        return Survivors({}, 0, is_end_intact=False)
    # A leader may have replaced part of the log since the damage was found, which makes the old entries obsolete.
    last = found.entries.get(log.last_index)
    later = {index: entry for index, entry in found.entries.items() if index > log.last_index}
    if (last is not None and last.term != log.last_term) or any(each.term < log.last_term for each in later.values()):
        return Survivors({}, 0, is_end_intact=False)
    return replace(found, entries=later)


def read_surviving_bodies(group: Group, *, derives: bool) -> dict[Seq, bytes]:
    """Return the published bodies of the messages that a fenced replica had stored after the damage in its log.

    If the stream ``derives`` bodies, omit the messages that it may have changed before storing them.
    """
    entries, bodies = read_surviving_entries(group).entries, dict[Seq, bytes]()
    for index, fact in group.stream_body_store.read_journal().items() if entries else ():
        if index in entries and entries[index].term == fact.term and fact.after > fact.before:
            entry = GroupCodec().decode(entries[index].data)
            messages = entry.messages if isinstance(entry, (Publishes, PublishBatch)) else []
            messages = [entry] if isinstance(entry, Publish) else messages
            if len(messages) == fact.after - fact.before:  # Otherwise, it is not known which ones were refused.
                numbered = enumerate(messages, fact.before + 1)
                bodies |= {seq: each.body for seq, each in numbered if not (derives and may_stored_body_differ(each))}
    return bodies


def members_at_index(group: Group, entries: dict[int, Entry], last: int) -> Members:
    """Return the group's members at the index ``last``, given the readable ``entries`` after the end of its log."""
    changes = [entries[index] for index in sorted(entries) if index <= last and entries[index].kind is EntryKind.PEERS]
    return decode_members(changes[-1].data) if changes else group.raft.members


def _build_log_report(group: Group, found: Survivors, facts: dict[int, Applied]) -> LogReport:
    raft = group.raft
    readable = max([raft.state.memory_log.end, *[(each.term, each.index) for each in found.entries.values()]])
    end = max([readable, *[(fact.term, index) for index, fact in facts.items()]]) if found.damaged_bytes else readable
    is_covered = end > readable or (found.is_end_intact and max(facts, default=0) <= end[1])
    return LogReport(end, not raft.fenced, group.snapshot_index(), raft.me, not raft.fenced or is_covered)


def _possible_members(group: Group, host: StreamHost) -> set[ServerId]:
    """Return all servers that may be members. The membership in a damaged log can be out of date."""
    return {*group.raft.members.everybody(), *[ServerId(each) for each in host.assignment.replica_servers()]}


def request_log_reports(logs: ClusterLogs, group: Group, host: StreamHost) -> None:
    """Start a round in which every other member reports on its log."""
    work, raft, found, writer = group.work, group.raft, read_surviving_entries(group), Writer()
    if group.wanted or raft.state.hard_state.fence >= UNTIL_CAUGHT_UP:
        return
    mine = _build_log_report(group, found, group.stream_body_store.read_journal())
    holes = [index for index in range(raft.last_index + 1, mine.end[1] + 1) if index not in found.entries]
    work.asked_entries = [index for index in holes if index not in work.found_entries][:_ASKED_MAX]
    work.round, work.reports, work.new_entries = logs.now, {raft.me: mine}, []
    writer.u64s([work.round, *work.asked_entries])
    for peer in sorted(_possible_members(group, host) - {raft.me}):
        logs.send(peer, group, Topic.LOG_REQUEST, writer.to_bytes())


def send_log_report(logs: ClusterLogs, group: Group, note: ReplicaNote) -> None:
    """Answer a fenced replica, unless the group has a leader that will repair it."""
    raft, found, writer = group.raft, read_surviving_entries(group), Writer()
    number, *asked = Reader(note.body).u64s()
    if raft.leader:
        return
    mine = _build_log_report(group, found, group.stream_body_store.read_journal())
    entries = [each for index in asked for each in raft.state.store.read(index, 0)]
    entries += [found.entries[index] for index in asked if index in found.entries]
    writer.u64s([number, *mine.end, mine.is_intact, mine.base, mine.is_end_known])
    writer.write_blob_list([encode_entry(each) for each in entries])
    logs.send(note.sender, group, Topic.LOG, writer.to_bytes())


def receive_log_report(logs: ClusterLogs, group: Group, host: StreamHost, note: ReplicaNote) -> None:
    """Record a member's report, and act once all members have reported."""
    work, raft, reader = group.work, group.raft, Reader(note.body)
    number, term, index, is_intact, base, is_end_known = reader.u64s()
    if number != work.round or raft.leader or not raft.fenced:
        return
    work.reports[note.sender] = LogReport((term, index), is_intact == 1, base, note.sender, is_end_known == 1)
    work.new_entries += [decode_entry(each) for each in reader.read_blob_list()]
    if not _possible_members(group, host) <= work.reports.keys():
        return
    work.round, best = 0, max(work.reports.values())
    if 2 * sum([each.is_end_known for each in work.reports.values()]) <= len(work.reports):
        return
    work.found_entries |= {
        asked: [each for each in work.new_entries if each.index == asked] for asked in work.asked_entries
    }
    if best.server != raft.me:
        resume_voting(raft, best.end, logs.now)
    elif len(work.asked_entries) == _ASKED_MAX:
        request_log_reports(logs, group, host)
    else:
        _extend_log_from_reports(logs, group, host, best.end)
        work.found_entries = {}
    group.schedule_processing()


def _extend_log_from_reports(logs: ClusterLogs, group: Group, host: StreamHost, end: tuple[int, int]) -> None:
    """Extend this replica's log to ``end``, skipping the committed entries that no member can read."""
    raft, work, facts = group.raft, group.work, group.stream_body_store.read_journal()
    entries, lost = read_surviving_entries(group).entries, list[int]()
    for index in [each for each in range(raft.last_index + 1, end[1] + 1) if each not in entries]:
        # An index and a term identify an entry. The journal has the term, or else both neighbours must share it.
        before = entries[index - 1].term if index - 1 in entries else raft.state.memory_log.term_at(index - 1)
        after = next((entries[each].term for each in range(index + 1, end[1] + 1) if each in entries), 0)
        terms = {facts[index].term} if index in facts else {before} if before == after else set()
        copies = work.found_entries.get(index, [])
        copies = [each for each in copies if each.term in terms or (not terms and _has_common_last_entry(group, end))]
        if copies:
            entries[index] = copies[0]
        elif index in facts and all(each.base < index for each in work.reports.values()):
            lost.append(index)
        else:
            return
    snapshot = None
    if lost:
        last = max(facts)
        state, loss = apply_readable_entries(group, host, read_intact_entries(group) | entries, last)
        snapshot = Snapshot(last, facts[last].term, members_at_index(group, entries, last), state)
        logs.queue_group_log_line(
            group, Level.ERROR, f"no replica can read the log entries {format_ranges(lost)}: {loss}"
        )
    else:
        logs.queue_group_log_line(
            group, Level.WARN, "the damaged log was repaired with the entries of the other replicas"
        )
    tail = [entries[index] for index in sorted(entries) if snapshot is None or index > snapshot.index]
    extend_log(raft, snapshot, tail)
    resume_voting(raft, end, logs.now)
    if snapshot is not None and not raft.halted:
        group.stream_body_store.finish_index_snapshot()


def _has_common_last_entry(group: Group, end: tuple[int, int]) -> bool:
    """Return whether all logs end with the same entry, in which case they are equal (Log Matching)."""
    return all(each.end == end for each in group.work.reports.values())
