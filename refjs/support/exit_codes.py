"""The exit codes of all commands that give a verdict. Their output says which kind of failure they found.

``refjs explain`` has the codes of monitoring plugins instead, and ``refjs serve`` has those of nats-server.
"""

from enum import IntEnum, unique


@unique
class Exit(IntEnum):
    """An exit code."""

    PASSED = 0
    FAILED = 1
    INVALID = 2
    """The command line or an input file is invalid, or the command cannot run here."""
    UNREACHABLE = 3
    TRACES_INTERRUPTED = 4
    """``refjs conform trace`` was interrupted, and has reported what it had found."""
    INTERNAL_ERROR = 5
    INCONCLUSIVE = 6
    INTERRUPTED = 130
