"""``python -m tools.recorded_answers``: record the responses to every trace, and their digests.

The command writes ``sim/traces/recorded_digests.txt`` and ``sim/traces/recorded_responses.zip``. It plays the
traces that are new or changed, or all of them with ``--anew``. Before you accept changed responses, compare them with
those of nats-server (docs/test-an-implementation/vectors.md).
"""

import json
import sys
from argparse import ArgumentParser
from collections.abc import Iterable
from zipfile import ZIP_LZMA, ZipFile, ZipInfo

from refjs.conform.traces.compare import Observations
from refjs.conform.traces.run import normalized_refjs_replies
from refjs.conform.traces.trace import Trace, has_restarts
from sim.traces.adaptation import NamedTrace, list_recorded_traces
from sim.traces.recorded_digests import (
    FILE,
    load_recorded_digests,
    response_digest,
    strip_cluster_details,
    trace_digest_key,
)
from sim.traces.recorded_responses import ARCHIVE, archive_file_for_trace, load_trace_responses


def answers_to(trace: Trace) -> str:
    """Return the digest of the responses of refjs."""
    return response_digest(_played(trace))


def _played(trace: Trace) -> Observations:
    return strip_cluster_details(normalized_refjs_replies(trace), restarts=has_restarts(trace))


def write_archive(named_traces: Iterable[tuple[NamedTrace, Observations]]) -> None:
    """Replace the archive. The same responses always give the same bytes."""
    files: dict[str, list[str]] = {}
    for named, responses in named_traces:
        files.setdefault(archive_file_for_trace(named.name), []).append(
            f"{trace_digest_key(named.trace)} {json.dumps(responses)}\n"
        )
    with ZipFile(ARCHIVE, "w") as archive:
        for name, lines in files.items():
            archive.writestr(ZipInfo(name), "".join(lines), ZIP_LZMA)


def main() -> int:
    """Write both files, and name the traces whose responses have changed."""
    parser = ArgumentParser(prog="python -m tools.recorded_answers", description=__doc__)
    parser.add_argument("--anew", action="store_true", help="play all cases, which takes three minutes")
    again: bool = parser.parse_args().anew
    known, digests, kept = load_recorded_digests(), dict[str, str](), list[tuple[NamedTrace, Observations]]()
    for named in list_recorded_traces():
        key, responses = trace_digest_key(named.trace), None if again else load_trace_responses(named)
        responses = _played(named.trace) if responses is None else responses
        digest = response_digest(responses)
        digests[key] = digest if again else known.get(key, digest)
        if digest != known.get(key, digest):
            print(f"other answers: {named.name}")
        if digest == digests[key]:
            kept.append((named, responses))
    FILE.write_text("".join(f"{key} {digest}\n" for key, digest in digests.items()), encoding="ascii")
    write_archive(kept)
    return 0


if __name__ == "__main__":
    sys.exit(main())
