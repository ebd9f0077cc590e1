"""``python -m tests.tools.recorded_answers``: write ``refjs/conform/families/recorded.txt``.

It plays the cases that are new or changed, or with ``--anew`` all.  Whoever changes an answer on purpose lets
nats-server meet the cases first (docs/conformance.md).
"""

from __future__ import annotations

import sys
from argparse import ArgumentParser

from refjs.conform.families.recorded import FILE, anywhere, digest_of, key_of, recorded
from refjs.conform.traces.run import play_here
from refjs.conform.traces.trace import Trace, has_restarts
from sim.clients.scripts import all_recorded


def answers_to(trace: Trace) -> str:
    """Return the digest of what refjs answers."""
    return digest_of(anywhere(play_here(trace), restarts=has_restarts(trace)))


def main() -> int:
    """Write the file, and name the cases whose answers have changed."""
    parser = ArgumentParser(prog="python -m tests.tools.recorded_answers", description=__doc__)
    parser.add_argument("--anew", action="store_true", help="play all cases, which takes three minutes")
    again: bool = parser.parse_args().anew
    known, digests = recorded(), dict[str, str]()
    for name, trace in all_recorded():
        key = key_of(trace)
        digests[key] = answers_to(trace) if again or key not in known else known[key]
        if digests[key] != known.get(key, digests[key]):
            print(f"other answers: {name}")
    FILE.write_text("".join(f"{key} {digest}\n" for key, digest in digests.items()), encoding="ascii")
    return 0


if __name__ == "__main__":
    sys.exit(main())
