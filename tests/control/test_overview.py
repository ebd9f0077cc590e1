"""The data of the web page keeps the rare problem in sight among hundreds of consumers."""

import asyncio

import nats

from refjs.control import LocalHub

STUCK = "نمی\u200cشود"


async def add_consumers(url: str) -> None:
    """Create 210 consumers that nobody reads, and then one that waits for an ack and has a smaller backlog."""
    client = await nats.connect(url)
    js = client.jetstream(timeout=60)
    await js.add_stream(name="S")
    for _ in range(3):
        await js.publish("S")
    await asyncio.gather(*(js.add_consumer("S", durable_name=f"idle{number}") for number in range(210)))
    await js.add_consumer("S", durable_name=STUCK, max_ack_pending=1)
    subscription = await js.pull_subscribe_bind(STUCK, "S")
    await (await subscription.fetch(1, timeout=60))[0].ack_sync(timeout=60)
    await subscription.fetch(1, timeout=60)
    await client.close()


def test_stuck_consumer_is_in_every_shortened_list() -> None:
    """It leads the problems and the consumers, and is among the stream's reasons. Its Persian name gets a command."""
    with LocalHub() as server:
        server.freeze()
        asyncio.run(add_consumers(server.url))
        server.advance("1m")
        shown, answer = server.call("overview", stream="S"), server.call("explain", stream="S")

    problems = [each for each in shown["problems"] if "effect_of" not in each]
    assert (problems[0]["consumer"], problems[-1]["alike"], shown["problem_count"]) == (STUCK, 210, 211)
    assert STUCK in problems[0]["command"]
    assert shown["selected"]["consumers"][0]["name"] == STUCK
    assert STUCK in [each.get("consumer") for each in answer["reasons"]]
