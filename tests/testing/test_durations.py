"""The public API accepts strings and ``timedelta`` as durations, and bare numbers keep their unit."""

from datetime import timedelta

import pytest

from refjs.oracle.command import Oracle
from refjs.support.durations import Duration
from refjs.testing import SECOND, InProcessServer, RefjsServer, VirtualServer, nanoseconds
from sim import SAFE, Workbench, milliseconds, seconds
from tests.support.manual import is_accepted

FORMS = pytest.mark.parametrize("duration", ["1m30s", "0d90s", timedelta(seconds=90)])


@FORMS
def test_string_and_timedelta_give_the_same_duration(duration: Duration) -> None:
    """A string or a timedelta has one meaning everywhere, and each function keeps its unit for numbers."""
    server, bench = VirtualServer(now=0), Workbench()
    server.advance(duration)
    server.advance(5)
    bench.advance(duration)
    bench.advance(5)
    assert (server.now, bench.seconds) == (90 * SECOND + 5, 95)
    assert nanoseconds(duration) == seconds(duration) == seconds(90) == 90 * SECOND
    assert milliseconds(duration) == milliseconds(90_000) == 90_000
    assert SAFE.syncing(duration) == SAFE.syncing(90 * SECOND)


@FORMS
def test_in_process_server_advances_by_a_string_or_timedelta(duration: Duration) -> None:
    """The server's clock moves by the duration."""
    with InProcessServer() as server:
        server.control.freeze()
        before = server.control.now()
        server.advance(duration)
        assert server.control.now() - before == timedelta(seconds=90)


@FORMS
def test_workbench_accepts_durations_in_settings_and_naks(duration: Duration) -> None:
    """Durations in settings and in a nak take effect, and other strings stay strings."""
    bench = Workbench()
    bench.stream("S", "s", max_age="5m", description="1s", consumer_limits={"inactive_threshold": "1h"})
    bench.consumer("S", "c", backoff=[duration, "1h"], max_deliver=5)
    bench.consumer("S", "d", ack_wait="1h")
    bench.publish("s")
    bench.pull("S", "c")
    bench.pull("S", "d")[0].nak(duration)
    bench.advance("89s")
    assert (bench.pull("S", "c"), bench.pull("S", "d")) == ([], [])
    bench.advance("2s")
    assert [message.delivery for name in "cd" for message in bench.pull("S", name)] == [2, 2]
    bench.advance("5m")
    assert bench.state("S").messages == 0


def test_a_timeout_may_be_a_string() -> None:
    """``wait_for_log`` gives up after a duration."""
    server = RefjsServer()
    assert not server.wait_for_log("ready", seconds="5ms")
    server.close()


def test_days_mean_the_same_in_the_python_api_and_the_commands() -> None:
    """The API, the oracle and ``explain`` accept days, as the control API and ``--budget`` do."""
    assert nanoseconds("1d12h") == 36 * 3600 * SECOND
    days, hours = (Oracle().respond_to_line(b'{"op":"wait","time":"%b"}' % each) for each in (b"1d12h", b"36h"))
    assert days == hours
    assert is_accepted("refjs explain --timeout 0d30s")


def test_conversions_are_exact() -> None:
    """No precision is lost to floating point, and a plan refuses a fraction of a millisecond."""
    assert nanoseconds(timedelta(days=50_000, microseconds=1)) == 50_000 * 86_400 * SECOND + 1000
    with pytest.raises(ValueError, match="whole number of milliseconds"):
        milliseconds("1500us")


@pytest.mark.parametrize("text", ["", "30", "1w", "30 s"])
def test_invalid_duration_string_is_rejected(text: str) -> None:
    """The error shows the expected form."""
    with pytest.raises(ValueError, match='such as "30s"'):
        VirtualServer().advance(text)
