"""Examines a healthy cluster that keeps creating and deleting things: ``python -m tests.explain.situations.churn``."""

import argparse
import asyncio
import random
import sys
import time
from collections import Counter
from contextlib import AsyncExitStack, suppress
from itertools import count
from pathlib import Path

import nats
from nats.js.api import StreamSource

from refjs.core.types.units import SECOND
from refjs.explain import command
from refjs.explain.live.examination import Report, answer_or_list_problems
from refjs.explain.live.live_facts import LiveFacts
from refjs.explain.live.memory import Memory
from refjs.explain_rules import Question
from tests.explain.situations.deployment import REFJS, Deployment, login_url, parse_flags, retry


def start_churn(world: Deployment, done: Counter[str]) -> None:
    """Create, use and delete consumers of the stream ``lasting``, and whole streams with their mirrors."""
    numbers, rng, js = count(), world.rng, world.js

    async def remove(stream: str, consumer: str = "") -> None:
        async def attempt() -> None:
            with suppress(nats.js.errors.NotFoundError):
                await (js.delete_consumer(stream, consumer) if consumer else js.delete_stream(stream))

        await retry(attempt)

    async def use_consumer(stream: str = "lasting") -> None:
        name = f"c{next(numbers)}"
        await retry(lambda: js.add_consumer(stream, durable_name=name, num_replicas=rng.choice([None, None, 1])))
        await asyncio.sleep(rng.choice([0, 0, 0.1, 1]))
        await remove(stream, name)
        done["consumers"] += 1

    async def use_stream() -> None:
        names = [f"s{next(numbers)}"]
        settings = {"num_replicas": rng.choice([1, 3, 3]), "storage": rng.choice(["file", "memory"])}
        await world.add_stream(names[0], **settings)
        await retry(lambda: js.publish(f"{names[0]}.new"))
        if rng.random() < 0.3:
            names.append(f"{names[0]}-copy")
            origin = rng.choice([{"mirror": StreamSource(names[0])}, {"sources": [StreamSource(names[0])]}])
            await world.add_stream(names[1], **settings, **origin)
        await use_consumer(names[0])
        for name in rng.sample(names, len(names)):
            await remove(name)
        done["streams"] += len(names)

    for step in (use_consumer, use_consumer, use_stream):
        world.repeat(step, 0.1)


def examine_with_memory(url: str, end: float) -> list[Report]:
    """Examine again and again with one connection and one memory, as the page does."""
    reports = []
    with command.open_server_connections(parse_flags("-s", url), Memory()) as sources:
        while time.monotonic() < end:
            facts = LiveFacts(sources)
            reports.append(answer_or_list_problems(facts, Question()))
            facts.close()
            sources.own.receive_until(SECOND // 2)
    return reports


async def churn(seconds: float, seed: int, binary: Path | None) -> tuple[list[Report], Counter[str]]:
    """Return the reports of all examinations, and the numbers of streams and consumers that came and went."""
    async with AsyncExitStack() as stack:
        world, done = Deployment(random.Random(seed), binary, stack), Counter[str]()
        await world.start_cluster()
        await world.add_stream("lasting", num_replicas=3)
        start_churn(world, done)
        end, reports = time.monotonic() + seconds, list[Report]()
        page = asyncio.create_task(asyncio.to_thread(examine_with_memory, login_url(world.server), end))
        while time.monotonic() < end:
            world.flags = world.rng.choice([[], [], ["--watch", "2s"], ["--system", login_url(world.server, "sys")]])
            reports.append(await world.examine())
        return reports + await page, done


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=600)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--binary", type=Path, help=f"a nats-server, or {REFJS} (default: the nats-server on PATH)")
    args = parser.parse_args()
    reports, done = asyncio.run(churn(args.seconds, args.seed, args.binary))
    wrong = [each for each in reports if each.exit_code]
    print(*wrong[:10], sep="\n\n")
    print(f"{done['streams']:,} streams and {done['consumers']:,} consumers were created and deleted.")
    print(f"{len(reports) - len(wrong):,} of {len(reports):,} examinations had the status ok.")
    return int(bool(wrong))


if __name__ == "__main__":
    sys.exit(main())
