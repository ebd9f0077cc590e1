"""refjs and nats-server behave the same in random JetStream traces, and in traces on which they once differed.

The random traces are stored, and avoid the known bugs. ``make search`` compares the two servers on new ones.
"""

import gzip
from collections.abc import Iterator, Mapping
from itertools import product
from pathlib import Path
from typing import Final

import pytest

from refjs.conform.generator.generate import ANY_SERVER, random_trace
from refjs.conform.hunting.check import check, shrink_deviations
from refjs.conform.hunting.comparisons import UNSTRETCHED, Target
from refjs.conform.hunting.trace_command import describe_deviation
from refjs.conform.traces import trace
from refjs.conform.traces.run import normalized_refjs_replies
from refjs.conform.traces.trace import Trace
from refjs.testing.peer import RealServer
from tests.search.bad_filters import create_with_bad_filters
from tests.search.empty_tokens import ANY_REST, search_empty_tokens
from tests.search.expiry_order import HEADERS, expire_together
from tests.search.first_search import TRACES as FIRST_SEARCHES
from tests.search.header_pairs import WAYS, generate_header_pairs
from tests.search.no_wait_behind_requests import BATCH_PAIRS, pull_behind_requests
from tests.search.schedule_endings import generate_endings
from tests.search.skipped_rollups import TRACES as SKIPPED_ROLLUPS
from tests.search.source_start_updates import generate_start_updates

CORPUS: Final = sorted((Path(__file__).parent / "traces").glob("*.json"))
MIXED: Final = Path(__file__).with_name("mixed_traces.jsonl.gz")


@pytest.fixture(scope="module")
def target(nats_server_binary: Path) -> Iterator[Target]:
    """A nats-server for this module's tests."""
    with RealServer(binary=nats_server_binary) as server:
        yield Target(server.url, at_first=60)


def _assert_same(target: Target, traces: Mapping[str, Trace]) -> None:
    """Fail with the shortest difference, shrunk.  Skip if the machine was too busy for most of the traces."""
    findings = check(target, traces)
    confirmed = {name: finding for name, finding in findings.items() if not finding.inconclusive}
    if confirmed:
        (smallest,) = shrink_deviations(target, [min(confirmed.values(), key=lambda each: len(each.trace.steps))])
        pytest.fail(f"These traces differ: {', '.join(confirmed)}\n{describe_deviation(smallest)}", pytrace=False)
    if len(findings) >= len(traces) / 2:
        pytest.skip(f"this machine is too busy: {len(findings)} of {len(traces)} traces were inconclusive")


@pytest.mark.peer
@pytest.mark.long
def test_random_traces_show_no_difference(target: Target) -> None:
    """In random traces refjs answers, delivers, redelivers and expires as nats-server does, at the same times."""
    lines = gzip.decompress(MIXED.read_bytes()).splitlines()
    _assert_same(target, {f"line {number}": trace.decode(line) for number, line in enumerate(lines, start=1)})


@pytest.mark.peer
@pytest.mark.req("STR-BAT-010", "STR-BAT-014", "STR-BAT-015", "STR-SRC-011", "STR-CTR-002")
@pytest.mark.req("STR-SCH-005", "STR-SCH-008")
@pytest.mark.long
def test_regression_traces_show_no_difference(target: Target) -> None:
    """refjs and nats-server agree on every saved trace in which they once differed."""
    _assert_same(target._replace(factors=UNSTRETCHED), {path.name: trace.read(path) for path in CORPUS})


@pytest.mark.peer("2.15.4")
@pytest.mark.req("STR-SDM-003", "STR-SDM-006")
@pytest.mark.long
def test_messages_that_expire_together_leave_the_same_markers(target: Target) -> None:
    """Each trace expires two messages in one check, by ``max_age``, by their TTLs or by both."""
    cases = product(HEADERS, HEADERS, ["%.a", "%.b"])
    traces = {str(case): expire_together(*case, by_update=False) for case in cases}
    _assert_same(target._replace(factors=UNSTRETCHED), traces)


@pytest.mark.peer("2.15.4")
@pytest.mark.req("STR-SCH-010")
@pytest.mark.long
def test_ended_schedule_leaves_the_same_messages(target: Target) -> None:
    """The traces end a schedule by a firing or a cancellation, with and without interest, and in copies."""
    _assert_same(target._replace(factors=UNSTRETCHED), dict(generate_endings()))


@pytest.mark.peer("2.15.4")
@pytest.mark.req("STR-TRF-006")
def test_get_finds_the_same_subjects_with_empty_tokens(target: Target) -> None:
    """The patterns end in ``>``, because the two types of storage in nats-server disagree about ``*``."""
    cases = product(ANY_REST, ("file", "memory"))
    _assert_same(target, {" ".join(each): search_empty_tokens(*each) for each in cases})


@pytest.mark.peer("2.15.4")
@pytest.mark.req("STR-SRC-012", "CON-SRC-005")
@pytest.mark.long
def test_updated_start_of_a_source_copies_the_same_messages(target: Target) -> None:
    """The origin has interest retention. With limits retention, nats-server has the bug ``source-added-later``."""
    _assert_same(target._replace(factors=UNSTRETCHED), generate_start_updates("interest"))


@pytest.mark.peer("2.15.4")
@pytest.mark.req("CON-CFG-011")
def test_two_bad_filters_get_the_same_error(target: Target) -> None:
    """An invalid filter with ``>`` in the middle can contain an earlier filter."""
    _assert_same(target, {"pairs": create_with_bad_filters(2).trace()})


@pytest.mark.peer("2.15.4")
@pytest.mark.req("CON-POS-014")
@pytest.mark.long
def test_first_search_ends_at_the_same_position(target: Target) -> None:
    """A reset, a resume, an update or a publish starts the search for a waiting pull request."""
    _assert_same(target._replace(factors=UNSTRETCHED), FIRST_SEARCHES)


@pytest.mark.peer("2.15.4")
@pytest.mark.req("CON-PUL-007")
def test_no_wait_request_behind_others_gets_the_same_status(target: Target) -> None:
    """The traces avoid a negative total of batch sizes, which nats-server treats as a very large number."""
    _assert_same(target, {str(each): pull_behind_requests(each) for each in BATCH_PAIRS if sum(each) >= 0})


@pytest.mark.peer("2.15.4")
@pytest.mark.req("STR-SCH-002")
def test_message_with_two_faults_gets_the_same_error(target: Target) -> None:
    """The traces send every pair of faulty headers in a publish, an atomic batch and a fast batch."""
    traces = {name: each for way in WAYS for name, each in generate_header_pairs(way)}
    _assert_same(target._replace(factors=UNSTRETCHED), traces)


@pytest.mark.peer("2.15.4")
@pytest.mark.req("STR-ROL-005")
@pytest.mark.long
def test_rollup_without_interest_leaves_the_same_messages(target: Target) -> None:
    """The rollup is published alone, in a batch or by a schedule, or it is copied from another stream."""
    _assert_same(target._replace(factors=UNSTRETCHED), SKIPPED_ROLLUPS)


def test_trace_round_trips_through_json() -> None:
    """A trace decoded from its JSON equals the original, and gives the same results on refjs."""
    for written in (random_trace(1, number, ANY_SERVER) for number in range(30)):
        read = trace.decode(trace.encode(written))
        assert read == written
        assert normalized_refjs_replies(read) == normalized_refjs_replies(written)
