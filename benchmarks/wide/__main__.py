"""``python -m benchmarks.wide``."""

import sys

from benchmarks.wide.command import main

sys.exit(main())
