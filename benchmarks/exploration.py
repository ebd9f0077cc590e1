"""Measures how many client operations an exploration checks in a CPU second.

``python -m benchmarks.exploration`` explores in one process. To measure another version, run this file with that
version's Python from the root of its checkout. An operation is a message that a client publishes to a simulated
server, which includes API requests, pull requests and acks. The time includes generating the plans and checking the
histories. The core must be interpreted.
"""

from __future__ import annotations

import argparse
from collections import Counter, defaultdict
from time import process_time
from unittest.mock import patch

from refjs.core.types.rng import Rng
from sim.cluster.deployment import Port
from sim.exploration import search
from sim.exploration.corpus import Corpus
from sim.plans.seed_corpus import read_seed_corpus
from sim.scenarios.scenario import infrequent_gc
from sim.world.tcp import TcpConnection


def main() -> None:
    """Explore, and print the rate of each scenario and of all together."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.exploration", description=__doc__)
    parser.add_argument("--seconds", type=float, default=240, help="the CPU time (default: %(default)s)")
    parser.add_argument("--seed", type=int, default=1, help="the exploration's seed (default: %(default)s)")
    args = parser.parse_args()
    corpus, operations, seconds = Corpus(), Counter[str](), defaultdict[str, float](float)
    receive = Port.received

    def count(port: Port, connection: TcpConnection, data: bytes) -> None:
        operations["all"] += data.count(b"PUB ")
        receive(port, connection, data)

    names = vars(search)  # Version 0.3.0 has other names for these two functions.
    generate = names.get("generate_plans") or names["plans"]
    scenarios = names.get("fuzzable_scenarios") or names["runnable"]
    plans = generate(Rng(args.seed), corpus, scenarios(), read_seed_corpus(), is_new=True)
    with infrequent_gc(), patch.object(Port, "received", count):
        while seconds["all"] < args.seconds:
            began, before = process_time(), operations["all"]
            played = search.run_plan_with_coverage(next(plans))
            corpus.add_plan_if_new_coverage(played.plan, played.coverage, played.cpu_seconds)
            operations[played.plan.scenario] += operations["all"] - before
            for name in (played.plan.scenario, "all"):
                seconds[name] += process_time() - began
    for name, spent in sorted(seconds.items(), key=lambda each: each[1]):
        print(f"{name:24}{spent:6.0f} s{operations[name] / spent:8.0f} operations/s")


if __name__ == "__main__":
    main()
