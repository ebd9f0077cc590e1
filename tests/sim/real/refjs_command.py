"""The command that starts refjs for a run on real processes."""

import shlex
import sys

SERVE = f"{shlex.quote(sys.executable)} -m refjs serve"
REFJS = f"{SERVE} -c {{config}}"
