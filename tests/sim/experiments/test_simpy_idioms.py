"""A process can use SimPy as its manual shows."""

import uuid
from collections.abc import Callable, Generator
from contextlib import suppress
from math import inf
from pathlib import Path
from typing import Any

import pytest
import simpy

from sim import Client, Experiment, sweep

type Steps = Generator[Any, Any, object]


def race_with_a_timeout(client: Client) -> Steps:
    """The publish fails after the condition has been decided."""
    yield client.publish("orders.a") | client.sleep("100ms")
    return client.seconds


def wait_for_both(client: Client) -> Steps:
    """The second publish fails after the first has failed the condition."""
    with suppress(TimeoutError):
        yield client.env.all_of([client.publish("orders.a"), client.publish("orders.b")])
    return client.seconds


def interrupt_a_publish(client: Client) -> Steps:
    """Nobody waits any longer for the condition that fails."""

    def publish() -> Steps:
        with suppress(simpy.Interrupt):
            yield client.publish("orders.a") & client.env.timeout(inf)

    child = client.env.process(publish())
    yield client.env.timeout(0.5)
    child.interrupt()
    yield child
    return client.env.now


def share_a_resource(client: Client) -> Steps:
    """Two jobs of half a second take turns."""
    resource = simpy.Resource(client.env)

    def work() -> Steps:
        with resource.request() as turn:
            yield turn
            yield client.env.timeout("500ms")

    yield client.env.process(work()) & client.env.process(work())
    return client.env.now


@pytest.mark.parametrize(
    ("process", "seconds"),
    [(race_with_a_timeout, 1.1), (wait_for_both, 6), (interrupt_a_publish, 1.5), (share_a_resource, 2)],
)
def test_idiom_works_during_an_outage(process: Callable[[Client], Steps], seconds: float) -> None:
    """The process starts after a second, while the server is paused."""
    experiment = Experiment(1, release="refjs").stream().pause("n1", at=0.5, lasting=20).process(process, at=1)
    assert experiment.run().returned[process.__name__] == pytest.approx(seconds)


def test_exception_of_a_child_process_reaches_the_caller() -> None:
    """Nothing waits for the child."""

    def fail(env: simpy.Environment) -> Steps:
        yield env.timeout(1)
        raise KeyError("child")

    def start(client: Client) -> Steps:
        client.env.process(fail(client.env))
        yield client.env.timeout(inf)

    with pytest.raises(KeyError, match="child"):
        Experiment(1, release="refjs").process(start).run()


def test_process_of_a_sweep_can_use_a_lazy_import(tmp_path: Path) -> None:
    """The function is from a script, so the sweep copies it with its globals."""
    names: dict[str, Any] = {"__name__": "script"}
    script = "lazy import statistics\ndef average(client):\n yield client.sleep(1)\n return statistics.mean([1, 3])"
    exec(compile(script, tmp_path / "script.py", "exec"), names)
    table = sweep(lambda: Experiment(1, release="refjs", duration=2).process(names["average"]), jobs=1)
    assert table.average.tolist() == [2]


def test_coroutine_can_make_a_uuid_from_the_machine_address() -> None:
    """Python would run a program to find that address."""

    async def make(_servers: list[str]) -> int:
        return uuid.uuid6().node

    assert Experiment(1, release="refjs", duration=2).coroutine(make).run().returned["make"] == 0x02_00_00_00_00_01
