"""A shrunk trace is matched against the known bugs only if it comes from nats-server."""

from __future__ import annotations

import re

import pytest

from refjs.conform import releases
from refjs.conform.hunting import known_bugs
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.compare import Mismatch
from refjs.conform.traces.run import Finding


def _accepted_ttl(ttl: str) -> Finding:
    builder = TraceBuilder()
    builder.create(allow_msg_ttl=True)
    lane = builder.publish("%.a", headers={"Nats-TTL": ttl})
    mismatch = Mismatch(lane, "[0].json", {"error": {"err_code": 10165}}, {"seq": 1})
    return Finding(builder.trace(), mismatch, {}, {}, nats_release="2.15.4")


def test_a_known_bug_is_recognised_only_on_nats_server() -> None:
    """The same symptom with another value is a new finding, and so is the same trace on another server."""
    finding = _accepted_ttl(str(1 << 64))
    bug = known_bugs.find_matching_bug(finding)
    assert bug is not None
    assert bug.id == "header-overflow"
    assert known_bugs.find_matching_bug(finding._replace(nats_release="")) is None
    assert known_bugs.find_matching_bug(_accepted_ttl("x")) is None


@pytest.mark.parametrize(("place", "is_known"), [("[0].json.storage", True), ("[0].json.streams", False)])
def test_known_bug_is_recognised_in_any_response_that_shows_it(place: str, *, is_known: bool) -> None:
    """The entry names stream info, and the shrunk trace ends with the account's usage."""
    builder = TraceBuilder()
    builder.create()
    builder.publish("%.a", kind="", headers={"Nats-TTL": str(1 << 64)})
    mismatch = Mismatch(builder.ask("INFO"), place, 0, 93)
    finding = Finding(builder.trace(), mismatch, {}, {}, nats_release="2.15.4")
    assert (known_bugs.find_matching_bug(finding, is_shrunk=True) is not None) is is_known
    assert known_bugs.find_matching_bug(finding) is None


def test_known_bugs_have_unique_ids_and_specific_patterns() -> None:
    """A pattern that matches any step would hide new bugs."""
    bugs = [*known_bugs.load_known_bugs(), *known_bugs.load_known_bugs(known_bugs.FIXED_FILE)]
    assert len({bug.id for bug in bugs}) == len(bugs)
    for bug in bugs:
        assert not any(re.search(pattern, "") for steps in bug.steps for pattern in (*steps, bug.shows)), bug.id


def _purged_to_one(release: str) -> Finding:
    builder = TraceBuilder()
    builder.create(storage="file")
    builder.publish("%.a")
    lane = builder.ask("STREAM.PURGE.%S", {"seq": 1})
    return Finding(builder.trace(), Mismatch(lane, "[0].json.purged", 0, 1), {}, {}, nats_release=release)


@pytest.mark.parametrize(("release", "is_known"), [("2.12.0", True), ("2.14.1", True), ("2.14.2", False), ("9", False)])
def test_a_fixed_bug_is_recognised_only_on_the_releases_that_have_it(release: str, *, is_known: bool) -> None:
    """The bug is a new finding if a later release shows it again, or if the trace was not shrunk."""
    bug = known_bugs.find_matching_bug(_purged_to_one(release), is_shrunk=True)
    assert (bug and bug.id) == ("purge-to-one" if is_known else None)
    assert known_bugs.find_matching_bug(_purged_to_one(release)) is None


def test_each_vector_failed_by_old_releases_maps_to_one_fixed_bug() -> None:
    """The share of the bugs that a hunt finds would be too high if the list lacked some."""
    listed = [vector for bug in known_bugs.load_known_bugs(known_bugs.FIXED_FILE) for vector in bug.vectors]
    assert sorted(listed) == sorted(
        {*releases.known_failure_baseline("2.12.0"), *releases.known_failure_baseline("2.14.0")}
    )


@pytest.mark.parametrize(
    ("endpoint", "is_known"),
    [("CREATE.%S.C", True), ("DURABLE.CREATE.%S.C", True), ("CREATE.%S.D", False), ("CREATE.%T.C", False)],
)
def test_bug_of_a_consumer_update_is_not_recognised_for_two_consumers(endpoint: str, *, is_known: bool) -> None:
    """A second consumer without a filter does not remove the filter of the first."""
    builder = TraceBuilder()
    builder.create()
    builder.ask("CONSUMER.CREATE.%S.C.%.a", {"config": {"filter_subject": "%.a"}})
    builder.ask(f"CONSUMER.{endpoint}", {"config": {}})
    builder.publish("%.b")
    mismatch = Mismatch(builder.ask("CONSUMER.INFO.%S.C"), "[0].json.num_pending", 1, 0)
    bug = known_bugs.find_matching_bug(Finding(builder.trace(), mismatch, {}, {}, nats_release="2.15.4"))
    assert (bug and bug.id) == ("filter-removed" if is_known else None)


@pytest.mark.parametrize(("theirs", "name"), [(0, "start-beyond-end"), (2, None)])
def test_message_kept_after_a_reset_explains_only_a_lower_ack_floor(theirs: int, name: str | None) -> None:
    """A new consumer on nats-server starts at the message that refjs has removed."""
    builder = TraceBuilder()
    builder.create(retention="interest")
    builder.ask("CONSUMER.CREATE.%S.C", {"config": {}})
    builder.publish("%.a")
    builder.ask("CONSUMER.RESET.%S.C", {"seq": 18})
    mismatch = Mismatch(builder.ask("CONSUMER.CREATE.%S.D", {"config": {}}), "[0].json.ack_floor.stream_seq", 1, theirs)
    bug = known_bugs.find_matching_bug(Finding(builder.trace(), mismatch, {}, {}, nats_release="2.15.4"))
    assert (bug and bug.id) == name
