"""A digest of each test case's responses, recorded when refjs and nats-server last agreed on all cases.

A generated test case takes its expected responses from refjs, so a regression in refjs would silently change the
expected responses. The tests detect a regression by comparing the current responses of refjs with the recorded digests.
``python -m tools.recorded_answers`` regenerates the digests.
"""

from collections.abc import Mapping
from functools import cache
from hashlib import blake2b
from pathlib import Path
from typing import Final

import msgspec

from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import UNORDERED, Observations, serialize_without_times
from refjs.conform.traces.normalize import said
from refjs.conform.traces.trace import Trace

FILE: Final = Path(__file__).with_suffix(".txt")
_OF_CLUSTERS: Final = frozenset({"cluster", "alternates", "num_replicas"})
_CREATED: Final = "io.nats.jetstream.api.v1.stream_create_response"
_ELECTED: Final = ".LEADER_ELECTED."


def strip_cluster_details(lanes: Observations, *, restarts: bool = False) -> Observations:
    """Return the observed responses without the details that differ between a cluster and a standalone server.

    The argument ``restarts`` is passed unchanged to the function ``said``.
    """
    kept = {
        lane: [_strip_cluster_fields(each) for each in heard if not _is_election_advisory(each)]
        for lane, heard in lanes.items()
    }
    return {
        lane: sorted(heard, key=serialize_without_times) if lane.startswith(UNORDERED) else heard
        for lane, heard in said(kept, restarts=restarts).items()
    }


def _is_election_advisory(described: Json) -> bool:
    return isinstance(described, dict) and _ELECTED in str(described.get("subject"))


def _strip_cluster_fields(value: Json) -> Json:
    if isinstance(value, list):
        return [_strip_cluster_fields(each) for each in value]
    if isinstance(value, dict):
        if value.get("type") == _CREATED:
            value = {name: _strip_source_status(each) for name, each in value.items()}
        return {name: _strip_cluster_fields(each) for name, each in value.items() if name not in _OF_CLUSTERS}
    return value


def _strip_source_status(value: Json) -> Json:
    """Reduce the status of a mirror or source to the name of its origin stream.

    A cluster may or may not contact the origin stream before it responds to a stream create request. In the create
    response, only the origin stream's name is therefore deterministic.
    """
    if isinstance(value, list):
        return [_strip_source_status(each) for each in value]
    return value.get("name") if isinstance(value, dict) and "lag" in value else value


def trace_digest_key(trace: Trace) -> str:
    """Return the key under which a trace's digest is recorded. Any change to the trace changes the key."""
    return blake2b(msgspec.json.encode(trace), digest_size=5).hexdigest()


def response_digest(lanes: Observations) -> str:
    """Return a digest of a test case's normalised responses, ignoring their arrival times."""
    return blake2b(serialize_without_times(dict(lanes)).encode(), digest_size=3).hexdigest()


@cache
def load_recorded_digests() -> Mapping[str, str]:
    """Return the recorded digest of each case's responses, keyed by ``trace_digest_key``."""
    words = FILE.read_text(encoding="ascii").split()
    return dict(zip(words[::2], words[1::2], strict=True))
