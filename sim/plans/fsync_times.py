"""Places a power failure relative to the servers' periodic fsync.

Each store of nats-server has a timer of its own. It first fires at a random time in the second half of
``sync_interval`` after the store has opened (on 2.10 at its end), and then once in every interval. That timer does not
cover every file, so a plan makes its old content durable with ``Setup.written_back_ms``. A standalone refjs server
fsyncs at the multiples of the interval.
"""


def spread_over_interval(interval_ms: int, number: int) -> int:
    """Return a time within an interval. The numbers 0, 1, 2, 3 ... give 0, 1/2, 1/4, 3/4 ... of it."""
    return interval_ms * int(f"{number % 256:08b}"[::-1], 2) // 256


def find_next_fsync_of_refjs(at_ms: int, interval_ms: int) -> int:
    """Return the time of a standalone refjs server's first fsync from ``at_ms`` on."""
    return -(-at_ms // interval_ms) * interval_ms
