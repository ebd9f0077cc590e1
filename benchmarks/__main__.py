"""``python -m benchmarks``: measure refjs beside nats-server."""

import sys

from benchmarks.command import parse_arguments, run

if __name__ == "__main__":
    sys.exit(run(parse_arguments()))
