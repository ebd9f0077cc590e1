"""The connections that are not read until a disk, a Raft group or a route has caught up with them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, final

_POLL_SECONDS: Final = 0.002
"""A route's write buffer drains without any event. One timer polls all backlogs, however many connections wait."""


@final
class PausedPublishers:
    """The callbacks that resume the paused connections, by the backlog for which they wait."""

    def __init__(self) -> None:
        self._waiting: dict[Callable[[], bool], list[Callable[[], None]]] = {}

    def resume_when_drained(self, persists: Callable[[], bool], resume: Callable[[], None]) -> None:
        """Call ``resume`` as soon as ``persists`` returns False."""
        if not self._waiting:
            asyncio.get_running_loop().call_later(_POLL_SECONDS, self._resume_drained)
        self._waiting.setdefault(persists, []).append(resume)

    def _resume_drained(self) -> None:
        loop = asyncio.get_running_loop()
        for persists in [each for each in self._waiting if not each()]:
            for resume in self._waiting.pop(persists):
                loop.call_soon(resume)
        if self._waiting:
            loop.call_later(_POLL_SECONDS, self._resume_drained)
