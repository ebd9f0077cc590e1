"""Measures how much of nats-server's source a hunt executes.

``python -m tests.search.server_coverage`` builds nats-server with Go's coverage counters, and runs a hunt on it. A
server that a trace kills writes no counters, so the result is a lower bound.
"""

import argparse
import os
import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from tests.released_server import MODULE, run_go
from tests.search.bug_yield import start_command

FOLDER: Final = Path("build", "server-coverage").resolve()
_FILES: Final = (
    *("stream.go", "consumer.go", "jetstream_batching.go", "filestore.go", "memstore.go", "jetstream_api.go"),
    *("jetstream_cluster.go", "client.go"),
)


def share_by_file(profile: Iterable[str]) -> dict[str, float]:
    """Return the share of each file's statements that were executed, given the lines of a Go coverage profile."""
    total, executed = Counter[str](), Counter[str]()
    for line in profile:
        if not line.startswith("mode:"):
            block, statements, count = line.split()
            name = block.rpartition(":")[0].partition("/v2/server/")[2]
            total[name] += int(statements)
            executed[name] += int(statements) * (int(count) > 0)
    return {name: executed[name] / count for name, count in total.items() if count}


def main() -> int:
    """Run the command, and return its exit code."""
    parser = argparse.ArgumentParser(prog="python -m tests.search.server_coverage", description=__doc__)
    parser.add_argument("--budget", default="10m", help="the hunt's budget (default: %(default)s)")
    args, flags = parser.parse_known_args()
    counters, profile = FOLDER / "counters", FOLDER / "profile.txt"
    shutil.rmtree(counters, ignore_errors=True)
    counters.mkdir(parents=True)
    package = MODULE.partition("@")[0]
    (FOLDER / "go.mod").write_text("module coverage\n", encoding="utf-8")  # ``go install`` ignores -cover.
    run_go(FOLDER, "go", "get", MODULE)
    run_go(FOLDER, "go", "build", "-cover", f"-coverpkg={package},{package}/server", "-o", "nats-server", package)
    hunt = ["conform", "hunt", "--start", start_command(FOLDER / "nats-server"), "--budget", args.budget, *flags]
    subprocess.run([sys.executable, "-m", "refjs", *hunt], env=os.environ | {"GOCOVERDIR": counters}, check=False)
    run_go(FOLDER, "go", "tool", "covdata", "textfmt", f"-i={counters}", f"-o={profile}")
    shares = share_by_file(profile.read_text(encoding="utf-8").splitlines())
    print(*(f"{name:24}{100 * shares[name]:5.1f} %" for name in _FILES), f"{profile} has the details.", sep="\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
