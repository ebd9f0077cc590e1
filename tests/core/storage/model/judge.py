"""Compares a stream's replicas, files and memory with the model."""

from contextlib import suppress
from typing import Final, NamedTuple

from refjs.core.cluster.groups.group_bodies import GroupBodies, is_index_snapshot
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.raft.encoding import decode_snapshot
from refjs.core.replica.stream_bodies import StreamBodies
from refjs.core.storage.body_store import SEGMENT_SHIFT, LostBodyError
from refjs.core.storage.compressed_disk import SUFFIX
from refjs.core.storage.log_segments import offset_in_file
from refjs.core.storage.records import OVERHEAD
from refjs.core.storage.segments import Segments
from refjs.core.stream.store import MessageStore
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import SECOND
from sim.checkers.online.leaks import record_file_and_object_leaks
from sim.checkers.online.plain_files import read_raw_and_decoded_bytes
from sim.histories.history import History
from sim.histories.records import LeaksChecked
from sim.world.disk import SimDisk
from tests.core.storage.model.contents import Contents, Message
from tests.core.storage.model.servers import Servers

_CHECKPOINT_DELAY_MAX: Final = 310 * SECOND
_FILES_MIN: Final = 24
_BYTES_PER_FILE: Final = 250
"""A stream may have ``_FILES_MIN`` files, and one more for this many bytes of messages. Files are tiny in this test."""


class Place(NamedTuple):
    """The bytes of a file on which a message depends."""

    file: str
    at: int
    end: int

    def overlaps(self, other: Place) -> bool:
        """Return whether the two places share a byte."""
        return self.file == other.file and self.at < other.end and other.at < self.end


def held_by(host: StreamHost) -> dict[int, Message | None]:
    """Return the messages of a replica. An unreadable message is None."""
    return {
        each.seq: None if each.find_loss() else Message(each.subject, each.headers(), each.payload())
        for each in host.replica.stream.store.messages()
    }


def matches(host: StreamHost, model: Contents) -> bool:
    """Return whether a replica holds exactly the messages of the model."""
    return held_by(host) == model.messages and host.replica.stream.store.last_seq == model.last_seq


def check_contents(servers: Servers, model: Contents) -> None:
    """Assert that every running replica holds exactly the messages of the model."""
    for name, host in servers.hosts().items():
        held = held_by(host)
        wrong = [seq for seq, each in model.messages.items() if held.get(seq) != each]
        assert not wrong, f"{name} has lost or changed the messages {wrong}"
        assert not held.keys() - model.messages.keys(), f"{name} has removed messages: {held.keys() - model.messages}"
        assert host.replica.stream.store.last_seq == model.last_seq, f"{name} has another last sequence"
    servers.check()
    assert len({host.replica.digest() for host in servers.hosts().values()}) == 1, "the replicas differ"


def check_erased(servers: Servers, names: list[str], tokens: set[bytes]) -> None:
    """Assert that no file of these servers holds an erased message, whether or not the power fails now."""
    for name in names if tokens else ():
        for durable in (False, True):
            for file, data in read_raw_and_decoded_bytes(
                servers.drives[name].files("", durable=durable), servers.keys
            ).items():
                found = [token for token in tokens if token in data]
                assert not found, f"{file} on {name} still has the erased {found}"


def check_idle(servers: Servers) -> None:
    """Give the background work time to finish, and assert that no server writes after that."""
    servers.await_metadata()
    # A server whose disk is nearly full skips each checkpoint, and tries again later.
    timers = [host._checkpoints.timer for host in servers.hosts().values() if not host.engine.logs.disk.is_low]
    is_rested = servers.run_until(lambda: all(each.deadline is None for each in timers), _CHECKPOINT_DELAY_MAX)
    assert is_rested, "an idle stream keeps needing checkpoints"
    servers.run(5 * SECOND)
    before = {name: drive.written for name, drive in servers.drives.items()}
    servers.run(2 * SECOND)
    assert {name: drive.written for name, drive in servers.drives.items()} == before, "an idle server keeps writing"


