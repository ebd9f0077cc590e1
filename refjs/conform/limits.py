"""Upper limits on the numbers in flags and vector files.  Input beyond a limit is refused before anything runs."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from typing import Final

from refjs.types.units import HOUR

MAX_JOBS: Final = 1000
"""Vectors that run at the same time.  Each needs a thread and a few sockets."""
MAX_SEED: Final = 2**64 - 1
MAX_HOURS: Final = 168
"""The budget of a hunt, and the sum of all durations in a vector."""
MAX_RETRY_TIME: Final = HOUR
"""The ``eventually`` of a request, which is sent again every 50 ms."""
MAX_STEPS: Final = 1_000_000
"""The steps of a vector, with each repetition counted."""
MAX_STEP_BYTES: Final = 128 << 20
"""The bytes that one step sends."""
MAX_VECTOR_BYTES: Final = 1 << 30
MAX_FILE_BYTES: Final = 64 << 20
"""The size of a vector file or a baseline."""
MAX_NESTING: Final = 100
"""The depth of a vector file, and of JSON in a server's response."""


def whole_number(lowest: int, highest: int) -> Callable[[str], int]:
    """Return an argparse ``type`` that accepts the integers from ``lowest`` to ``highest``."""

    def parse(text: str) -> int:
        try:
            if lowest <= (number := int(text)) <= highest:
                return number
        except ValueError:
            pass
        raise argparse.ArgumentTypeError(f"must be a whole number from {lowest:,} to {highest:,}")

    return parse


def is_too_deep(value: object) -> bool:
    """Return whether a JSON value has more than ``MAX_NESTING`` levels."""
    level = [value]
    for _ in range(MAX_NESTING):
        containers = (
            each.values() if isinstance(each, dict) else each for each in level if isinstance(each, dict | list)
        )
        level = [inner for container in containers for inner in container]
        if not level:
            return False
    return True
