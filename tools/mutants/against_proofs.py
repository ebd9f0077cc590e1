"""Measures how many random mutants the proofs reject: ``python -m tools.mutants.against_proofs``.

The mutants are on the lines of the core that the proofs run, outside constructors. Each one meets only the obligations
that run its line, cheapest first, up to the first counterexample. Whether a survivor changes a result is left to you.
"""

import argparse
import random
import sys
from collections import defaultdict
from collections.abc import Callable
from importlib import import_module
from types import FrameType
from typing import Final

from refjs.models.proofs.prover import Obligation, check_obligation, list_obligations
from tools.mutants.operators import generate_module_mutants
from tools.mutants.patch import Mutant, TimeLimitError, apply_mutants, cpu_time_limit

Line = tuple[str, int]

_PACKAGES: Final = {
    "stream": "stream store limits duplicate_window expiry search incremental expected_subjects publish_headers",
    "consumer": "consumer ack_floor pending deadline_heap",
    "replica": "replica retention start_position consumer_changes",
    "jetstream.consumers": "delivery_order",
}
MODULES: Final = [f"refjs.core.{package}.{name}" for package, names in _PACKAGES.items() for name in names.split()]
_SECONDS_PER_PATH: Final = 0.02
"""An obligation that takes longer than this for each of its usual paths is in an endless loop."""


def trace_obligation(obligation: Obligation) -> tuple[int, set[Line]]:
    """Return the number of paths of an obligation, and the lines of ``MODULES`` that they run."""
    modules, lines = {import_module(name).__file__: name for name in MODULES}, set[Line]()

    def record_line(frame: FrameType, _event: str, _argument: object) -> Callable[..., None] | None:
        if (module := modules.get(frame.f_code.co_filename)) is None:
            return None
        lines.add((module, frame.f_lineno))
        return record_line  # type: ignore[return-value]

    sys.settrace(record_line)
    try:
        result = check_obligation(obligation)
    finally:
        sys.settrace(None)
    assert not result.counterexamples, f"{obligation.name} fails without a mutant"
    return result.paths, lines


def find_rejection(mutant: Mutant, obligations: list[tuple[int, Obligation]]) -> str:
    """Return how the first of ``obligations`` to notice the mutant fails, or an empty string."""
    with apply_mutants(mutant):
        for paths, obligation in obligations:
            try:
                with cpu_time_limit(2 + paths * _SECONDS_PER_PATH):
                    result = check_obligation(obligation, lambda _theorem: True)
            except TimeLimitError:
                return f"{obligation.name} does not end"
            if reason := next((each.theorem for each in result.counterexamples if each.is_confirmed), result.obstacle):
                return f"{obligation.name}: {reason}"
    return ""


def main() -> None:
    """Print the verdict on each mutant."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=80, help="the number of mutants")
    parser.add_argument("--seed", type=int, default=2)
    parser.add_argument("--messages", type=int, default=2, help="the highest number of live messages")
    arguments = parser.parse_args()
    reaching: dict[Line, list[tuple[int, Obligation]]] = defaultdict(list)
    for obligation in list_obligations(arguments.messages).values():
        paths, lines = trace_obligation(obligation)
        for line in lines:
            reaching[line].append((paths, obligation))
    every = [each for name in MODULES for each in generate_module_mutants(name) if "__init__" not in each.function]
    mutants = [each for each in every if (each.module, each.line) in reaching]
    functions = {(each.module, each.function) for each in mutants}
    others = sum((each.module, each.function) in functions for each in every) - len(mutants)
    print(f"{len(mutants)} mutants in {len(functions)} functions, which have {others} more on lines that no proof runs")
    random.Random(arguments.seed).shuffle(mutants)
    for number, mutant in enumerate(mutants[: arguments.count], 1):
        reason = find_rejection(mutant, sorted(reaching[mutant.module, mutant.line], key=lambda each: each[0]))
        print(f"{number}. {mutant.story} {f'Rejected by {reason}.' if reason else 'SURVIVES.'}", flush=True)


if __name__ == "__main__":
    main()
