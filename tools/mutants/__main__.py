"""The entry point of ``python -m tools.mutants``."""

from tools.mutants.runner import main

if __name__ == "__main__":
    raise SystemExit(main())
