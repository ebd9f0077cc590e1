"""``python -m benchmarks.wide``."""

from __future__ import annotations

import sys

from benchmarks.wide.command import main

sys.exit(main())
