"""A consumer has the same state after a restart on refjs and on nats-server."""

import json
from pathlib import Path
from typing import Final

import pytest

from refjs.cli.main import main
from refjs.conform.hunting.check import check
from refjs.conform.hunting.comparisons import Target
from refjs.conform.hunting.symptoms import difference_signature
from refjs.conform.hunting.trace_command import describe_deviation
from refjs.conform.language.matching import Json
from refjs.conform.traces import trace
from refjs.conform.traces.compare import Mismatch
from refjs.conform.traces.run import TraceDeviation
from refjs.core.types.units import MILLISECOND
from refjs.testing.peer import RealServer
from tests.support.restart_masks import mask_restart_bugs
from tests.support.stream_scenario import Scenario

_ADVISORIES: Final = "$JS.EVENT.ADVISORY.CONSUMER.*.%S.*"
_KNOWN: Final = {
    6: ("publish", ".json", "without ['duplicate'], with []"),  # A restart forgets the ID of a removed message.
    8: ("STREAM.INFO", ".json.state.last_ts", "str instead of str"),  # After a kill, an empty stream has a time.
    17: ("subscribe", "", "dict instead of nothing"),  # A removed message gets a further advisory.
}
"""The differences that nats-server shows in the random traces of seed 1, by trace number."""


def _ms(time: int) -> int:
    return time * MILLISECOND


def in_memory() -> Scenario:
    """Of two consumers, only the one with memory storage is lost."""
    script = Scenario(storage="file")
    script.consumer(mem_storage=True)
    script.consumer("D")
    script.publish(2)
    script.wait(50)
    script.restart()
    for endpoint in ("CONSUMER.NAMES.%S", "CONSUMER.INFO.%S.C", "CONSUMER.INFO.%S.D", "STREAM.INFO.%S"):
        script.api(endpoint)
    return script


def pending() -> Scenario:
    """Unacknowledged messages are redelivered when their ack wait expires, and acknowledged ones are not."""
    script = Scenario(storage="file")
    script.consumer(ack_wait=_ms(2000))
    script.publish(4)
    script.pull(body={"batch": 3})
    script.wait(50)
    script.ack(0)
    script.wait(50)
    script.restart()
    script.info()
    script.pull("again", body={"batch": 5, "expires": _ms(3000)})
    script.wait(2500)
    script.info()
    return script


def pushed() -> Scenario:
    """A client that subscribes again after the restart gets new and unacknowledged messages."""
    script = Scenario(storage="file")
    script.listen("push", "%d.C")
    script.consumer(deliver_subject="%d.C", ack_wait=_ms(1500))
    script.publish(2)
    script.wait(50)
    script.ack(0)
    script.wait(50)
    script.restart()
    script.info()
    script.publish()
    script.wait(2500)
    script.info()
    return script


def pinned() -> Scenario:
    """The restart removes the pin, and the next client that pulls is pinned."""
    script = Scenario(storage="file")
    groups: list[Json] = ["g"]
    script.consumer(priority_policy="pinned_client", priority_groups=groups)
    script.publish(2)
    script.pull("before", body={"group": "g", "batch": 1})
    script.wait(100)
    script.restart()
    script.info()
    script.pull("after", body={"group": "g", "batch": 1})
    script.wait(50)
    script.info()
    return script


def paused() -> Scenario:
    """A pause survives the restart and ends at its deadline."""
    script = Scenario(storage="file")
    script.listen("any advisory", _ADVISORIES)
    script.consumer()
    script.publish(2)
    script.api("CONSUMER.PAUSE.%S.C", {"pause_until": "{@4000}"})
    script.wait(50)
    script.restart()
    script.info()
    script.pull("waits")
    script.wait(4000)
    script.info()
    return script


@pytest.mark.peer
@pytest.mark.req("CON-POS-012", "CON-POS-013", "CON-CFG-024", "CON-PRI-004", "CON-PAU-002")
@pytest.mark.slow
def test_consumer_state_after_a_restart_matches_nats_server(nats_server_binary: Path) -> None:
    """Both servers are restarted in the middle of each script, and behave the same afterwards."""
    traces = {write.__name__: write().trace() for write in (in_memory, pending, pushed, pinned, paused)}
    with RealServer("-n", "one", binary=nats_server_binary) as server, mask_restart_bugs():
        found = check(Target(server.url, restart=lambda _: server.restart()), traces)
    assert not found, "\n".join(map(describe_deviation, found.values()))


@pytest.mark.peer
@pytest.mark.req("CON-POS-012", "STR-SEQ-004")
@pytest.mark.slow
def test_random_traces_with_restarts_show_only_the_known_differences(nats_server_binary: Path, tmp_path: Path) -> None:
    """The command restarts the server itself, and finds no other difference."""
    with RealServer(binary=nats_server_binary) as server:
        url = server.url  # The port is free again after this block.
    command = f"{nats_server_binary} -js -sd {tmp_path} -p {server.port}"
    words = ["conform", "trace", "--consumers", "20", "--seed", "1", "--start", command, "--server", url]
    summary = tmp_path / "summary.json"
    with mask_restart_bugs():
        code = main([*words, "--no-shrink", "--json", str(summary)])
    result = json.loads(summary.read_text())
    assert (code, set(result["different"]) - _KNOWN.keys()) == (int(bool(result["different"])), set())
    found = (
        TraceDeviation(trace.decode(json.dumps(each.pop("trace"))), Mismatch(**each), {}, {})
        for each in result["differences"]
    )
    assert set(map(difference_signature, found)) == {_KNOWN[number] for number in result["different"]}
