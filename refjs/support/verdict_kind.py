"""The kinds of verdict on a run."""

from enum import StrEnum, unique


@unique
class Kind(StrEnum):
    """The kind of a verdict. A safety violation is a bad event, and a liveness violation is a lack of progress."""

    OK = "ok"
    SAFETY = "safety"
    LIVENESS = "liveness"
    STUCK = "stuck"
    """The simulation could not continue, or its clients could never start."""
    ALLOWED_LOSS = "allowed-loss"
    """Acknowledged messages were lost to faults that no cluster of this size can survive."""
