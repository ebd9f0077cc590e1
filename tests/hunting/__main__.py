"""``python -m tests.hunting`` is an alias for ``python -m sim.mutants --against conform --sockets --score 0``."""

from __future__ import annotations

import sys

from sim.mutants.runner import main

if __name__ == "__main__":
    sys.exit(main(["--against", "conform", "--sockets", "--score", "0", *sys.argv[1:]]))
