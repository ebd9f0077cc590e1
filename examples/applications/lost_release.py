"""Workers that wait for a lock's release never wake if that release is lost. The program needs no assertion."""

import asyncio
from contextlib import suppress

import nats
from common import connect, retry
from nats.js.kv import KeyValue

LEASE_SECONDS = 10


async def acquire(locks: KeyValue, name: str, patience: float | None) -> int:
    """Take the lock, and return its revision. While another worker has it, wait for the release."""
    watcher = await retry(locks.watch, "printer")
    while True:
        try:
            revision = await locks.create("printer", name.encode())
        except nats.js.errors.KeyWrongLastSequenceError:
            with suppress(TimeoutError):
                while (update := await watcher.updates(patience)) is None or not update.operation:
                    pass
        except nats.errors.Error, TimeoutError:
            await asyncio.sleep(1)
        else:
            await watcher.stop()
            return revision


async def work(servers: list[str], name: str, patience: float | None) -> None:
    """Print three pages, each under the lock."""
    js = await connect(servers)
    locks = await retry(js.create_key_value, bucket="locks", ttl=LEASE_SECONDS, replicas=3)
    for _ in range(3):
        revision = await acquire(locks, name, patience)
        await asyncio.sleep(0.05)
        with suppress(nats.errors.Error, TimeoutError):  # The lease ends by itself.
            await locks.delete("printer", last=revision)


async def share_printer(servers: list[str], patience: float | None) -> None:
    """Give two workers two minutes."""
    await asyncio.wait([asyncio.create_task(work(servers, name, patience)) for name in ("ann", "bob")], timeout=120)


async def main(servers: list[str]) -> None:
    """The mistake: a waiter relies on its watcher, which is not told when a key expires."""
    await share_printer(servers, patience=None)


async def fixed(servers: list[str]) -> None:
    """A waiter tries again after the length of a lease."""
    await share_printer(servers, patience=LEASE_SECONDS)
