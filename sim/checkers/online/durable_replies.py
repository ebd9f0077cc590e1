"""Checks that whatever a standalone server tells a client about a file stream is durable at that moment (R13).

The checker reads what the server receives and sends. It does not ask the server which fsync a reply awaits.
"""

import re
from collections import deque
from collections.abc import Iterator, Sequence
from typing import Final, final

from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.types.config import PersistMode, StorageKind
from refjs.core.types.message import Message
from refjs.core.wire.operations import Operation
from sim.checkers.online.replica_audit import Auditor, Promises, Store, required_durable_state

_SEQUENCES: Final = (
    re.compile(rb'\n\{"stream":"([^"]+)",(?:"domain":"[^"]*",)? ?"seq":(\d+)'),
    re.compile(rb" \$JS\.ACK\.(?:[^. ]+\.[^. ]+\.)?([^. ]+)\.[^. ]+\.\d+\.(\d+)\.\d+\.\d+\.\d+ "),
    re.compile(rb"\nNats-Stream: (\S+)\r\n(?:Nats-Subject: \S+\r\n)?Nats-Sequence: (\d+)"),
)
"""The stream and the sequence in a publish ack, in a delivery, and in a direct get or a republished message."""
_REQUEST: Final = re.compile(rb"\$JS\.(ACK|API)\.(?!CONSUMER\.MSG\.NEXT\.)")
_REPLY: Final = re.compile(rb"^MSG (\S+) ", re.MULTILINE)
_NOTHING: Final = Promises(0, 0)


@final
class DurableReplies:
    """Follows one process of a standalone server, turn by turn."""

    def __init__(self, auditor: Auditor, store: Store) -> None:
        self._auditor = auditor
        self._store = store
        self._hosts: dict[str, StreamHost] = {}
        self._states: dict[str, Promises] = {}
        """The state of each stream after the latest turn, by group."""
        self._unsynced: deque[tuple[int, str, Promises]] = deque()
        """The states that await an fsync, each after the number of disk writes that it needs and its group."""
        self._durable: dict[str, Promises] = {}
        self._requests: dict[bytes, dict[str, Promises]] = {}
        """For the reply subject of each open request, the states that its response confirms."""
        self._deleted_to: dict[str, int] = {}
        """The last sequence of the deleted streams of each name. A late reply can still refer to such a stream."""

    def check_turn(self, hosts: Sequence[StreamHost], received: Sequence[Operation], sent: Sequence[bytes]) -> None:
        """Record a violation if a power failure after this turn would lose something that ``sent`` reports."""
        before = self._states
        self._follow_streams(hosts)
        for each in received:
            if isinstance(each, Message) and each.reply and (request := _REQUEST.match(each.subject)):
                # Among several operations, a later one can change the state after the response has been made.
                is_lone_ack = request[1] == b"ACK" and len(received) == 1
                self._requests.setdefault(each.reply, self._states if is_lone_ack else before)
        for data in sent:
            for group, told in self._read_reports(data):
                self._check_report(group, told)

    def _follow_streams(self, hosts: Sequence[StreamHost]) -> None:
        disk, before, known = self._store.disk, self._states, self._hosts
        self._hosts = {host.assignment.group: host for host in hosts}
        self._states = {group: required_durable_state(host.replica) for group, host in self._hosts.items()}
        for group, host in known.items():
            if group not in self._hosts:
                self._deleted_to[host.name] = max(self._deleted_to.get(host.name, 0), before[group].last_seq)
        self._unsynced += [(disk.written, *each) for each in self._states.items() if before.get(each[0]) != each[1]]
        while self._unsynced and self._unsynced[0][0] <= disk.durable_writes:
            _, group, self._durable[group] = self._unsynced.popleft()

    def _read_reports(self, data: bytes) -> Iterator[tuple[str, Promises]]:
        for pattern in _SEQUENCES:
            for name, seq in pattern.findall(data):
                groups = [group for group, host in self._hosts.items() if host.name.encode() == name]
                # The bytes do not name the account, so a name that several accounts use is ambiguous.
                if len(groups) == 1 and int(seq) > self._deleted_to.get(name.decode(), 0):
                    yield groups[0], Promises(int(seq), 0)
        for reply in _REPLY.findall(data) if self._requests else ():
            yield from self._requests.pop(reply, {}).items()

    def _check_report(self, group: str, told: Promises) -> None:
        """Compare a report with the durable files, unless all the writes that it needs have been fsynced."""
        host, durable = self._hosts.get(group), self._durable.get(group, _NOTHING)
        if host is None or not _promises_fsync(host):
            return
        live = self._states[group]  # The deletion of a consumer takes its acks with it.
        told = Promises(min(told.last_seq, live.last_seq), min(told.acknowledged, live.acknowledged))
        is_unsynced = any(each == group for _, each, _ in self._unsynced)
        if is_unsynced and (told.last_seq > durable.last_seq or told.acknowledged > durable.acknowledged):
            self._auditor.check_power_loss_durability(self._store, host, told)


def _promises_fsync(host: StreamHost) -> bool:
    config = host.replica.stream.config
    return config.storage is StorageKind.FILE and config.persist_mode is not PersistMode.ASYNC