def check_resources(servers: Servers) -> None:
    """Assert that disk space, the number of files and memory are in proportion to the stored messages."""
    for name, host in servers.hosts().items():
        history, node, store = History(), servers.nodes[name], host.replica.stream.store
        record_file_and_object_leaks(
            history, name, servers.drives[name], node if servers.is_cluster else node.broker, servers.keys
        )
        assert not [what for each in history.of(LeaksChecked) for what in each.needless], history.records
        files = [each for each in servers.drives[name].list("") if "/S-" in each]
        assert len(files) <= _FILES_MIN + store.bytes // _BYTES_PER_FILE, f"{len(files)} files for {store.bytes} bytes"
        assert len(store.cached) <= store.sizes.cached_messages


def places_of(servers: Servers, name: str) -> dict[int, list[Place]]:
    """Return the records of each message on a running server. A copied message also has its original log entry."""
    store = servers.hosts()[name].replica.stream.store
    bodies = _bodies_of(store)
    places: dict[int, list[Place]] = {}
    for message in store.messages():
        origin = 0
        with suppress(LostBodyError):  # An empty message outlives its record.
            origin = bodies.read_body_and_origin_location(message.location)[1] if message.location > 0 else 0
        locations = [each for each in (abs(message.location), origin) if each]
        places[message.seq] = [_place_of(bodies.segments, servers.drives[name], each) for each in locations]
    return places


def saved_places_of(servers: Servers, name: str) -> dict[int, list[Place]]:
    """Return the record of each message according to a replica's checkpoint, to which a restart undoes later moves."""
    saved, bodies = _load_saved_store(servers, name), _bodies_of(servers.hosts()[name].replica.stream.store)
    return {
        each.seq: [_place_of(bodies.segments, servers.drives[name], abs(each.location))]
        for each in (() if saved is None else saved.messages())
        if each.location
    }


def find_checkpointed_seq(servers: Servers, name: str) -> int:
    """Return the stream's last sequence at the newest checkpoint of a running server."""
    if servers.is_cluster:
        saved = _load_saved_store(servers, name)
        return 0 if saved is None else saved.last_seq
    segments = _bodies_of(servers.hosts()[name].replica.stream.store).segments
    return segments.usage.end_index_and_seq(segments.former)[1] if segments.former in segments.usage else 0


def _load_saved_store(servers: Servers, name: str) -> MessageStore | None:
    bodies = servers.hosts()[name].replica.stream.store.body_store
    assert isinstance(bodies, GroupBodies)
    checkpoint = b"" if bodies._log is None else bodies._log.read_checkpoint()
    state = decode_snapshot(checkpoint).data if checkpoint else b""
    return bodies.clone_store_from_snapshot(state, DEFAULT) if is_index_snapshot(state) else None


def checkpoint_place(servers: Servers, name: str) -> Place:
    """Return the header and the newest checkpoint of a running standalone server."""
    segments = _bodies_of(servers.hosts()[name].replica.stream.store).segments
    return Place(segments.name(segments.number), 0, segments.first_offset_and_salt(segments.number)[0])


def last_before(records: dict[int, list[Place]], place: Place) -> int:
    """Return the sequence of the last message whose log entry precedes ``place``, or 0. Copies may follow it."""
    earlier = [(each, seq) for seq in records for each in records[seq] if each < place and not each.overlaps(place)]
    file = max(earlier)[0].file if earlier else ""
    return max([seq for each, seq in earlier if each.file == file], default=0)


def page_places(servers: Servers, name: str) -> list[list[Place]]:
    """Return the records of the copies of each index page on a running server."""
    store, drive = servers.hosts()[name].replica.stream.store, servers.drives[name]
    assert store.pages is not None
    pages = [page for page in store.pages._pages.values() if page.twin]
    return [
        [_place_of(_bodies_of(store).segments, drive, each) for each in (page.location, page.twin)] for page in pages
    ]


def _bodies_of(store: MessageStore) -> StreamBodies:
    bodies = store.body_store.stream_bodies if isinstance(store.body_store, GroupBodies) else store.body_store
    assert isinstance(bodies, StreamBodies)
    return bodies


def _place_of(segments: Segments, drive: SimDisk, location: int) -> Place:
    """Return the bytes of the record at ``location``. In a compressed file, they are the whole file."""
    number = location >> SEGMENT_SHIFT
    file, at = (
        segments.logs._segment_file_name(number),
        offset_in_file(location, segments.usage.raft_log_offset_and_salt(number)[0]),
    )
    if not drive.read_part(file, 0, 1):
        return Place(file + SUFFIX, 0, len(drive.read(file + SUFFIX)))
    return Place(file, at, at + OVERHEAD + int.from_bytes(drive.read_part(file, at, 4), "little"))
