"""A difference in a trace is excused only after the steps that can cause it."""

import pytest

from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.compare import ANY_TIME, Mismatch
from refjs.conform.traces.run import TOLERANCE, refjs_replies_or_error
from refjs.conform.traces.trace import Restart
from sim.traces.adaptation import ADDED, with_pauses
from sim.traces.differences import Difference, first_inactivity_timer_shift_time
from sim.traces.rules import is_allowed_difference


@pytest.mark.parametrize(
    ("no_erase", "has_fault", "place", "expected"),
    [
        (False, True, "[0].json.error.description", True),
        (True, True, "[0].json.error.description", False),
        (False, False, "[0].json.error.description", False),
        (False, True, "[0].json.error.err_code", False),
    ],
)
def test_missing_msg_id_is_excused_only_after_an_erasure_and_a_fault(
    place: str, *, no_erase: bool, has_fault: bool, expected: bool
) -> None:
    """A fault that follows the difference excuses nothing."""
    builder = TraceBuilder()
    builder.publish("%.a", headers={"Nats-Msg-Id": "1"})
    builder.ask("STREAM.MSG.DELETE.%S", {"seq": 1, "no_erase": no_erase})
    if has_fault:
        builder.add(Restart(at=builder.now, kill=True, client=ADDED))
    at, lane = builder.now, builder.publish("%.a", headers={"Nats-Expected-Last-Msg-Id": "2"})
    builder.add(Restart(at=builder.now, kill=True, client=ADDED))
    found = Difference(at, Mismatch(lane, place, "wrong last msg ID: 1", "wrong last msg ID: "))
    assert is_allowed_difference(builder.trace(), found, is_recorded=True) is expected


@pytest.mark.parametrize(
    "setting", [{"max_msg_size": 5}, {"allow_msg_counter": True}, {"allow_msg_counter": False}, {"max_msgs": 1}, {}]
)
def test_lag_after_a_fault_is_excused_only_if_waiting_changes_it_too(setting: dict[str, int]) -> None:
    """A source whose stream refuses a message learns of later messages only when it retries."""
    builder = TraceBuilder()
    builder.create()
    builder.create("%C", subjects=["c%"], sources=[{"name": "%S"}], **setting)
    builder.publish("%.a")
    builder.publish("%.a")
    early = builder.request_stream_info("%C")
    builder.wait(12_000)
    late = builder.request_stream_info("%C")
    replies = refjs_replies_or_error(builder.trace())
    lags = [replies[lane][0]["json"]["sources"][0]["lag"] for lane in (early, late)]

    builder.add(Restart(at=builder.now, kill=True, client=ADDED))
    found = Difference(builder.now, Mismatch(builder.request_stream_info("%C"), "[0].json.sources[0].lag", 0, 1))
    assert is_allowed_difference(builder.trace(), found, is_recorded=True) is (lags == [0, 1])


@pytest.mark.req("CON-POS-013")
@pytest.mark.parametrize(
    ("seconds", "in_memory", "is_excused"), [(1, False, False), (4, False, True), (9, False, False), (9, True, False)]
)
def test_restart_excuses_a_difference_only_if_it_postpones_an_idle_consumers_deletion(
    seconds: int, *, in_memory: bool, is_excused: bool
) -> None:
    """The server restarts after 3 s, and the consumers are listed after 6 s. A lost consumer is not excused."""
    builder = TraceBuilder()
    builder.create(storage="file")
    config = {"durable_name": "C", "inactive_threshold": seconds * 10**9, "mem_storage": in_memory}
    builder.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config})
    for _ in range(2):
        builder.wait(3_000)
        builder.ask("CONSUMER.NAMES.%S")
    baseline = builder.trace()
    faulted = with_pauses(baseline, [2], 0, lambda n: [Restart(at=baseline.steps[n].at, kill=True, client=ADDED)])

    since = first_inactivity_timer_shift_time(baseline, faulted, TOLERANCE)

    assert since == (baseline.steps[-1].at - TOLERANCE if is_excused else ANY_TIME)


@pytest.mark.parametrize(
    ("endpoint", "place", "expected"),
    [
        ("STREAM.INFO.%C", "[0].json.state.messages", True),
        ("STREAM.INFO.%C", "[0].json.config.max_msgs", False),
        ("STREAM.INFO.%S", "[0].json.state.messages", False),
        ("STREAM.INFO.%S", "[0].json.state.consumer_count", True),
        ("DIRECT.GET.%S", "[0].text", True),
        ("DIRECT.GET.%T", "[0].text", False),
    ],
)
def test_mirror_of_a_recreated_stream_explains_only_the_replies_that_it_affects(
    endpoint: str, place: str, *, expected: bool
) -> None:
    """The origin's own messages, and a direct get for a stream without a mirror, must match."""
    builder = TraceBuilder()
    builder.create()
    builder.create("%C", subjects=[], mirror={"name": "%S"})
    builder.ask("STREAM.DELETE.%S")
    builder.create()
    builder.add(Restart(at=builder.now, kill=True, client=ADDED))
    found = Difference(builder.now, Mismatch(builder.ask(endpoint), place, 0, 1))
    assert is_allowed_difference(builder.trace(), found, is_recorded=False) is expected
