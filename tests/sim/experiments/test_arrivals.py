"""Messages arrive whether or not the servers are well, and each ends in exactly one figure."""

from itertools import pairwise
from math import inf
from statistics import mean, stdev

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from refjs.core.types.units import SECOND
from sim import Experiment, Retry
from sim.clients.offering import list_arrival_times
from sim.plans.actions import Arrivals, Offer
from sim.report.content import build_report_data


def build(servers: int = 1, duration: float = 10, **options: object) -> Experiment:
    """Return an experiment on refjs."""
    return Experiment(servers, release="refjs", duration=duration, **options)


def test_rate_above_the_round_trip_is_offered_in_full() -> None:
    """One message at a time would allow only about 130 a second."""
    result = build(3, 2).publish(200).run()
    assert (result.offered, result.acknowledged) == (400, 400)


def test_outage_leaves_a_backlog_and_shows_in_the_percentiles() -> None:
    """Four of ten seconds without a server delay 40 % of the messages."""
    result = build().publish(20).consume().pause("n1", at=3, lasting=4).run()
    assert (result.offered, result.acknowledged, result.stored_twice) == (200, 200, 0)
    assert result.peak_backlog == pytest.approx(80, abs=10)
    assert result.latency_p50_ms < 10
    assert (result.latency_p99_ms / 1_000, result.end_to_end_p99_seconds) == pytest.approx((4, 4), abs=0.5)


def test_full_buffer_refuses_with_a_reason() -> None:
    """The refused messages never get an ack, so they are the slowest."""
    result = build().publish(10, buffer=5).kill("n1", at=2.95, lasting=3).run()
    assert result.reasons == {"gave up: the buffer was full": result.refused}
    assert (result.acknowledged + result.refused, result.peak_backlog, result.latency_p99_ms) == (100, 5, inf)
    assert "without an ack: gave up: the buffer was full" in repr(result)


def test_refusal_of_a_stream_has_its_error() -> None:
    """The server has answered, so the refusal is left out of the latency."""
    result = build(duration=3).stream(max_msg_size=100).publish(1, size=200).publish(1).run()
    assert result.reasons == {"message size exceeds maximum allowed": 3}
    assert result.publishes.reason.nunique() == 2
    assert result.latency_p99_ms < 10


@pytest.mark.parametrize(("retry", "is_complete"), [(Retry(), True), ("nats.go", False), ("nats.py", False)])
def test_official_client_stays_on_a_silent_server(retry: Retry | str, *, is_complete: bool) -> None:
    """One of three publishers is connected to the machine that vanishes."""
    result = build(3, 20).publish(3, publishers=3, retry=retry).cut_power("n2", at=2, lasting=100).run()
    assert (result.acknowledged == result.offered, result.stall_seconds < inf) == (is_complete, is_complete)


@pytest.mark.parametrize(
    ("retry", "attempts"), [("nats.go", 3), ("nats.js", 1), (Retry(backoff=[1, 2, "4s"], give_up=10), 5)]
)
def test_no_responders_is_retried_as_the_preset_or_the_backoff_says(retry: Retry | str, attempts: int) -> None:
    """No stream has the subject. The backoff gives attempts after 0, 1, 3, 7 and 11 s."""
    result = build(duration=1, settle=20).publish(1, subject="nobody", retry=retry).run()
    assert (result.publishes.attempts.tolist(), result.reasons) == ([attempts], {"gave up: no responders": 1})


def test_poisson_gaps_are_exponential_and_bursts_keep_the_rate() -> None:
    """The standard deviation of an exponential distribution equals its mean."""
    offer = Offer(0, "p1", 10, 1_000_000, arrivals=Arrivals.POISSON)
    gaps = [(later - at) / SECOND for at, later in pairwise(list_arrival_times(offer))]
    assert (mean(gaps), stdev(gaps)) == pytest.approx((0.1, 0.1), rel=0.05)
    assert list(list_arrival_times(Offer(0, "p1", 2, 3_000, burst=3))) == [0] * 3 + [1_500_000_000] * 3


def test_message_can_be_as_large_as_the_server_allows() -> None:
    """A worker sees the value without its padding."""
    result = build(duration=2).publish(1, size=1_048_000).consume().run()
    assert (result.acknowledged, result.deliveries.text.tolist()) == (2, ["p1-1", "p1-2"])
    with pytest.raises(ValueError, match="at most 1,048,512, because of the servers' max_payload"):
        build().publish(1, size=2 << 20)


@settings(max_examples=settings().max_examples // 5 + 5)
@given(
    rate=st.sampled_from([1, 4, 10]),
    options=st.fixed_dictionaries(
        {"ids": st.booleans(), "buffer": st.sampled_from([2, 1_000]), "in_flight": st.sampled_from([1, 256])},
        optional={"retry": st.sampled_from(["nats.go", "nats.java", Retry(give_up=1)]), "size": st.just(300)},
    ),
    limits=st.sampled_from([{}, {"max_msgs": 5}, {"max_msgs": 5, "discard": "new"}, {"max_age": "7d"}]),
    fault=st.sampled_from(["kill", "cut_power", "pause", "lose_disk", "crash"]),
    span=st.tuples(st.floats(0, 5), st.floats(0.1, 8)),
    seed=st.integers(1, 99),
)
def test_figures_add_up_and_agree_with_the_tables_and_the_report(
    *,
    rate: int,
    options: dict[str, object],
    limits: dict[str, object],
    fault: str,
    span: tuple[float, float],
    seed: int,
) -> None:
    """The number of offered messages follows from the rate alone."""
    experiment = build(duration=6).stream(**limits).publish(rate, **options).consume()
    result = getattr(experiment, fault)("p1" if fault == "crash" else "n1", at=span[0], lasting=span[1]).run(seed)
    table, without_ack = result.publishes, result.refused + result.unanswered
    assert result.offered == 6 * rate == len(table) == result.acknowledged + without_ack
    assert sum(result.reasons.values()) == (table.reason != "").sum() == (table.latency_ms == inf).sum() == without_ack
    counts = table.outcome.value_counts()
    assert (counts.get("refused", 0), counts.get("acknowledged and lost", 0)) == (result.refused, result.lost)
    assert f"lost {result.lost}" in " ".join(repr(result).split())
    report = build_report_data(result.run.history, result.run.result)
    assert sorted(report.fates[row[3]] for row in report.publishes) == sorted(table.outcome)
