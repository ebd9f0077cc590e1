"""``python -m benchmarks.disk_use``: the disk space of a quiet replica, beside nats-server's.

Each case fills a stream with three replicas on a new cluster, and waits until no store changes its size. The figure is
the allocated size of the largest store. The payloads are JSON documents that compress to about a third of their size.
"""

import argparse
import asyncio
import json
import random
import time
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final

import nats
from nats.aio.client import Client
from nats.errors import Error

from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess

SUBJECT: Final = "orders"
_BLOCK: Final = 512
_QUIET_SECONDS: Final = 5
_TIMEOUT_SECONDS: Final = 120
MIB: Final = 1 << 20
_SPAN: Final = 16 * MIB
"""The text repeats only at a distance that no compressor's window reaches."""
_WORDS: Final = ("created", "paid", "packed", "shipped", "delivered", "returned")


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.disk_use", description=__doc__)
    parser.add_argument("--mib", type=int, default=150, help="the total size of the payloads in MiB")
    parser.add_argument("--sizes", type=int, nargs="+", default=[128, 1024], help="the payload sizes in bytes")
    parser.add_argument("--compression", nargs="+", choices=["none", "s2"], default=["none", "s2"])
    parser.add_argument("--headers", action="store_true", help="add a header, so that each message is a log entry")
    parser.add_argument("--replicas", type=int, choices=[1, 3], default=3)
    arguments = parser.parse_args()
    print("| payload | compression | nats-server, MiB | refjs, MiB | ratio |\n| ---: | --- | ---: | ---: | ---: |")
    for size in arguments.sizes:
        for compression in arguments.compression:
            config = {"name": "S", "subjects": [SUBJECT], "num_replicas": arguments.replicas}
            case = {**config, "compression": compression}, size, arguments.mib * MIB // size
            theirs, ours = [_measure(kind, *case, headers=arguments.headers) for kind in (RealServer, RefjsServer)]
            row = f"| {size} B | {compression} | {theirs / MIB:.1f} | {ours / MIB:.1f} | {ours / theirs:.2f} |"
            print(row, flush=True)


def _measure(kind: Callable[..., ServerProcess], config: object, size: int, count: int, *, headers: bool) -> int:
    with ClusterProcesses(kind, 3) as cluster:
        asyncio.run(fill(cluster, config, size, count, {"Shop": "north"} if headers else None))
        before, sizes = None, list[int]()
        while before != sizes:
            time.sleep(_QUIET_SECONDS)
            before, sizes = sizes, [_allocated(server.store_dir) for server in cluster.servers.values()]
        return max(sizes)


def _allocated(store: Path) -> int:
    """Return the bytes that the files under ``store`` occupy. A file with two names is counted twice."""
    total = 0
    for path in store.rglob("*"):
        with suppress(FileNotFoundError):
            total += path.stat().st_blocks * 512
    return total


@cache
def draw_json_text(size: int) -> bytes:
    """Return at least ``size`` bytes of JSON documents, which are the same in every run."""
    rng, documents, total = random.Random(1), list[bytes](), 0
    while total < size:
        fields = {"order": rng.randrange(10**9), "customer": f"c-{rng.randrange(10**5)}", "status": rng.choice(_WORDS)}
        documents.append(json.dumps({**fields, "cents": rng.randrange(10**5), "currency": "EUR"}).encode())
        total += len(documents[-1])
    return b"".join(documents)


async def ask(client: Client, endpoint: str, body: object, prefix: str = "$JS.API") -> dict[str, dict[str, int]]:
    """Repeat a JetStream API request until it succeeds, and return the response."""
    deadline = time.monotonic() + _TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        with suppress(Error):
            reply = await client.request(f"{prefix}.{endpoint}", json.dumps(body).encode(), timeout=5)
            answer: dict[str, dict[str, int]] = json.loads(reply.data)
            if "error" not in answer:
                return answer
        await asyncio.sleep(0.2)
    raise SystemExit(f"{endpoint} did not succeed within {_TIMEOUT_SECONDS} s")


async def publish_messages(
    client: Client, subject: str, size: int, count: int, fields: dict[str, str] | None = None
) -> None:
    """Publish ``count`` pieces of JSON text, and wait for the acknowledgement of the last one in each block."""
    text, block = draw_json_text(_SPAN + size), max(min(_BLOCK, 4 * MIB // size), 1)
    for number in range(count):
        at = number * size % _SPAN
        if (count - 1 - number) % block:
            await client.publish(subject, text[at : at + size], headers=fields)
        else:
            await client.request(subject, text[at : at + size], timeout=_TIMEOUT_SECONDS, headers=fields)


async def fill(cluster: ClusterProcesses, config: object, size: int, count: int, fields: dict[str, str] | None) -> None:
    """Create the stream ``S``, and publish ``count`` messages of ``size`` bytes with the headers ``fields``."""
    client = await nats.connect(cluster.urls)
    await ask(client, "STREAM.CREATE.S", config)
    await publish_messages(client, SUBJECT, size, count, fields)
    stored = (await ask(client, "STREAM.INFO.S", {}))["state"]["messages"]
    await client.close()
    if stored != count:
        raise SystemExit(f"the stream holds {stored} of {count} messages, so the measurement is invalid")


if __name__ == "__main__":
    main()
