"""Recognises Raft events in the uncompressed route traffic of nats-server 2.10 to 2.15.

Events have the names of ``Cue``.
"""

import struct
from collections.abc import Iterator

from sim.world.message_text import Frame, label_client_data

APPEND_HEADER = struct.Struct("<8xQQ16xH")  # the term, the commit index and the number of entries
ENTRY_HEADER = struct.Struct("<IB")  # the size, which includes the type, and the type
ENTRY_EVENTS = {3: "changes_members", 4: "changes_members", 5: "hands_over", 6: "sends_a_snapshot"}
VOTE_SIZE, APPEND_RESPONSE_SIZE = 17, 25


def consume_route_events(buffer: bytearray, groups: dict[bytes, tuple[int, int]]) -> Iterator[str]:
    """Remove the complete messages from one direction of a route, and yield their sender's events.

    ``groups`` holds the highest term and commit index of each Raft group, and is shared by all routes.
    """
    while (start := buffer.find(b"\r\n") + 2) > 1:
        words = bytes(buffer[:start]).split()
        is_message = words[:1] in ([b"RMSG"], [b"HMSG"]) and words[-1].isdigit()
        end = start + int(words[-1][:10]) + 2 if is_message else start
        if end > len(buffer):
            return
        body = bytes(buffer[start : end - 2])
        del buffer[:end]
        if is_message:  # The route of the system account omits the account before the subject.
            yield from events_in_route_message(words[1] if b"." in words[1] else words[:3][-1], body, groups)


def events_in_route_message(subject: bytes, body: bytes, groups: dict[bytes, tuple[int, int]]) -> Iterator[str]:
    """Yield the events that one routed message shows."""
    if subject.startswith(b"$NRG.V."):
        yield "campaigns"
    elif subject.startswith(b"$JSC.SYNC."):
        yield "installs_a_snapshot"
    elif body.startswith(b'{"stream":') and b'"seq":' in body:
        yield "commits"
    elif subject.startswith(b"$NRG.R.") and len(body) == VOTE_SIZE and body[-1] & 1:
        yield "votes"
    elif subject.startswith(b"$NRG.R.") and len(body) == APPEND_RESPONSE_SIZE and not body[-1]:
        yield "rejects_entries"
    elif subject.startswith((b"$NRG.AE.", b"$NRG.CR.")) and len(body) >= APPEND_HEADER.size:
        term, commit, count = APPEND_HEADER.unpack_from(body)
        if subject.startswith(b"$NRG.AE."):
            yield from new_term_or_commit_events(groups, subject, term, commit)
        at = APPEND_HEADER.size
        while count and at + ENTRY_HEADER.size <= len(body):
            size, kind = ENTRY_HEADER.unpack_from(body, at)
            at, count = at + 4 + size, count - 1
            if kind in ENTRY_EVENTS:
                yield ENTRY_EVENTS[kind]


def label_route_data(data: bytes) -> Frame:
    """Return the label for one write to a route, by the first Raft message in it."""
    subject, _, rest = data[data.find(b"$NRG.") :].partition(b" ")
    head, _, rest = rest.partition(b"\r\n")
    size = head.rpartition(b" ")[2]
    body = rest[: int(size[:10])] if size.isdigit() else b""
    kind, _, group = subject.removeprefix(b"$NRG.").decode(errors="replace").partition(".")
    if kind == "V" or (kind == "R" and len(body) == VOTE_SIZE):
        return Frame("vote", f"{group}: vote request" if kind == "V" else "yes" if body[-1] & 1 else "no")
    if kind == "R" and len(body) == APPEND_RESPONSE_SIZE:
        return Frame("stored" if body[-1] else "rejected", "term {}, index {}".format(*struct.unpack_from("<QQ", body)))
    if kind in ("AE", "CR") and len(body) >= APPEND_HEADER.size:
        term, commit, count = APPEND_HEADER.unpack_from(body)
        return Frame("entries" if count else "heartbeat", f"{group}: term {term}, {count} entries, committed {commit}")
    is_routed = data.startswith((b"RMSG", b"HMSG", b"LMSG")) and b" $SYS." not in data.partition(b"\r\n")[0]
    return Frame("routed" if is_routed else "gossip", label_client_data(data).text)


def new_term_or_commit_events(
    groups: dict[bytes, tuple[int, int]], group: bytes, term: int, commit: int
) -> Iterator[str]:
    """Yield an event if a leader sends a term or a commit index for the first time."""
    known = groups.get(group, (0, 0))
    if (term, commit) > known:
        groups[group] = term, commit
        yield "wins" if term > known[0] else "commits"
