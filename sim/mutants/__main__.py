"""The entry point of ``python -m sim.mutants``."""

from __future__ import annotations

from sim.mutants.runner import main

if __name__ == "__main__":
    raise SystemExit(main())
