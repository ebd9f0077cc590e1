"""A simulated disk that records what a power failure would leave after each of its writes."""

from collections.abc import Callable, Iterator
from copy import deepcopy
from typing import Any, Final

from refjs.core.cluster.groups.group_bodies import open_group_bodies, open_raft_log_file
from refjs.core.raft.durable_state import DiskStore
from refjs.core.raft.messages import EntryKind
from refjs.core.replica.entries import GroupCodec
from refjs.core.replica.replica import Replica
from refjs.core.storage.cipher import Keyring
from refjs.core.storage.disk import Disk
from refjs.core.types.config import StreamConfig
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.rng import Rng
from sim.checkers.online.replica_audit import copy_to_memory_disk
from sim.world.disk import Fate, SimDisk
from sim.world.world import World
from tests.compiled_core import require_interpreted_core

Files = dict[str, bytes]
_WRITES: Final = frozenset({"append", "overwrite", "truncate", "replace", "link", "remove", "sync_now"})


class CrashImages:
    """A ``Disk`` that starts with the durable files of ``start``.

    After each write, ``images`` gets the files that a kill would leave, and the files after each kind of power failure.
    Each image is paired with the value of ``note`` at that time.
    """

    def __init__(self, start: Disk, note: Callable[[], int] = int) -> None:
        require_interpreted_core()  # A compiled disk cannot be copied.
        self._world = World(1)
        self._note = note
        self.inner = SimDisk(self._world, Rng(1))
        self.images: list[tuple[int, Files]] = []
        for name in start.list(""):
            self.inner.append(name, start.read(name))
        self.inner.sync_now()

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401 - a method of ``Disk``
        method = getattr(self.inner, name)

        def write(*arguments: object) -> None:
            method(*arguments)
            self._record()

        return write if name in _WRITES else method

    def _record(self) -> None:
        self.images.append((self._note(), self.inner.files("")))
        for fate in Fate:
            copy = deepcopy(self.inner, {id(self._world): self._world})
            copy._batched_rng = self.inner._batched_rng
            copy.fail_power(fate)
            self.images.append((self._note(), copy.files("")))

    def distinct(self, prefix: str = "") -> Iterator[tuple[int, Files]]:
        """Yield each different state of the files that start with ``prefix``, with the latest note for that state."""
        states = {
            tuple(sorted([item for item in files.items() if item[0].startswith(prefix)])): note
            for note, files in self.images
        }
        for state, note in states.items():
            yield note, dict(state)


def recovered_replica(files: Files, group: str, keys: Keyring) -> Replica:
    """Open a group's files, assert that none is damaged, and return the replica after every entry in the log."""
    disk = copy_to_memory_disk(files)
    position = open_raft_log_file(disk, group, keys).open_with_current_key()
    found = DiskStore(disk, group, position, state_elsewhere=True).recover()
    assert (found.damage, found.hard_state_lost, found.repaired) == ("", False, "")
    bodies = open_group_bodies(disk, group, *position)
    if found.snapshot is None:
        replica = Replica(StreamConfig(name="S"), 0, DEFAULT, bodies)
    else:
        replica = bodies.restore(found.snapshot.data, DEFAULT)
        assert (bodies.check(), replica.stream.store.lost) == ("", [])
    for entry in found.entries:
        if entry.kind is EntryKind.NORMAL:
            replica.apply(GroupCodec().decode(entry.data))
    return replica


def bodies_in(replica: Replica) -> dict[int, bytes]:
    """Return the body of each message by sequence."""
    return {message.seq: message.body for message in replica.stream.store.messages()}
