"""Tells the embedder that a turn has added to a full backlog, so that it can stop reading from the publisher."""

from __future__ import annotations

from collections.abc import Callable
from typing import final


@final
class Congestion:
    """The backlog of a disk, a Raft group or a route, which the latest turn has found full."""

    __slots__ = ("persists",)

    def __init__(self) -> None:
        self.persists: Callable[[], bool] | None = None
        """Returns whether that backlog has yet to drain. The embedder resets it to None before each turn."""
