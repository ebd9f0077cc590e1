"""The entry point of ``python -m tools.mutants``."""

from __future__ import annotations

from tools.mutants.runner import main

if __name__ == "__main__":
    raise SystemExit(main())
