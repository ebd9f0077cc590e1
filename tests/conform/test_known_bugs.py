"""A shrunk trace is matched against the known bugs only if it comes from nats-server."""

from __future__ import annotations

import re

from refjs.conform.hunting import known_bugs
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.compare import Mismatch
from refjs.conform.traces.run import Finding


def _accepted_ttl(ttl: str) -> Finding:
    builder = TraceBuilder()
    builder.create(allow_msg_ttl=True)
    lane = builder.publish("%.a", headers={"Nats-TTL": ttl})
    mismatch = Mismatch(lane, "[0].json", {"error": {"err_code": 10165}}, {"seq": 1})
    return Finding(builder.trace(), mismatch, {}, {}, from_nats_server=True)


def test_a_known_bug_is_recognised_only_on_nats_server() -> None:
    """The same symptom with another value is a new finding, and so is the same trace on another server."""
    finding = _accepted_ttl(str(1 << 64))
    bug = known_bugs.match(finding)
    assert bug is not None
    assert bug.id == "header-overflow"
    assert known_bugs.match(finding._replace(from_nats_server=False)) is None
    assert known_bugs.match(_accepted_ttl("x")) is None


def test_every_known_bug_has_its_own_id_and_needs_certain_steps() -> None:
    """A pattern that matches any step would hide new bugs."""
    bugs = known_bugs.read()
    assert len({bug.id for bug in bugs}) == len(bugs)
    for bug in bugs:
        assert not any(re.search(pattern, "") for steps in bug.steps for pattern in (*steps, bug.shows)), bug.id
