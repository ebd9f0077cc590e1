"""Runs refjs with mutants: ``python -m tests.hunting.broken_server 5,8 serve -p 4222 -js``.

The first argument is a list of broken rules by number, or a file of pickled mutants that ``conformance`` has written.
"""

import pickle
import sys
from pathlib import Path

from refjs.cli.main import main
from tests.hunting.broken_rules import BROKEN
from tools.mutants.patch import apply_mutants, mutant_from_patch

if __name__ == "__main__":
    chosen = sys.argv.pop(1)
    if chosen.endswith(".pickle"):
        mutants = pickle.loads(Path(chosen).read_bytes())
    else:
        mutants = [mutant_from_patch(BROKEN[int(number)]) for number in chosen.split(",")]
    with apply_mutants(*mutants):
        sys.exit(main())
