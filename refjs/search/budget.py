"""The time budget of a search."""

import time
from collections.abc import Iterable, Iterator
from typing import final


@final
class Budget:
    """A time limit that runs from its creation. With None, there is no limit."""

    def __init__(self, seconds: float | None = None) -> None:
        self._end = None if seconds is None else time.monotonic() + seconds
        self._has_yielded = False

    @property
    def is_limited(self) -> bool:
        """Whether there is a limit."""
        return self._end is not None

    def is_spent(self) -> bool:
        """Return whether the time is up."""
        return self._end is not None and time.monotonic() >= self._end

    def limit[Item](self, items: Iterable[Item]) -> Iterator[Item]:
        """Yield items until the time is up. The very first item is always yielded, so a search examines something."""
        for item in items:
            if self._has_yielded and self.is_spent():
                return
            self._has_yielded = True
            yield item
