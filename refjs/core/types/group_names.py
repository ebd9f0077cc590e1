"""The Raft group names that API responses and monitoring pages show (CLU-INF-004).

A consumer has no Raft group of its own. It still gets its own name, because tools identify a consumer by that name.
"""

from typing import Final

from refjs.core.types.config import StorageKind
from refjs.core.types.peer_id import peer_id

_TOKEN_SIZE: Final = 8
_KIND_AT: Final = -_TOKEN_SIZE - 2


def public_stream_group_name(group: str, replicas: int, storage: StorageKind) -> str:
    """Return the public name of the stream group whose internal name is ``group``."""
    return f"S-R{replicas}{'M' if storage is StorageKind.MEMORY else 'F'}-{group[-_TOKEN_SIZE:]}"


def public_consumer_group_name(stream_group: str, consumer: str, replicas: int, *, in_memory: bool) -> str:
    """Return the public group name of a consumer, given the public name of its stream's group."""
    kind = "M" if in_memory else stream_group[_KIND_AT]
    return f"C-R{replicas}{kind}-{peer_id(stream_group[-_TOKEN_SIZE:] + consumer)}"
