"""Searches for failing traces with new seeds, or replays one seed."""

from __future__ import annotations

import argparse
import secrets
import sys
import time
import traceback

from tests.properties.storage.model.trace import play


def main() -> int:
    """Print each failing seed, and return 1 if there was any."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=1, help="how long to search")
    parser.add_argument("--first", type=int, default=secrets.randbelow(10**9), help="the first seed of the search")
    parser.add_argument("--seed", type=int, help="replay this seed and print its steps")
    parser.add_argument("--only", default="", help="a comma-separated list of the features that traces may enable")
    arguments = parser.parse_args()
    only = frozenset(filter(None, arguments.only.split(",")))
    if arguments.seed is not None:
        play(arguments.seed, only=only)
        return 0
    end, seed, failed = time.monotonic() + 60 * arguments.minutes, arguments.first, 0
    while time.monotonic() < end:
        try:
            play(seed, only=only)
        except Exception as error:  # noqa: BLE001 - a crash of the server is a finding too
            failed += 1
            frame = traceback.extract_tb(error.__traceback__)[-1]
            print(f"seed {seed}: {frame.name}:{frame.lineno}: {error!r:.160}", flush=True)
        seed += 1
    print(f"{seed - arguments.first} traces from seed {arguments.first}, {failed} failed")
    return int(failed > 0)


sys.exit(main())
