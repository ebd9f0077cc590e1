"""The records that the simulator and a server process exchange. Each has a kind, four numbers and some bytes."""

import struct
from enum import IntEnum, unique
from typing import Final

HEAD: Final = struct.Struct("=6q")
"""The kind, the number of bytes, and the four numbers."""


@unique
class Kind(IntEnum):
    """The kinds of record, as in ``go/runtime.go``. Each docstring lists the numbers, and then the bytes."""

    STEP = 0
    """To the server: the time, the wall clock's offset, and the CPU time allowed. From it: the next timer."""
    LOG = 1
    LISTEN = 2
    """The port, and whether it is open."""
    CONNECT = 3
    """The connection. To the server: also the port, and the peer's address. From it: the address to dial."""
    CONNECTED = 4
    """The connection, and its local address."""
    DATA = 5
    READ = 6
    """The connection, and how many more bytes its receiver has read."""
    CLOSE = 7
    DISK = 8
    """The time of an fsync, the writes until the power fails, and whether the disk is full."""
    CHANGE = 9
    """The inode, the file's size, the start and the end of the changed range, and the old bytes of that range."""
    SYNCED = 10
    """The inode, and whether the file is new."""
    FILE_EVENT = 11
    POWER_CUT = 12
    LAME_DUCK = 13
    RELOAD = 14
    SHUT_DOWN = 15
    STACKS = 16
    """The server prints the stacks of all goroutines, and exits."""


type Record = tuple[int, int, int, int, int, bytes]
"""The kind, the four numbers and the bytes."""


def encode_record(kind: Kind, first: int = 0, second: int = 0, third: int = 0, data: bytes = b"") -> bytes:
    """Return a record for the server, which reads at most three numbers."""
    return HEAD.pack(kind, len(data), first, second, third, 0) + data
