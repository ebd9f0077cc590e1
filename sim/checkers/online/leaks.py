"""Compares the disk space and memory that a server holds at the end of a run with the amount that it needs.

Clients cannot observe a disk or memory leak until the disk is full or the process runs out of memory.
"""

import gc
from collections.abc import Iterator, Mapping
from types import CodeType, FunctionType, ModuleType
from typing import Final

from refjs.core.broker.broker import Broker
from refjs.core.cluster.groups import group_bodies
from refjs.core.cluster.groups.group_bodies import GroupBodies
from refjs.core.cluster.groups.logs import LEFT, META
from refjs.core.cluster.node import Node
from refjs.core.cluster.weakening import Weakening
from refjs.core.consumer.consumer import Consumer
from refjs.core.engine.timers import Timer
from refjs.core.jetstream.consumers.consumer_host import ConsumerHost
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.replica.replica import Replica
from refjs.core.replica.stream_bodies import StreamBodies
from refjs.core.storage.cipher import Keyring
from refjs.core.storage.compressed_disk import SUFFIX
from refjs.core.storage.headroom import RESERVE
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.segments import Segments
from sim.checkers.online.plain_files import read_raw_and_decoded_bytes
from sim.histories.history import History
from sim.histories.records import Erased, LeaksChecked
from sim.world.disk import SimDisk

_IN_USE: Final = 2.25
"""The highest allowed ratio of a stream's file size to its live data.

Each segment file may be half empty, which gives a ratio of 2. A further 0.25 allows for unused space that is too small
to be worth compacting.
"""
_SPARE: Final = 8
"""The number of extra segment files allowed, to hold two copies of the saved state and garbage not yet counted."""
_CHECKPOINTS: Final = 3
"""The number of checkpoint files allowed: the two newest, and one that a crash has left behind."""
_STATE: Final = 2_048
"""The approximate size in bytes of the saved state at the start of a segment file, which matters in small files."""
_STATES: Final = (StreamHost, Replica, ConsumerHost, Consumer)
_NOT_ENTERED: Final = (History, type, ModuleType, CodeType, SimDisk, bytes, str, int)


def record_file_and_object_leaks(
    history: History, server: str, disk: SimDisk, core: Broker | Node, keys: Keyring
) -> None:
    """Record a server's leaked files and objects.

    A server with a damaged disk is skipped, because the server may keep damaged files for the operator to inspect.
    """
    broker = core if isinstance(core, Broker) else core.broker
    assert broker.jetstream is not None, "every simulated server has JetStream"
    if broker.jetstream.ended or not disk.is_healthy or disk.full:
        return
    hosts = [host for streams in broker.jetstream.streams.values() for host in streams.hosts.values()]
    if isinstance(core, Node):
        folders = [f"{group.name}/" for group in core.groups()]
    else:
        folders = [f"streams/{each.group}" for each in broker.jetstream.assignments()]
    found = [*_find_leaked_files(disk, folders), *_find_leaked_objects(core, hosts)]
    found += [what for host in hosts for what in _find_wasted_space(disk, host)]
    erased = [each.text for each in history.of(Erased)]
    found += find_unerased_texts(disk.files(""), keys, erased) if erased else []
    history.add(LeaksChecked(history.now, server, tuple(found)))


def _find_leaked_files(disk: SimDisk, folders: list[str]) -> list[str]:
    needed = (*folders, f"{META}/", LEFT, "meta", RESERVE)
    return [
        f"the file {name}, which belongs to none of its streams"
        for name in disk.list("")
        if not name.startswith(needed)
    ][:1]


def find_unerased_texts(files: Mapping[str, bytes], keys: Keyring | None, texts: list[str]) -> list[str]:
    """Describe each of ``texts`` that a file still holds, even in compressed or encrypted form."""
    plain = read_raw_and_decoded_bytes(files, keys)
    return [f"the erased {text!r} in {name}" for text in texts for name in plain if text.encode() in plain[name]]


def _find_wasted_space(disk: SimDisk, host: StreamHost) -> Iterator[str]:
    """Yield descriptions of wasted space in a stream's segments and of errors in the server's usage accounting."""
    store = host.replica.stream.store
    if not isinstance(store.body_store, StreamBodies | GroupBodies):
        return
    segments, counted = store.body_store.segments, StreamBodies(Segments(MemoryDisk(), ""))
    # A replica that has not written a segment yet has all its data in the Raft log. Segments left by an earlier process
    # are removed when the replica writes its first segment.
    if not segments.number:
        return
    for location, size in store.locations():
        counted.mark_in_use(location, size)
    believed, used = segments.usage.used(), counted.segments.usage.used()
    for number in sorted({*believed, *used}):
        kept, needed = believed.get(number, 0), used.get(number, 0)
        if kept != needed:
            yield f"{kept} bytes of {segments.name(number)}, of which {needed} are in use"
    stored = disk.files(segments.name(0).rpartition("/")[0] + "/")
    files = {name.removesuffix(SUFFIX): data for name, data in stored.items()}
    checkpoints = [name for name in files if name.rpartition("/")[2].startswith(group_bodies.CHECKPOINTS)]
    for name in sorted(checkpoints, key=lambda name: int(name.rpartition(".")[2]))[-_CHECKPOINTS:]:
        del files[name]
    for name in sorted(files.keys() - {segments.name(number) for number in (*believed, segments.number)})[:1]:
        yield f"the file {name}, although it needs none of the data in it"
    sizes, in_use = [len(data) for data in files.values()], sum(used.values()) + _STATE * len(used)
    usual = store.sizes.wasted_bytes // 2 if isinstance(store.body_store, GroupBodies) else store.sizes.segment_bytes
    if sum(sizes) > _IN_USE * in_use + _SPARE * max([usual, *sizes]):
        yield f"{sum(sizes)} bytes in {len(sizes)} segments of {host.name}, although only {in_use} bytes are in use"
    if not store.discarded.is_empty():
        yield f"purged messages of {host.name} in memory"


def _find_leaked_objects(core: Broker | Node, hosts: list[StreamHost]) -> list[str]:
    """Return a description of a deleted stream or consumer that is still reachable from the core, if there is one."""
    needed: set[int] = set()
    for host in hosts:
        needed.update(map(id, (host, host.replica, *host.consumers.values(), *host.replica.consumers.values())))
    seen: dict[int, tuple[object, str]] = {id(core): (core, "")}
    ahead: list[object] = [core]
    while ahead:
        holder = ahead.pop()
        if isinstance(holder, Weakening):  # These callbacks lead out of the server, into the whole simulation.
            callbacks = holder.is_paused, holder.find_consumer_leader, holder.note_stream
            seen |= {id(each): (each, "") for each in callbacks}
        by = type(holder).__name__ if type(holder).__module__.startswith("refjs.") else seen[id(holder)][1]
        for each in holder.__closure__ or () if isinstance(holder, FunctionType) else gc.get_referents(holder):
            if id(each) in seen or isinstance(each, _NOT_ENTERED) or _is_idle_timer(each):
                continue
            if isinstance(each, _STATES) and id(each) not in needed:
                return [f"a deleted {type(each).__name__} in memory, because {by} still refers to it"]
            seen[id(each)] = each, by
            ahead.append(each)
    return []


def _is_idle_timer(thing: object) -> bool:
    """Return whether an object is a timer with no deadline.

    The timer queue keeps references to a few inactive timers, so objects reachable from an inactive timer are not
    leaks.
    """
    return isinstance(thing, Timer) and thing.deadline is None
