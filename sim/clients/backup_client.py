"""A client that backs up a stream, restores the backup under a new name, and compares the two streams' states."""

from hashlib import sha256
from typing import Final, final

import msgspec
from msgspec.structs import replace

from refjs.core.errors import table
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire.client import MsgReceived
from sim.clients.application import Application
from sim.clients.info_responses import Counters
from sim.clients.requester import (
    Object,
    Requester,
    RunOverError,
    UnexpectedResponseError,
    decode_response_or_raise,
    error_code,
)
from sim.histories.records import VectorPlayed
from sim.plans.actions import Backup
from sim.world.s2_blocks import compress_blocks

_TIMEOUT_NS: Final[Nanos] = 10 * SECOND
_CHUNK: Final = 1_024
"""The smallest chunk size that servers support, chosen so that a backup consists of several chunks."""
_FIRST_BLOCK: Final = 10
"""The offset of the first block in a backup, just after the format identifier."""
_CLEARED_NS: Final[Nanos] = 100 * MILLISECOND


@final
class _Response(msgspec.Struct, frozen=True):
    """The fields of snapshot and restore responses that this client reads."""

    config: dict[str, object] = {}
    state: Counters = Counters()
    deliver_subject: str = ""


@final
class BackupClient:
    """A client that backs up a stream and restores it. ``start`` blocks while the simulation keeps running."""

    def __init__(self, app: Application, action: Backup, number: int) -> None:
        self._app = app
        self._action = action
        self._session = app.create_session(action.client, lambda: None, number)
        self._requester = Requester(app.world, self._session)
        self._rng = Rng(app.world.now)
        self._chunks: list[bytes] = []
        self._ended = False

    def start(self) -> None:
        """Take a backup, restore it, and record whether the restored stream matches the original.

        Nothing is recorded if the run ends first.
        """
        since, expected, actual = self._app.world.now, "", ""
        self._session.connect_with_retries()
        self._app.world.wait(since + _TIMEOUT_NS, lambda: self._session.is_connected_and_subscribed)
        try:
            self._restore_backup(self._take_backup())
        except UnexpectedResponseError as error:
            expected, actual = error.args
        except RunOverError:
            # Every request has its own timeout, so the servers have answered in time until the end of the run.
            self._session.crash()
            return
        self._session.crash()
        name, position = f"backup of {self._action.stream}", "restore" if expected else ""
        request = self._requester.last if expected else ""
        said = sha256(b"".join(self._chunks)).hexdigest()[:16]
        self._app.history.add(
            VectorPlayed(
                self._app.world.now, self._action.client, name, since, said, position, expected, actual, request
            )
        )

    def _take_backup(self) -> _Response:
        inbox = self._session.replace_subscription(self._store_and_ack_chunk).decode()
        size = {"chunk_size": _CHUNK, "window_size": 2 * _CHUNK}  # forces the server to wait for acks
        asked: Object = {"deliver_subject": inbox, "no_consumers": not self._action.consumers, **size}
        reported = self._requester.request_api_or_raise(f"STREAM.SNAPSHOT.{self._action.stream}", _Response, asked)
        if not self._app.world.wait(self._app.world.now + _TIMEOUT_NS, lambda: self._ended):
            raise RunOverError
        if not self._ended:
            raise UnexpectedResponseError("a complete backup", f"only {len(self._chunks)} chunks")
        return reported

    def _store_and_ack_chunk(self, message: MsgReceived) -> None:
        """Store a backup chunk, and acknowledge it so that the server sends the next chunk."""
        if message.payload:
            self._chunks.append(message.payload)
        else:
            self._ended = True
        if message.reply:
            self._session.publish(message.reply, b"")

    def _restore_backup(self, taken: _Response) -> None:
        name, backup = self._action.copy, b"".join(self._chunks)
        if self._action.compressed:
            backup = self._compress_backup(backup)
        for _ in range(self._action.damaged):
            self._check_damaged_restore_fails(taken, backup)
        restored = decode_response_or_raise(self._upload_backup(taken, backup), _Response, "the final restore request")
        lasts = not taken.config.get("max_age") and taken.config.get("retention") == "limits"  # no message removal
        wanted = taken.state if self._action.consumers else replace(taken.state, consumer_count=0)
        try:
            if lasts and restored.state != wanted:
                raise UnexpectedResponseError(str(wanted), str(restored.state))
        finally:
            self._requester.request_api_or_raise(f"STREAM.DELETE.{name}", _Response)

    def _compress_backup(self, backup: bytes) -> bytes:
        try:
            return compress_blocks(backup, self._rng)
        except ValueError as error:
            raise UnexpectedResponseError("a backup in valid S2 format", str(error)) from error

    def _check_damaged_restore_fails(self, taken: _Response, backup: bytes) -> None:
        """Check that restoring a truncated backup, or a backup with a flipped bit, fails and creates no stream."""
        at = self._rng.between(_FIRST_BLOCK, len(backup) - 1)
        flipped = bytes([backup[at] ^ 1 << self._rng.below(8)]) + backup[at + 1 :]
        is_cut = self._action.compressed or self._rng.below(2) == 0  # a bit flip may go unnoticed in S2 data
        answer = self._upload_backup(taken, backup[:at] + (b"" if is_cut else flipped))
        if error_code(answer) != table.STREAM_RESTORE.code:
            raise UnexpectedResponseError(f"an error for a backup that is corrupt at byte {at}", answer.decode())
        self._requester.sleep_for(_CLEARED_NS)
        self._requester.request_expecting_error(f"STREAM.INFO.{self._action.copy}", table.STREAM_NOT_FOUND.code)

    def _upload_backup(self, taken: _Response, backup: bytes) -> bytes:
        """Upload a backup, and return the server's final response to the restore."""
        name = self._action.copy
        config = taken.config | {"name": name, "subjects": [f"{name.lower()}.>"]}
        asked: Object = {"config": config, "state": msgspec.to_builtins(taken.state)}
        target = self._requester.request_api_or_raise(f"STREAM.RESTORE.{name}", _Response, asked).deliver_subject
        for at in range(0, len(backup), _CHUNK):
            if answer := self._requester.request(target, backup[at : at + _CHUNK]):
                return answer
        return self._requester.request(target, b"")
