"""The search for a linearization, tested by examples and against the checkers that take the order from sequences."""

from hypothesis import event, given, settings
from hypothesis import strategies as st

from sim.checkers.evidence import Evidence, Publish, Read
from sim.checkers.publish_order import check_expected_last_seq
from sim.checkers.stale_reads import count_misordered_appends, count_misordered_key_ops
from sim.histories.records import Outcome, Reading
from tests.sim.checkers.linearization import ABSENT, append, fetch, linearization, read, write

Span = tuple[int, int]
SPANS = st.tuples(st.integers(0, 14), st.integers(0, 6)).map(lambda pair: (pair[0], pair[0] + pair[1]))


def put(seq: int, span: Span, expects: int | None = None) -> Publish:
    """An acknowledged publish on the one key."""
    publish = Publish("p", f"v{seq}", span[0], subject="k")
    publish.outcome, publish.effective_by, publish.seq, publish.expects = Outcome.OK, span[1], seq, expects
    return publish


def got(seq: int, span: Span, *, asked: int = 0) -> Read:
    """A read that found ``v{seq}``, of the key or of the message ``asked``."""
    subject = "" if asked else "k"
    value = f"v{seq}" if seq else ""
    return Read(Reading(span[0], "r", 1, "S", subject, asked), Outcome.OK, span[1], seq, value)


def test_search_linearizes_overlapping_operations() -> None:
    """Overlapping operations are put into the one order that explains their answers."""
    operations = [read("late", (0, 9), (1, "v1")), write("put", "v1", (2, 5), 1), read("early", (0, 9), (ABSENT, ""))]

    assert linearization(operations, (ABSENT, "")) == ["early", "put", "late"]


def test_stale_read_is_not_linearizable() -> None:
    """A read that begins after a put has ended, and does not find it, cannot be explained."""
    assert linearization([write("put", "v1", (0, 1), 1), read("get", (2, 3), (ABSENT, ""))], (ABSENT, "")) is None


@settings(max_examples=400, deadline=None)
@given(st.lists(st.tuples(SPANS, st.booleans()), max_size=4), st.lists(st.tuples(st.integers(0, 4), SPANS), max_size=4))
def test_kv_checkers_agree_with_the_linearizability_search(
    puts: list[tuple[Span, bool]], gets: list[tuple[int, Span]]
) -> None:
    """The checkers accept puts, conditional puts and gets exactly when some order explains them."""
    writes = [put(seq, span, seq - 1 if exact else None) for seq, (span, exact) in enumerate(puts, start=1)]
    if len(writes) > 2 and writes[1].expects is not None:
        writes[1].expects = 0  # a condition that was not met
    reads = [got(min(seq, len(writes)), span) for seq, span in gets]
    operations = [write(p.value, p.value, (p.invoked, p.effective_by), p.seq, p.expects) for p in writes]
    operations += [read(f"get{n}", (r.invoked, r.effective_by), (r.seq, r.value)) for n, r in enumerate(reads)]

    explained = linearization(operations, (ABSENT, "")) is not None
    event(f"linearizable: {explained}")

    checked = (
        count_misordered_key_ops(writes, reads) == 0 and check_expected_last_seq(Evidence(publishes={"S": writes})).ok
    )
    assert checked is explained


@settings(max_examples=400, deadline=None)
@given(st.lists(SPANS, max_size=4), st.lists(st.tuples(st.integers(1, 4), st.booleans(), SPANS), max_size=4))
def test_stream_checker_agrees_with_the_linearizability_search(
    spans: list[Span], gets: list[tuple[int, bool, Span]]
) -> None:
    """The checker accepts appends and reads of single messages exactly when some order explains them."""
    writes = [put(seq, span) for seq, span in enumerate(spans, start=1)]
    reads = [got(seq if found else 0, span, asked=seq) for seq, found, span in gets if seq <= len(writes)]
    operations = [append(p.value, p.value, (p.invoked, p.effective_by), p.seq) for p in writes]
    operations += [fetch(f"get{n}", (r.invoked, r.effective_by), r.record.seq, r.value) for n, r in enumerate(reads)]

    explained = linearization(operations, ()) is not None
    event(f"linearizable: {explained}")

    assert (count_misordered_appends(writes, reads) == 0) is explained
