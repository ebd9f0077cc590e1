"""Faults that make a server's disk full or slow, wipe it, or corrupt its files."""

from functools import partial
from typing import Final, final

from refjs.core.types.units import MILLISECOND, Nanos
from refjs.support.wording import format_count
from sim.faults.targets import LEADER, FaultBase, FaultContext, Heal, Held, Host
from sim.histories.records import Mark
from sim.limits import Count, Millis, Repeats
from sim.world.disk import Fate
from sim.world.disk_corruption import (
    FileClass,
    flip_bits,
    flip_bits_near_file_end,
    restore_saved_pages,
    save_random_pages,
    truncate_files,
)

_STALE: Final = "an old piece came back"
CORRUPTIONS: Final = (_STALE, "bits flipped", "files truncated", "writes go astray")
"""The phrases by which the ``detail`` of a history record identifies a fault that corrupts files."""
_FILES: Final = {
    FileClass.LOGS: "log files",
    FileClass.VOTES: "vote files",
    FileClass.META: "metadata files",
    FileClass.STREAMS: "stream files",
}


@final
class DiskFull(FaultBase, tag="disk_full", frozen=True):
    """The server's disk is full, so writes fail. When the fault ends, space is freed and the server restarts."""

    target: str = LEADER

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"the disk of {self.target} is full"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.running([self.target])
        context.record_injected(hosts, "disk full")
        for host in hosts:
            host.disk.full = True
            context.hold(Held.FULL, host, self)

        def heal() -> None:
            emptied = context.release(Held.FULL, hosts, self)
            for host in emptied:
                host.disk.full = False
                context.kill(host, self)
            context.record_healed(hosts, "disk full")
            context.bring_back(emptied, self)

        return heal


@final
class SlowDisk(FaultBase, tag="slow_disk", frozen=True):
    """Every fsync on the server takes ``sync_ms``."""

    target: str = LEADER
    sync_ms: Millis = 500

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"the disk of {self.target} takes {self.sync_ms} ms per fsync"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve([self.target])
        context.record_injected(hosts, "slow disk")
        heals = [
            context.impose(
                f"disk of {host.name}",
                partial(_set_sync_latency, host, self.sync_ms * MILLISECOND),
                partial(_set_sync_latency, host, host.disk.sync_ns),
            )
            for host in hosts
        ]

        def heal() -> None:
            for restore in heals:
                restore()
            context.record_healed(hosts, "slow disk")

        return heal


@final
class LostDisk(FaultBase, tag="lost_disk", frozen=True):
    """The server loses power and its disk is wiped. When the fault ends, the server restarts under the same name."""

    target: str = LEADER

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"{self.target} loses its disk and restarts empty under the same name"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.resolve([self.target])
        for host in hosts:
            context.cut_power(host, Fate.LOST, self)
            host.files.wipe()
            context.history.mark(Mark.WIPED, host.name)
        return partial(context.bring_back, hosts, self)


@final
class BitFlips(FaultBase, tag="bit_flips", frozen=True):
    """The server is killed, and ``bits`` bits are flipped in each file selected by ``files``."""

    target: str = LEADER
    files: FileClass = FileClass.LOGS
    bits: Repeats = 2
    last: bool = False
    """If true, bits flip only in the last 64 bytes of one file, which closely resembles a torn write."""

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        bits = f"{format_count(self.bits, 'bit')} {'flips' if self.bits == 1 else 'flip'}"
        where = "at the end of one" if self.last else "in each"
        return f"{self.target} is killed, and {bits} {where} of its {_FILES[self.files]}"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.running([self.target])
        for host in hosts:
            context.kill(host, self)
            names = (flip_bits_near_file_end if self.last else flip_bits)(
                host.files, context.rng, self.files, self.bits
            )
            context.record_injected([host], f"bits flipped in {len(names)} files")
        return partial(context.bring_back, hosts, self)


@final
class Truncation(FaultBase, tag="truncation", frozen=True):
    """The server is killed, and each file selected by ``files`` is truncated by up to ``bytes_max`` bytes."""

    target: str = LEADER
    files: FileClass = FileClass.LOGS
    bytes_max: Count = 4096

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"{self.target} is killed, and its {_FILES[self.files]} are truncated by up to {self.bytes_max} bytes"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.running([self.target])
        for host in hosts:
            context.kill(host, self)
            names = truncate_files(host.files, context.rng, self.files, self.bytes_max)
            context.record_injected([host], f"{len(names)} files truncated")
        return partial(context.bring_back, hosts, self)


@final
class StaleRestore(FaultBase, tag="stale_restore", frozen=True):
    """One block of each file selected by ``files`` is saved when the fault starts.

    When the fault ends, the server restarts with the stale blocks written back to their original offsets.
    """

    target: str = LEADER
    files: FileClass = FileClass.LOGS

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"{self.target} is restarted with a stale block in each of its {_FILES[self.files]}"

    def inject(self, context: FaultContext) -> Heal:
        pieces = [
            (host, save_random_pages(host.files, context.rng, self.files)) for host in context.running([self.target])
        ]

        def heal() -> None:
            for host, old in pieces:
                context.kill(host, self)
                changed = restore_saved_pages(host.files, old)
                context.record_injected([host], f"{_STALE} in {len(changed)} files")
                context.bring_back([host], self)

        return heal


@final
class MisdirectedWrites(FaultBase, tag="misdirected_writes", frozen=True):
    """The disk writes the next ``count`` appends to the wrong location, overwriting other data.

    The server loses power when the fault ends.
    """

    target: str = LEADER
    count: Count = 1

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        writes = f"{format_count(self.count, 'write')} of {self.target} {'is' if self.count == 1 else 'are'}"
        return f"{writes} misdirected, and then it loses power"

    def inject(self, context: FaultContext) -> Heal:
        hosts = context.running([self.target])
        context.record_injected(hosts, "writes go astray")
        for host in hosts:
            host.disk.misdirect_appends(self.count)

        def heal() -> None:
            for host in hosts:
                host.disk.misdirect_appends(0)
                context.cut_power(host, Fate.LOST, self)
            context.record_healed(hosts, "writes go astray")
            context.bring_back(hosts, self)

        return heal


def _set_sync_latency(host: Host, sync_ns: Nanos) -> None:
    host.disk.sync_ns = sync_ns
