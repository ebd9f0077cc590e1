"""Fills a stream, and awaits its copy across a leaf node link."""

import json
from typing import Any

from nats.aio.client import Client

from tests.support.leafnode_sides import asked
from tests.support.waiting import until_async


async def api(client: Client, endpoint: str, **body: object) -> dict[str, Any]:
    """Return the response of the JetStream API on the client's own side."""
    answer: dict[str, Any] = json.loads(await asked(client, f"$JS.API.{endpoint}", json.dumps(body).encode()))
    return answer


async def fill(client: Client, subject: str, count: int) -> None:
    """Publish ``count`` messages, each acknowledged."""
    js = client.jetstream()
    for number in range(count):
        await js.publish(f"{subject}.{number % 2}", b"%d" % number, headers={"Number": str(number)})


async def copied(client: Client, name: str, count: int) -> list[tuple[int | None, str | None, bytes | None]]:
    """Return sequence, subject and payload of the messages of a stream, once there are ``count``."""

    async def is_complete() -> bool:
        state = (await api(client, f"STREAM.INFO.{name}"))["state"]
        return bool(state["messages"] == count)

    await until_async(is_complete, seconds=30)
    js = client.jetstream()
    state = (await api(client, f"STREAM.INFO.{name}"))["state"]
    messages = [await js.get_msg(name, seq) for seq in range(state["first_seq"], state["last_seq"] + 1)]
    return [(message.seq, message.subject, message.data) for message in messages]
