"""Size estimates for Raft messages, used to simulate links with limited bandwidth."""

from typing import Final

from refjs.core.raft.messages import AppendEntries, InstallSnapshot, Message

_FRAME_BYTES: Final = 40


def estimate_wire_size(message: Message) -> int:
    """Return the approximate size of a message on the wire, in bytes."""
    if isinstance(message, AppendEntries):
        return _FRAME_BYTES + sum(_FRAME_BYTES + len(entry.data) for entry in message.entries)
    return _FRAME_BYTES + (len(message.snapshot.data) if isinstance(message, InstallSnapshot) else 0)
