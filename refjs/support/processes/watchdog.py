"""A program that kills the servers if the process that started them dies, even by SIGKILL.

Each line of standard input is a process group ID to watch, or its negative to stop watching it. The input ends when the
parent process ends. The program is run as a script, so it imports nothing from refjs.
"""

import os
import signal
import sys
from contextlib import suppress


def main() -> None:
    """Wait for the end of the input, and kill the process groups that are still watched."""
    groups: set[int] = set()
    for number in map(int, sys.stdin):
        if number > 0:
            groups.add(number)
        else:
            groups.discard(-number)
    for group in groups:
        with suppress(OSError):
            os.killpg(group, signal.SIGKILL)


if __name__ == "__main__":
    main()
