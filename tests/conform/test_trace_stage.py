"""A stage plays every trace to its end, and removes the trace's streams even if the trace is stopped early."""

import pytest

from refjs.conform.connections.inprocess import EPOCH, BrokerLink
from refjs.conform.generator.clients import disconnect
from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import OPERATIONS, random_trace
from refjs.conform.traces.lockstep import Pace, Patience
from refjs.conform.traces.stage import Stage
from refjs.conform.traces.trace import Connect, Trace
from refjs.core.broker.broker import Broker
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.units import HOUR, MILLISECOND
from tests.support.stream_scenario import Scenario


def test_clearing_removes_the_streams_of_unfinished_traces() -> None:
    """A hunt ends while traces are still running, and their streams must not stay on the server."""
    broker = Broker(BrokerOptions(), now=EPOCH, seed=1)
    assert broker.jetstream is not None
    streams = broker.jetstream.streams["$G"].hosts
    stage = Stage(BrokerLink(broker))
    stage.open_trace_connection(Pace(Scenario().trace(), "trace0", {}, Patience(HOUR, HOUR)))
    for _ in range(10):
        assert not stage.advance_traces(), "the trace waits for an hour"
    assert [*streams] == ["trace0S"]
    stage.abort_and_clean_up()
    assert len(stage) == 0
    assert [*streams] == []


@pytest.mark.parametrize("number", range(10))
def test_trace_whose_clients_never_reconnect_is_played_to_its_end(number: int) -> None:
    """The shrinker can remove any step, so a step of any kind can belong to a client whose connection is closed."""
    fixed = {
        **dict.fromkeys((Option.JETSTREAM, Option.CLIENTS, Option.COPIES, Option.LONG), True),
        **dict.fromkeys((Option.RESTARTS, Option.ACCOUNTS), False),
        **{each.feature_name: True for each in OPERATIONS if each.perform is disconnect},
    }
    whole = random_trace(0, number, fixed)
    trace = Trace(steps=[step for step in whole.steps if not isinstance(step, Connect)], end=whole.end)
    stage = Stage(BrokerLink(Broker(BrokerOptions(), now=EPOCH, seed=1)))
    stage.open_trace_connection(Pace(trace, "trace0", {}, Patience(MILLISECOND, MILLISECOND)))
    while not (finished := stage.advance_traces()):
        pass
    assert [len(each.times) for each in finished.values()] == [len(trace.steps)]
