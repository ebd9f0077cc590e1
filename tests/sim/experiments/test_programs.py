"""A user's SimPy processes and coroutines run in an experiment, and count in its figures."""

import asyncio
from collections.abc import Generator
from contextlib import suppress
from typing import Any

import nats
import pytest

from sim import UNKNOWN, Client, Experiment, RefusedError, run
from sim.plans.plan import BadPlanError
from sim.scenarios.whatif import whatif

type Steps = Generator[Any, Any, object]

RELEASES = ["refjs", pytest.param("2.15", marks=pytest.mark.needs("go"))]


@pytest.mark.parametrize("release", RELEASES)
def test_process_uses_the_server_and_returns_a_value(release: str) -> None:
    """Each request of the client works, a refusal is raised in the process, and the traffic is recorded."""

    def shop(client: Client) -> Steps:
        yield client.sleep("2s")
        acks = [
            (yield client.publish("orders.a", "tea", {"Nats-Msg-Id": "1"})),
            (yield client.publish("orders.a", "jam")),
        ]
        again = yield client.publish("orders.a", "tea", {"Nats-Msg-Id": "1"})
        with pytest.raises(RefusedError, match="wrong last sequence"):
            yield client.publish("orders.a", "ham", {"Nats-Expected-Last-Sequence": "9"})
        messages = yield client.pull("ORDERS", "worker", 5, wait=1)
        for message in messages:
            message.ack()
        state, last = (yield client.state("ORDERS")), (yield client.last("ORDERS", "orders.a"))
        return [ack.seq for ack in acks], again.duplicate, len(messages), state.messages, last, round(client.seconds)

    result = Experiment(1, release=release).stream().consumer().process(shop).run()
    assert result.returned == {"shop": ([1, 2], True, 2, 2, (2, "jam"), 3)}
    assert (result.acknowledged, result.refused, result.lost, result.missed, result.duplicates) == (2, 1, 0, 0, 0)
    assert result.end_to_end_p99_seconds == pytest.approx(1, abs=0.1)


def test_lost_messages_are_counted_although_their_payloads_are_equal() -> None:
    """Later messages get the sequences and the payload of the lost ones, and hide none of them."""

    def shop(client: Client) -> Steps:
        for _ in range(20):
            with suppress(TimeoutError):
                yield client.publish("orders.a", "same")
            yield client.sleep(1)

    result = Experiment(1, release="refjs").stream().process(shop).cut_power("n1", at=4.5, lasting=0.1).run()
    assert (result.lost, result.stored_twice) == (5, 0)


async def publish_ten(servers: list[str]) -> int:
    """Publish ten messages to a stream of the coroutine's own, and return the last sequence."""
    js = (await nats.connect(servers)).jetstream()
    await js.add_stream(name="OWN", subjects=["own"])
    return [await js.publish("own", b"job") for _ in range(10)][-1].seq


@pytest.mark.long
@pytest.mark.parametrize("release", RELEASES)
def test_coroutines_return_values_and_count_in_the_figures(release: str) -> None:
    """A worker that runs until it is cancelled keeps its value, and one that ignores the end has an unknown one."""

    async def worker(servers: list[str]) -> int:
        subscription = await (await nats.connect(servers)).jetstream().pull_subscribe("own", "w")
        handled = 0
        with suppress(asyncio.CancelledError):
            while True:
                with suppress(TimeoutError):
                    for message in await subscription.fetch(1):
                        handled += 1
                        await (message.nak() if handled == 1 else message.ack())
        return handled

    experiment = Experiment(1, release=release, duration=5).coroutine(publish_ten).coroutine(worker, at=1)
    result = experiment.coroutine(lambda _servers: asyncio.Event().wait(), name="idle").run()
    assert result.returned == {"publish_ten": 10, "worker": 11, "idle": UNKNOWN}
    assert (result.acknowledged, result.duplicates, result.missed, result.lost) == (10, 1, 0, 0)
    assert result.consumer_stall_seconds is UNKNOWN


@pytest.mark.long
@pytest.mark.parametrize("release", RELEASES)
def test_coroutine_runs_at_its_site_and_restarts_after_a_crash(release: str) -> None:
    """At an edge that is cut off, the coroutine reaches its leaf node. Its second life gives the value."""
    lives: list[None] = []

    async def till(servers: list[str]) -> tuple[int, int]:
        lives.append(None)
        js = (await nats.connect(servers)).jetstream()
        await asyncio.sleep(3)
        return len(lives), (await js.publish("orders.new", b"tea")).seq

    experiment = Experiment(1, release=release).leaf_node("shop").stream(site="shop").coroutine(till, site="shop")
    assert experiment.cut_off("shop", at=0, lasting=20).crash("till", at=1, lasting=1).run().returned == {
        "till": (2, 1)
    }


@pytest.mark.long
def test_experiment_runs_inside_a_task_as_in_a_notebook() -> None:
    """The caller's task is still the current one afterwards."""

    async def cell() -> object:
        task = asyncio.current_task()
        returned = Experiment(1, release="refjs", duration=1).coroutine(publish_ten).run().returned
        assert asyncio.current_task() is task
        return returned

    assert asyncio.run(cell()) == {"publish_ten": 10}


@pytest.mark.long
def test_exception_of_a_program_reaches_the_caller() -> None:
    """The exception is the program's own, also if a process fails beside a coroutine."""

    def process(client: Client) -> Steps:
        yield client.sleep(1)
        raise KeyError("process")

    async def coroutine(_servers: list[str]) -> None:
        await asyncio.sleep(2)
        raise KeyError("coroutine")

    for experiment, name in (
        (Experiment(1, release="refjs").process(process), "process"),
        (Experiment(1, release="refjs").coroutine(coroutine), "coroutine"),
        (Experiment(1, release="refjs").coroutine(coroutine).process(process), "process"),
    ):
        with pytest.raises(KeyError, match=name):
            experiment.run()
    with pytest.raises(TypeError, match="must return a generator"):
        Experiment(1, release="refjs").process(lambda _client: None).run()


def test_plan_without_the_code_of_its_program_is_refused() -> None:
    """A replay would otherwise pass without the workload."""
    with pytest.raises(BadPlanError, match="lacks the code of the program publish_ten"):
        run(whatif(), 1, Experiment(1, release="refjs").coroutine(publish_ten).plan())


def test_rollup_and_subject_limit_are_no_loss() -> None:
    """A process that overwrites and purges keys loses nothing."""

    def writer(client: Client) -> Steps:
        for key in "aaabb":
            yield client.publish(f"orders.{key}", "same")
        yield client.publish("orders.b", "same", {"Nats-Rollup": "sub"})
        return (yield client.state("ORDERS")).messages

    result = Experiment(1, release="refjs").stream(max_msgs_per_subject=2, allow_rollup_hdrs=True).process(writer).run()
    assert (result.returned["writer"], result.lost) == (3, 0)
