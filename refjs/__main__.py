"""Runs the ``refjs`` command for ``python -m refjs``."""

import sys

from refjs.cli.main import main

if __name__ == "__main__":
    sys.exit(main())
