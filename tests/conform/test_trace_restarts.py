"""Details that change whenever a server restarts do not count as differences between traces."""

from refjs.conform.connections.inprocess import EPOCH, BrokerLink
from refjs.conform.traces.compare import compare_observations, normalize_recording
from refjs.conform.traces.play import play
from refjs.conform.traces.run import normalized_refjs_replies
from refjs.conform.traces.trace import Request, Restart, Trace
from refjs.core.broker.broker import Broker
from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import SECOND, Nanos
from tests.support.stream_scenario import Scenario

HOUR = 3600 * SECOND


def test_new_server_name_after_a_restart_is_not_a_difference() -> None:
    """Responses under the old name still match, because an unnamed nats-server picks a new name at each start."""
    script = Scenario(storage="file")
    for _ in range(3):
        script.api("STREAM.INFO.%S")
        script.restart()
    trace = script.trace()
    disk, names = MemoryDisk(), iter(("first", "second", "third", "fourth"))

    def start(now: Nanos) -> Broker:
        return Broker(BrokerOptions(server_name=next(names)), now=now, seed=1, disk=disk)

    link = BrokerLink(start(EPOCH))
    (recording,) = play(link, [trace], ["trace0"], restart=lambda _: link.restart(start, 0))
    assert compare_observations(normalized_refjs_replies(trace), normalize_recording(recording), 0) is None


def test_kill_in_one_trace_marks_the_whole_batch_as_killed() -> None:
    """If one trace kills the server, every recording notes the kill. After a clean restart, none does."""
    traces = [
        Trace(steps=[Restart(at=50, kill=kill), Request(at=100, subject="a")], end=150) for kill in (False, True, False)
    ]
    disk = MemoryDisk()

    def start(now: Nanos) -> Broker:
        return Broker(BrokerOptions(), now=now, seed=1, disk=disk)

    def killed(*played: Trace) -> list[bool]:
        link = BrokerLink(start(EPOCH))
        names = [f"trace{number}" for number in range(len(played))]
        return [each.killed for each in play(link, played, names, restart=lambda _: link.restart(start, 0))]

    assert killed(*traces) == [True, True, True]
    assert killed(traces[0], traces[2]) == [False, False]
