"""Waits in real time, for tests of sockets and processes."""

from __future__ import annotations

import asyncio
import inspect
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from nats.aio.client import Client

_FIRST_PAUSE: Final = 0.002
_LONGEST_PAUSE: Final = 0.05
_FLUSH_SECONDS: Final = 60


def _pauses(seconds: float) -> Iterator[float]:
    """Yield growing pauses until ``seconds`` have passed."""
    deadline, pause = time.monotonic() + seconds, _FIRST_PAUSE
    while time.monotonic() < deadline:
        yield pause
        pause = min(1.5 * pause, _LONGEST_PAUSE)


def eventually[T](
    get: Callable[[], T],
    wanted: Callable[[T], object] = bool,
    seconds: float = 40.0,
    *,
    sleep: Callable[[float], object] = time.sleep,
) -> T:
    """Call ``get`` until its result satisfies ``wanted`` or ``seconds`` have passed, and return the last result."""
    pauses = _pauses(seconds)
    while not wanted(value := get()) and (pause := next(pauses, 0)):
        sleep(pause)
    return value


def until(
    holds: Callable[[], object], what: str = "", seconds: float = 30.0, *, sleep: Callable[[float], object] = time.sleep
) -> None:
    """Wait for a condition, and fail if it does not hold in time. ``what`` describes the condition."""
    assert eventually(holds, seconds=seconds, sleep=sleep), f"not within {seconds} s: {what}"


async def until_async(holds: Callable[[], object], what: str = "", seconds: float = 60.0) -> None:
    """Do the same as ``until`` in an event loop. ``holds`` may be a coroutine function."""
    pauses = _pauses(seconds)
    while not (await value if inspect.isawaitable(value := holds()) else value):
        pause = next(pauses, 0)
        assert pause, f"not within {seconds} s: {what}"
        await asyncio.sleep(pause)


async def flush_commands(client: Client) -> None:
    """Return after the server has read every command that the client has issued.

    nats-py writes the PING of ``flush`` ahead of its buffered commands, so only a second PONG confirms those commands.
    """
    await client.flush(_FLUSH_SECONDS)
    await client.flush(_FLUSH_SECONDS)


def wait_for_ports_file(directory: Path) -> Path:
    """Return a server's ports file once it is complete. nats-server may write it after logging that it is ready."""
    found = eventually(lambda: [path for path in directory.glob("*.ports") if path.read_text().endswith("}")])
    assert found, f"no complete ports file in {directory}"
    return found[0]
