"""Turns the route traffic of real servers into the events that trigger an ``ambush``."""

from collections.abc import Iterator
from functools import partial
from typing import Final, final

from refjs.core.cluster.routes.frames import MessageBatch, RouteParser
from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.raft import messages as raft
from refjs.testing.route_proxy import Tap
from sim.deployments.real.nats_routes import consume_route_events, new_term_or_commit_events
from sim.world.cues import Cue, Cues

VISIBLE_CUES: Final = (
    Cue.STARTS, Cue.CAMPAIGNS, Cue.VOTES, Cue.WINS, Cue.HANDS_OVER, Cue.COMMITS, Cue.CHANGES_MEMBERS,
    Cue.REJECTS_ENTRIES, Cue.SENDS_A_SNAPSHOT, Cue.INSTALLS_A_SNAPSHOT,
)  # fmt: skip
"""The events that can be seen from outside a server."""


@final
class RouteCues:
    """Emits the events on all routes of one run. The routes may speak the protocol of nats-server or of refjs."""

    def __init__(self, cues: Cues) -> None:
        self.seen: set[Cue] = set()
        self._cues = cues
        for cue in Cue:
            cues.add_listener(cue, partial(self._note_cue, cue))
        self._groups: dict[bytes, tuple[int, int]] = {}

    def _note_cue(self, cue: Cue, _server: str) -> None:
        self.seen.add(cue)

    def emit(self, cue: Cue, server: str) -> None:
        """Report an event on a server."""
        self._cues.emit(cue, server)

    def create_route_reader(self) -> Tap:
        """Return a reader for one direction of a new route."""
        buffer, parser, is_refjs = bytearray(), RouteParser(), False

        def read(sender: str, data: bytes) -> None:
            nonlocal is_refjs
            # The parser of refjs ignores all input after the first line that belongs to another protocol.
            for batch in parser.feed(data):
                for each in batch.messages if isinstance(batch, MessageBatch) else ():
                    is_refjs = True
                    for cue, server in self._find_cues_in_refjs_message(each) if isinstance(each, GroupMessage) else ():
                        self.emit(cue, server)
            if not is_refjs:
                buffer.extend(data)
                for event in consume_route_events(buffer, self._groups):
                    self.emit(Cue(event), sender)

        return read

    def _find_cues_in_refjs_message(self, sent: GroupMessage) -> Iterator[tuple[Cue, str]]:
        match message := sent.message:
            case raft.RequestVote(pre=False):
                yield Cue.CAMPAIGNS, message.source
            case raft.VoteReply(pre=False, granted=True):
                yield Cue.VOTES, message.source
            case raft.TimeoutNow():
                yield Cue.HANDS_OVER, message.source
            case raft.AppendRejected():
                yield Cue.REJECTS_ENTRIES, message.source
            case raft.InstallSnapshot():
                yield Cue.SENDS_A_SNAPSHOT, message.source
                if message.part + 1 == message.parts:
                    yield Cue.INSTALLS_A_SNAPSHOT, message.target
            case raft.AppendEntries():
                for event in new_term_or_commit_events(self._groups, sent.group.encode(), message.term, message.commit):
                    yield Cue(event), message.source
                if any(entry.kind is raft.EntryKind.PEERS for entry in message.entries):
                    yield Cue.CHANGES_MEMBERS, message.source
            case _:
                pass
