"""Limits on command-line flags and vector files. Input that exceeds a limit is rejected before any test runs."""

from typing import Final

from refjs.core.types.units import HOUR

MAX_JOBS: Final = 1000
"""The maximum number of concurrent vectors. Each vector needs a thread and a few sockets."""
MAX_SEED: Final = 2**64 - 1
MAX_HOURS: Final = 168
"""The limit, in hours, on the ``--budget`` option of ``refjs conform hunt`` and on the sum of all durations in a
vector.
"""
MAX_RETRY_TIME: Final = HOUR
"""The maximum value of a request step's ``eventually`` option, which retries the request every 50 ms for the given
time.
"""
MAX_STEPS: Final = 1_000_000
"""The maximum number of steps in a vector, counting each repetition."""
MAX_STEP_BYTES: Final = 128 << 20
"""The maximum number of bytes that one step can send."""
MAX_VECTOR_BYTES: Final = 1 << 30
MAX_FILE_BYTES: Final = 64 << 20
"""The maximum size of a vector file or a baseline file."""
MAX_NESTING: Final = 100
"""The maximum JSON nesting depth in a vector file or in a server's response."""


def is_nested_too_deeply(value: object) -> bool:
    """Return whether a JSON value is nested more than ``MAX_NESTING`` levels deep."""
    level = [value]
    for _ in range(MAX_NESTING):
        containers = (
            each.values() if isinstance(each, dict) else each for each in level if isinstance(each, dict | list)
        )
        level = [inner for container in containers for inner in container]
        if not level:
            return False
    return True
